//===- Json.cpp - JSON within limits --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/Json.h"

#include <nlohmann/json.hpp>

#include <cctype>
#include <istream>
#include <set>

using namespace partita;

namespace {

/// Builds the value from the parser's events. The library's own builder knows
/// no limits, and takes quadratic time for an ordered object. Being the
/// parser's input as well, it knows where the parser is.
class JsonBuilder final : public Json::json_sax_t, public std::streambuf {
public:
  JsonBuilder(std::string_view text, Json &root, std::size_t deepest)
      : root(root), deepest(deepest) {
    char *first = const_cast<char *>(text.data());
    setg(first, first, first + text.size());
  }

  bool null() override { return add(nullptr); }
  bool boolean(bool value) override { return add(value); }
  bool number_integer(std::int64_t value) override { return add(value); }
  bool number_unsigned(std::uint64_t value) override { return add(value); }
  bool number_float(double value, const std::string &) override {
    return add(value);
  }
  bool string(std::string &value) override { return add(value); }
  bool binary(Json::binary_t &) override { return false; }
  bool start_object(std::size_t size) override { return start_array(size); }
  bool start_array(std::size_t) override {
    open.emplace_back();
    return open.size() <= deepest ||
           fail("nested deeper than " + std::to_string(deepest));
  }
  bool key(std::string &name) override {
    open.back().names.push_back(name);
    return open.back().seen.insert(name).second ||
           fail("the name " + dumpJson(name) + " appears twice");
  }
  bool end_array() override { return close(std::move(open.back().values)); }
  bool end_object() override {
    Container &last = open.back();
    Json::object_t members;
    members.reserve(last.names.size());
    for (std::size_t i = 0; i < last.names.size(); ++i)
      members.emplace_back(std::move(last.names[i]), std::move(last.values[i]));
    return close(std::move(members));
  }
  bool parse_error(std::size_t at, const std::string &,
                   const Json::exception &error) override {
    // Without the library's prefix, and without the bytes that it quotes.
    std::string what = error.what();
    what = what.substr(0, what.find("; last read"));
    std::size_t dash = what.find("- ");
    message =
        what.substr((dash == what.npos ? what.find("] ") : dash) + 2, 200);
    consumed = at;
    return false;
  }

  std::string message;
  std::size_t consumed = 0;

private:
  struct Container {
    Json::array_t values;
    std::vector<std::string> names;
    std::set<std::string> seen;
  };

  bool add(Json value) {
    (open.empty() ? root : open.back().values.emplace_back()) =
        std::move(value);
    return true;
  }
  bool close(Json value) {
    open.pop_back();
    return add(std::move(value));
  }
  bool fail(std::string what) {
    message = std::move(what);
    consumed = gptr() - eback();
    return false;
  }

  Json &root;
  std::size_t deepest;
  std::vector<Container> open;
};

JsonError errorAfter(std::string_view before, std::string message) {
  std::size_t lines = std::count(before.begin(), before.end(), '\n');
  return {lines + 1, before.size() - before.rfind('\n'), std::move(message)};
}

/// Says more about a syntax error at the byte `at`, where people make it often.
std::string explain(std::string_view text, std::size_t at,
                    const std::string &message) {
  constexpr std::size_t kLongest = 24;
  auto has = [&](std::size_t i, int (*isKind)(int)) {
    return i < text.size() && isKind(static_cast<unsigned char>(text[i]));
  };
  std::size_t begin = at, end = at;
  while (has(begin - 1, std::isalnum))
    --begin;
  while (has(end, std::isalnum))
    ++end;
  if (has(begin, std::isdigit) && has(begin - 2, std::isdigit) &&
      text[begin - 1] == ',')
    return message + "; numbers have a decimal point and no comma";
  if (message != "invalid literal")
    return message;
  std::string word(text.substr(begin, std::min(end - begin, kLongest)));
  return (word.empty() ? message : "found '" + word + "'") +
         ", expected a finite number or a text in double quotes";
}

} // namespace

std::string JsonError::str() const {
  return std::to_string(line) + ":" + std::to_string(column) +
         ": not valid JSON: " + message;
}

std::optional<JsonError> partita::parseJson(std::string_view text, Json &value,
                                            JsonLimits limits) {
  if (text.size() > limits.bytes)
    return errorAfter("",
                      "longer than " + std::to_string(limits.bytes) + " bytes");
  // The library would take it for the end of the text.
  if (std::size_t zero = text.find('\0'); zero != text.npos)
    return errorAfter(text.substr(0, zero), "a zero byte");
  JsonBuilder builder(text, value, limits.depth);
  std::istream input(&builder);
  // Json::sax_parse would compile the readers of five binary formats too.
  using Input = nlohmann::detail::input_stream_adapter;
  if (nlohmann::detail::parser<Json, Input>(Input(input)).sax_parse(&builder))
    return std::nullopt;
  std::string_view before = text.substr(0, builder.consumed - 1);
  return errorAfter(before, explain(text, before.size(), builder.message));
}

std::string partita::dumpJson(const Json &value, int indent) {
  return value.dump(indent, ' ', false, Json::error_handler_t::replace);
}

Json partita::jsonOrNull(std::string_view text) {
  Json value;
  return parseJson(text, value) ? Json() : std::move(value);
}

bool partita::isUtf8(std::string_view text) {
  return dumpJson(text) ==
         Json(text).dump(-1, ' ', false, Json::error_handler_t::ignore);
}

Json partita::roundedJson(double value, int digits) {
  char text[32];
  std::snprintf(text, sizeof(text), "%.*g", digits, value);
  return jsonOrNull(text);
}

const Json &partita::memberOf(const Json &object, std::string_view name) {
  static const Json none;
  auto member = object.find(name);
  return member == object.end() ? none : *member;
}

std::optional<std::int64_t> partita::integerOf(const Json &value) {
  if (!value.is_number_integer() ||
      (value.is_number_unsigned() && value.get<std::uint64_t>() > INT64_MAX))
    return std::nullopt;
  return value.get<std::int64_t>();
}

std::optional<double> partita::realOf(const Json &value) {
  return value.is_number() ? std::optional(value.get<double>()) : std::nullopt;
}

std::string partita::stringOrEmpty(const Json &value) {
  return value.is_string() ? value.get<std::string>() : "";
}
