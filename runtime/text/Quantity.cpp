//===- Quantity.cpp - Numbers with units ----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/Quantity.h"
#include "text/Spelling.h"

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <vector>

using namespace partita;

namespace {

using Spellings = std::initializer_list<std::string_view>;

/// Removes the first of `spellings` that `text` begins with, in any case.
bool consume(std::string_view &text, Spellings spellings) {
  auto isSame = [](unsigned char lower, unsigned char typed) {
    return lower == std::tolower(typed);
  };
  for (std::string_view word : spellings)
    if (text.size() >= word.size() &&
        std::equal(word.begin(), word.end(), text.begin(), isSame)) {
      text.remove_prefix(word.size());
      return true;
    }
  return false;
}

bool consumeSecond(std::string_view &text) {
  return consume(text, {"seconds", "second", "secs", "sec", "s"});
}

bool isPerSecond(std::string_view text) {
  return consume(text, {"/", "per", "p"}) && consumeSecond(text) &&
         text.empty();
}

/// The factor of k, Mi, giga and their kind; 1 if there is none.
double consumePrefix(std::string_view &text) {
  double power = 0;
  for (std::string_view name : {"kilo", "mega", "giga", "tera", "peta"}) {
    ++power;
    if (consume(text, {name, name.substr(0, 1)}))
      return std::pow(consume(text, {"i"}) ? 1024 : 1000, power);
  }
  return 1;
}

// The next four give the factor of a unit, or 0 if it is not of their kind.

double timeFactor(std::string_view unit) {
  double factor = 1;
  if (consume(unit, {"nano", "n"}))
    factor = 1e-9;
  else if (consume(unit, {"micro", "u", "\u00b5", "\u03bc"}))
    factor = 1e-6;
  else if (consume(unit, {"milli", "m"}))
    factor = 1e-3;
  return consumeSecond(unit) && unit.empty() ? factor : 0;
}

double flopsFactor(std::string_view unit) {
  double factor = consumePrefix(unit);
  consume(unit, {"flops", "flop", "f"});
  return unit.empty() || isPerSecond(unit) ? factor : 0;
}

double sizeFactor(std::string_view unit, std::string &hint) {
  bool hasCapital = std::isupper(static_cast<unsigned char>(unit.front()));
  double factor = consumePrefix(unit);
  // "Gb" says bits, but is mostly a slip; "gb" says nothing, and sizes are
  // bytes.
  if (unit == "b" && hasCapital) {
    hint = "; the unit may mean bits or bytes, so write it like GB or Gbit";
    return 0;
  }
  if (consume(unit, {"bits", "bit"}))
    factor /= 8;
  else
    consume(unit, {"bytes", "byte", "b"});
  return unit.empty() ? factor : 0;
}

/// In bytes per second.
double rateFactor(std::string_view unit, std::string &hint) {
  if (std::string_view rest = unit;
      consume(rest, {"gige", "gethernet", "ge", "gbethernet", "gbitethernet",
                     "gigabitethernet"}) &&
      rest.empty())
    return 1e9 / 8;
  // Who writes "gb/s" or "GBPS" does not tell b from B.
  bool isLowerCase = unit.find_first_of("mgtp") == 0;
  double factor = consumePrefix(unit);
  if (consume(unit, {"bits", "bit", "be"}))
    return unit.empty() || isPerSecond(unit) ? factor / 8 : 0;
  if (consume(unit, {"bytes", "byte"}))
    return isPerSecond(unit) ? factor : 0;
  std::string_view symbol = unit;
  bool hasSymbol = consume(unit, {"b"});
  if (!unit.empty() && !isPerSecond(unit))
    return 0;
  if (hasSymbol && symbol.front() == 'b' && (!isLowerCase || symbol == "bps"))
    return factor / 8;
  if (hasSymbol && symbol.front() == 'B' && symbol != "B" && symbol != "BPS")
    return factor;
  hint = "; the unit may mean bits or bytes, so write it like Gbit/s or GB/s";
  return 0;
}

double factorOf(std::string_view typed, Unit unit, std::string &hint) {
  if (typed.empty())
    return unit == Unit::none;
  switch (unit) {
  case Unit::seconds:
    return timeFactor(typed);
  case Unit::bytes:
    return sizeFactor(typed, hint);
  case Unit::bytesPerSecond:
    return rateFactor(typed, hint);
  case Unit::bitsPerSecond:
    return 8 * rateFactor(typed, hint);
  case Unit::flopsPerSecond:
    return flopsFactor(typed);
  case Unit::percent:
    return typed == "%";
  case Unit::none:
    break;
  }
  return 0;
}

std::size_t digitsAt(std::string_view text, std::size_t at) {
  return std::min(text.find_first_not_of("0123456789", at), text.size()) - at;
}

/// "1 048 576", "1_000" and "1'000" without their separators.
std::string withoutGrouping(std::string_view text) {
  std::string joined;
  for (std::size_t i = 0; i < text.size(); ++i) {
    bool isSeparator = text[i] == ' ' || text[i] == '_' || text[i] == '\'';
    if (!isSeparator || i == 0 || digitsAt(text, i - 1) == 0 ||
        digitsAt(text, i + 1) != 3)
      joined += text[i];
  }
  return joined;
}

std::string withoutSpaces(std::string text) {
  auto isSpace = [](unsigned char c) { return std::isspace(c); };
  std::erase_if(text, isSpace);
  return text;
}

/// The multiples of a unit, the largest first.
std::vector<ScaledUnit> multiplesOf(Unit unit) {
  switch (unit) {
  case Unit::seconds:
    return {{86400, "days"}, {3600, "h"},  {60, "min"},
            {1, "s"},        {1e-3, "ms"}, {1e-6, "us"}};
  case Unit::bytes:
    return {{1e12, "TB"}, {1e9, "GB"}, {1e6, "MB"}, {1e3, "KB"}, {1, "B"}};
  case Unit::bytesPerSecond:
    return {{1e12, "TB/s"},
            {1e9, "GB/s"},
            {1e6, "MB/s"},
            {1e3, "KB/s"},
            {1, "B/s"}};
  case Unit::bitsPerSecond:
    return {{1e12, "Tbit/s"},
            {1e9, "Gbit/s"},
            {1e6, "Mbit/s"},
            {1e3, "kbit/s"},
            {1, "bit/s"}};
  case Unit::flopsPerSecond:
    return {{1e15, "Pflop/s"}, {1e12, "Tflop/s"}, {1e9, "Gflop/s"}};
  case Unit::percent:
    return {{1, "%"}};
  case Unit::none:
    return {{1, ""}};
  }
  return {{1, ""}};
}

/// Three significant digits, and all digits before the point.
std::string significantDigits(double value) {
  double size = std::abs(value);
  if (size >= 1e15 || (size > 0 && size < 1e-7)) {
    char text[16];
    std::snprintf(text, sizeof(text), "%.3g", value);
    return text;
  }
  bool hasDecimals = size > 0 && size < 100;
  return formatDecimals(
      value, hasDecimals ? 2 - int(std::floor(std::log10(size))) : 0);
}

} // namespace

