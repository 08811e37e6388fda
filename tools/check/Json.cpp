//===- Json.cpp - Reading JSON with places in the text --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A recursive descent reader.
//
//===----------------------------------------------------------------------===//

#include "Json.h"

#include <nlohmann/json.hpp>

namespace partita::check {

const Json *Json::find(const char *name) const {
  for (const auto &[key, value] : members)
    if (key == name)
      return &value;
  return nullptr;
}

std::string placeOf(const std::string &text, std::size_t offset) {
  offset = std::min(offset, text.size());
  std::size_t line = 1 + std::count(text.begin(), text.begin() + offset, '\n');
  std::size_t begin =
      offset == 0 ? std::string::npos : text.rfind('\n', offset - 1);
  std::size_t column = begin == std::string::npos ? offset + 1 : offset - begin;
  return std::to_string(line) + ":" + std::to_string(column);
}

namespace {

/// Builds values from the events of nlohmann's parser, whose own values do not
/// know their place in the text. It is the parser's input too, and so knows how
/// far that has read.
class Builder final : public nlohmann::json::json_sax_t, public std::streambuf {
public:
  explicit Builder(const std::string &text) : text(text) {
    char *first = const_cast<char *>(text.data());
    setg(first, first, first + text.size());
  }

  bool null() override { return add(Json::Kind::null) != nullptr; }
  bool boolean(bool value) override {
    add(Json::Kind::boolean)->boolean = value;
    return true;
  }
  bool number_integer(std::int64_t value) override {
    Json *number = add(Json::Kind::number);
    number->isInteger = true;
    number->integer = value;
    number->number = double(value);
    return true;
  }
  bool number_unsigned(std::uint64_t value) override {
    return value > INT64_MAX ? number_float(double(value), "")
                             : number_integer(std::int64_t(value));
  }
  bool number_float(double value, const std::string &) override {
    add(Json::Kind::number)->number = value;
    return true;
  }
  bool string(std::string &value) override {
    add(Json::Kind::string)->string = value;
    return true;
  }
  bool binary(nlohmann::json::binary_t &) override { return false; }
  bool start_array(std::size_t) override { return enter(Json::Kind::array); }
  bool start_object(std::size_t) override { return enter(Json::Kind::object); }
  bool end_object() override { return end_array(); }
  bool end_array() override {
    takeToken();
    open.pop_back();
    return true;
  }
  bool key(std::string &name) override {
    std::size_t at = takeToken();
    if (open.back()->members.size() >= 64)
      throw Refusal{at, "an object with more than 64 members"};
    if (open.back()->find(name.c_str()))
      throw Refusal{at, "member \"" + name + "\" is given twice"};
    open.back()->members.emplace_back(name, Json());
    return true;
  }
  bool parse_error(std::size_t read, const std::string &,
                   const nlohmann::json::exception &error) override {
    // Without the library's prefix, and without the bytes that it quotes.
    std::string what = error.what();
    what = what.substr(0, what.find("; last read"));
    std::size_t dash = what.find("- ");
    throw Refusal{
        read - 1,
        what.substr((dash == what.npos ? what.find("] ") : dash) + 2, 200)};
  }

  Json root;

private:
  /// Where the token of the present event begins.
  std::size_t takeToken() {
    return text.find_first_not_of(" \n\t\r,:",
                                  std::exchange(taken, gptr() - eback()));
  }

  Json *add(Json::Kind kind) {
    std::size_t at = takeToken();
    if (open.size() > kMaxNesting)
      throw Refusal{at, "nested deeper than " + std::to_string(kMaxNesting)};
    if (++values > kMaxValues)
      throw Refusal{at, "more than " + std::to_string(kMaxValues) + " values"};
    Json *value = &root;
    if (!open.empty())
      value = open.back()->kind == Json::Kind::array
                  ? &open.back()->elements.emplace_back()
                  : &open.back()->members.back().value;
    value->kind = kind;
    value->offset = at;
    return value;
  }

  bool enter(Json::Kind kind) {
    open.push_back(add(kind));
    return true;
  }

  const std::string &text;
  std::vector<Json *> open;
  std::size_t taken = 0, values = 0;
};

} // namespace

Json parseJson(const std::string &text) {
  if (text.size() > kMaxBytes)
    throw Refusal{0, "the text has " + std::to_string(text.size()) +
                         " bytes, at most " + std::to_string(kMaxBytes) +
                         " are read"};
  // The library would take it for the end of the text.
  if (std::size_t zero = text.find('\0'); zero != text.npos)
    throw Refusal{zero, "a zero byte"};
  Builder builder(text);
  std::istream input(&builder);
  nlohmann::json::sax_parse(input, &builder);
  return std::move(builder.root);
}

} // namespace partita::check
