//===- Scale.cpp - Axes of pictures ---------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Report/Scale.h"
#include "llvm/Support/Format.h"
#include "llvm/Support/raw_ostream.h"
#include <algorithm>
#include <cmath>

namespace partita::report {

namespace {

struct Prefix {
  double factor;
  const char *name;
};

/// The prefixes of a unit, the largest first.
std::vector<Prefix> prefixesOf(Unit unit) {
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
  case Unit::percent:
    return {{1, "%"}};
  case Unit::none:
    return {{1, ""}};
  }
  return {{1, ""}};
}

Prefix prefixFor(double value, Unit unit) {
  std::vector<Prefix> prefixes = prefixesOf(unit);
  for (const Prefix &prefix : prefixes)
    // 0.9996 of a unit would be written as 1000 of the one below.
    if (std::abs(value) >= prefix.factor * 0.9995)
      return prefix;
  return value == 0 && unit == Unit::seconds ? Prefix{1, "s"} : prefixes.back();
}

std::string printed(const char *format, int precision, double value) {
  std::string text;
  llvm::raw_string_ostream(text) << llvm::format(format, precision, value);
  return text;
}

std::string withoutZeros(double value, int decimals) {
  std::string text = printed("%.*f", decimals, value);
  if (decimals > 0)
    text = llvm::StringRef(text).rtrim('0').rtrim('.').str();
  return text == "-0" ? "0" : text;
}

/// Three significant digits, and all digits before the point.
std::string digits(double value) {
  double size = std::abs(value);
  if (size >= 1e15 || (size > 0 && size < 1e-7))
    return printed("%.*g", 3, value);
  bool hasDecimals = size > 0 && size < 100;
  return withoutZeros(value,
                      hasDecimals ? 2 - int(std::floor(std::log10(size))) : 0);
}

} // namespace

std::string formatValue(double value, Unit unit) {
  if (!std::isfinite(value))
    return "-";
  Prefix prefix = prefixFor(value, unit);
  std::string text = digits(value / prefix.factor);
  return *prefix.name ? text + " " + prefix.name : text;
}

std::string formatExact(double value) {
  return std::isfinite(value) ? printed("%.*g", 9, value) : "";
}

Cell numberCell(double value, Unit unit) {
  return {formatValue(value, unit), value};
}

Cell fixedCell(double value, int decimals) {
  return {printed("%.*f", decimals, value), value};
}

Column numberColumn(std::string title, Origin origin, std::string help) {
  return {std::move(title), origin, /*isNumber=*/true, std::move(help)};
}

std::string coordinate(double value, int decimals) {
  return std::isfinite(value) ? withoutZeros(value, decimals) : "0";
}

double roundStep(double width, int count) {
  if (!(width > 0) || count < 1)
    return 1;
  double step = width / count;
  double power = std::pow(10.0, std::floor(std::log10(step)));
  double rest = step / power;
  // A little more is still about as many.
  return power * (rest <= 1.2 ? 1 : rest <= 2.4 ? 2 : rest <= 6 ? 5 : 10);
}

Scale::Scale(const Axis &axis, double lowest, double highest, double from,
             double to)
    : axis(axis), isLogarithmic(axis.isLog && lowest > 0), low(lowest),
      high(highest), from(from), to(to) {
  if (!std::isfinite(low) || !std::isfinite(high) || high < low)
    low = 0, high = 1, isLogarithmic = false;
  if (isLogarithmic) {
    if (high <= low * 1.0001)
      low /= 2, high *= 2;
    return;
  }
  if (high <= low)
    high = low + std::max(std::abs(low), 1e-300);
}

double Scale::place(double value) const {
  double share = isLogarithmic ? std::log(std::max(value, low * 1e-3) / low) /
                                     std::log(high / low)
                               : (value - low) / (high - low);
  return from + share * (to - from);
}

std::string Scale::textOf(double value) const {
  if (isLogarithmic)
    return formatValue(value, axis.unit);
  return digits(value / prefixFor(high, axis.unit).factor);
}

std::vector<Tick> Scale::ticks(int count) const {
  std::vector<Tick> ticks;
  auto add = [&](double value) {
    if (value >= low * (1 - 1e-9) - (isLogarithmic ? 0 : (high - low) * 1e-9) &&
        value <= high * (1 + 1e-9))
      ticks.push_back({value, textOf(value)});
  };
  if (!isLogarithmic) {
    // Steps are round in the unit that is written.
    double factor = prefixFor(high, axis.unit).factor;
    double step = roundStep((high - low) / factor, count) * factor;
    for (double i = std::ceil(low / step - 1e-9); i * step <= high * (1 + 1e-9);
         ++i)
      add(i * step);
    return ticks;
  }
  double first = std::floor(std::log10(low)), last = std::log10(high);
  double decades = last - std::log10(low);
  // Whole decades only, or 1 2 5, or every digit where there is little to see.
  int every = std::max(1, int(std::ceil(decades / count)));
  for (double decade = first; decade <= last; decade += every) {
    double power = std::pow(10.0, decade);
    if (decades > count / 2.0)
      add(power);
    else if (decades > 0.7)
      for (double digit : {1.0, 2.0, 5.0})
        add(digit * power);
    else
      for (double digit = 1; digit < 10; ++digit)
        add(digit * power);
  }
  if (ticks.size() < 2) {
    ticks.clear();
    add(low);
    add(high);
  }
  return ticks;
}

std::vector<Tick> Scale::ticksAt(const std::vector<double> &values,
                                 double characterWidth) const {
  std::vector<Tick> ticks;
  double free = -1e300;
  for (double value : values) {
    Tick tick{value, textOf(value)};
    double half = (double(tick.text.size()) / 2 + 0.5) * characterWidth;
    if (place(value) - half < free)
      continue;
    free = place(value) + half;
    ticks.push_back(std::move(tick));
  }
  return ticks;
}

std::string Scale::title() const {
  std::string unit = isLogarithmic ? "" : prefixFor(high, axis.unit).name;
  return unit.empty() ? axis.title : axis.title + " (" + unit + ")";
}

} // namespace partita::report
