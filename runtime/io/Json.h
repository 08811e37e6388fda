//===- Json.h - JSON within limits ------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The front of nlohmann-json. Nothing here throws, so that the compiler can use
// it too. Sources that look into values include <nlohmann/json.hpp>.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_JSON_H
#define PARTITA_RUNTIME_IO_JSON_H

#include <nlohmann/json_fwd.hpp>

#include <optional>
#include <string_view>

namespace partita {

/// Members keep their order; finding one takes linear time.
using Json = nlohmann::ordered_json;

struct JsonLimits {
  std::size_t depth = 32;
  std::size_t bytes = std::size_t(1) << 30;
};

struct JsonError {
  /// Both count from 1.
  std::size_t line, column;
  std::string message;

  /// "LINE:COLUMN: not valid JSON: MESSAGE", to follow "FILE:".
  std::string str() const;
};

/// Reads the one value that fills `text`. A member that appears twice is an
/// error.
[[nodiscard]] std::optional<JsonError>
parseJson(std::string_view text, Json &value, JsonLimits limits = {});

/// The text of a value, on one line unless `indent` is given. Bytes that are
/// not UTF-8 are replaced, and numbers that are not finite become null.
std::string dumpJson(const Json &value, int indent = -1);

/// Returns the value of a text, or null if the text is not valid JSON.
Json jsonOrNull(std::string_view text);

/// JSON holds only such text.
bool isUtf8(std::string_view text);

/// A number that is written with at most `digits` significant digits.
Json roundedJson(double value, int digits);

/// The member of that name; null if there is none or `object` is no object.
const Json &memberOf(const Json &object, std::string_view name);

/// The value, if it was written as an integer and fits.
std::optional<std::int64_t> integerOf(const Json &value);

/// The value, if it is a number.
std::optional<double> realOf(const Json &value);

/// Returns the value if it is a string, and "" otherwise.
std::string stringOrEmpty(const Json &value);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_JSON_H