std::optional<NumberText> partita::splitNumber(std::string_view text,
                                               std::string &hint) {
  std::string plain = withoutGrouping(withoutTypography(text));
  char *end = nullptr;
  double value = std::strtod(plain.c_str(), &end);
  std::size_t length = end - plain.c_str();
  if (*end == ',' && digitsAt(plain, length + 1) > 0) {
    hint = "; the comma may be a decimal comma or separate thousands, so write "
           "numbers like 1234.5";
    return std::nullopt;
  }
  if (length == 0 || !std::isfinite(value))
    return std::nullopt;
  return NumberText{value, withoutSpaces(plain.substr(0, length)),
                    withoutSpaces(plain.substr(length))};
}

std::optional<std::int64_t> partita::parseWholeNumber(std::string_view text,
                                                      std::string &hint) {
  std::optional<NumberText> number = splitNumber(text, hint);
  if (!number || !number->suffix.empty())
    return std::nullopt;
  if (std::size_t point = number->digits.find('.');
      point != std::string::npos && point + 4 == number->digits.size() &&
      digitsAt(number->digits, point + 1) == 3) {
    hint = "; the point may separate decimals or thousands, so leave it out";
    return std::nullopt;
  }
  if (number->value != std::trunc(number->value) ||
      std::abs(number->value) > 0x1p53)
    return std::nullopt;
  return std::int64_t(number->value);
}

std::optional<double> partita::parseQuantity(std::string_view text, Unit unit,
                                             std::string &hint) {
  std::optional<NumberText> number = splitNumber(text, hint);
  // Products and reciprocals of quantities stay finite.
  if (!number || number->value < 1e-100 || number->value >= 1e18)
    return std::nullopt;
  double factor = factorOf(number->suffix, unit, hint);
  return factor > 0 ? std::optional(number->value * factor) : std::nullopt;
}

std::optional<std::int64_t> partita::parseBufferSize(std::string_view text,
                                                     std::string &hint) {
  std::optional<NumberText> number = splitNumber(text, hint);
  if (!number)
    return std::nullopt;
  std::string &unit = number->suffix;
  if (unit.size() == 1 && !isKeyword(unit, "b"))
    unit += "iB";
  double bytes = unit.empty() ? double(parseWholeNumber(text, hint).value_or(0))
                              : number->value * sizeFactor(unit, hint);
  if (bytes < 1 || bytes > 0x1p60)
    return std::nullopt;
  return std::llround(bytes);
}

ScaledUnit partita::scaledUnitFor(double value, Unit unit) {
  std::vector<ScaledUnit> multiples = multiplesOf(unit);
  for (const ScaledUnit &multiple : multiples)
    // 0.9996 of a unit would be written as 1000 of the one below.
    if (std::abs(value) >= multiple.factor * 0.9995)
      return multiple;
  return value == 0 && unit == Unit::seconds ? ScaledUnit{1, "s"}
                                             : multiples.back();
}

std::string partita::formatDecimals(double value, int decimals) {
  std::string text(std::snprintf(nullptr, 0, "%.*f", decimals, value), '\0');
  std::snprintf(text.data(), text.size() + 1, "%.*f", decimals, value);
  if (decimals > 0)
    for (char needless : {'0', '.'})
      text.erase(text.find_last_not_of(needless) + 1);
  return text == "-0" ? "0" : text;
}

std::string partita::formatShortest(double value) {
  std::array<char, 32> text{};
  return {text.data(), std::to_chars(text.begin(), text.end(), value).ptr};
}

std::string partita::formatValue(double value, Unit unit) {
  if (!std::isfinite(value))
    return "-";
  ScaledUnit scaled = scaledUnitFor(value, unit);
  std::string text = significantDigits(value / scaled.factor);
  return *scaled.name ? text + " " + scaled.name : text;
}
