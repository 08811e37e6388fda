//===- JsonTest.cpp - Reading JSON ------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Values of every kind, and text that is not JSON.
//
//===----------------------------------------------------------------------===//

#include "io/Json.h"
#include <nlohmann/json.hpp>

#include "../TestFolder.h"

using namespace partita;

static Json jsonIn(const std::string &text) {
  Json value;
  EXPECT_FALSE(parseJson(text, value)) << text;
  return value;
}

static std::string faultIn(const std::string &text, JsonLimits limits = {}) {
  Json value;
  std::optional<JsonError> error = parseJson(text, value, limits);
  return error ? error->str() : "";
}

TEST(Json, KeepsValuesAndTheirOrder) {
  std::string text = R"({"b":[1,-2.5,true,null,[],{}],"a":{"c":"\n\""}})";
  EXPECT_EQ(dumpJson(jsonIn(text)), text);
  EXPECT_EQ(memberOf(jsonIn(text), "b").size(), 6u);
  EXPECT_TRUE(memberOf(jsonIn(text), "c").is_null());
  EXPECT_TRUE(memberOf(jsonIn("[1]"), "c").is_null());
}

TEST(Json, NumbersKeep64Bits) {
  EXPECT_EQ(integerOf(jsonIn("9223372036854775807")), INT64_MAX);
  EXPECT_FALSE(integerOf(jsonIn("9223372036854775808")));
  EXPECT_FALSE(integerOf(jsonIn("1.0")));
}

TEST(Json, RefusesOtherText) {
  for (const char *text :
       {"", "{", "[1,]", "{\"a\" 1}", "nul", "01x", "-", "\"\\q\"",
        "\"\\ud800\"", "\"abc", "1 2", "1e999", "+1", "[1"})
    EXPECT_TRUE(says(faultIn(text), "not valid JSON")) << text;
}

TEST(Json, ErrorsHaveLineAndColumn) {
  EXPECT_EQ(faultIn("[1,\n 2 3]"),
            "2:4: not valid JSON: unexpected number literal; expected ']'");
  EXPECT_EQ(faultIn("{\"a\":1,\n\"a\":1}"),
            "2:3: not valid JSON: the name \"a\" appears twice");
  EXPECT_EQ(faultIn(std::string(100000, '[')),
            "1:33: not valid JSON: nested deeper than 32");
  EXPECT_EQ(faultIn("[100]", {32, 4}),
            "1:1: not valid JSON: longer than 4 bytes");
  EXPECT_EQ(faultIn({"1\0x", 3}), "1:2: not valid JSON: a zero byte");
}

TEST(Json, NamesCommonSlips) {
  EXPECT_TRUE(says(faultIn("[NaN]"), "found 'NaN'"));
  EXPECT_TRUE(says(faultIn("{'a': 1}"), "double quotes"));
  EXPECT_TRUE(says(faultIn("{\"a\": 1,25}"), "no comma"));
}

TEST(Json, WritesAnyTextAndNumber) {
  std::string text = "a\"b\\c\n\x01 \xc3\xa4";
  EXPECT_EQ(jsonIn(dumpJson(text)), text);
  EXPECT_EQ(jsonIn(dumpJson("\xff")), "\xef\xbf\xbd");
  EXPECT_EQ(dumpJson(roundedJson(1.0 / 3, 3)), "0.333");
  EXPECT_EQ(dumpJson(roundedJson(65536, 9)), "65536");
  EXPECT_EQ(dumpJson(roundedJson(NAN, 9)), "null");
}
