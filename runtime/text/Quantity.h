//===- Quantity.h - Numbers with units --------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// docs/reference/file-formats.md lists the spellings.
// Nothing here throws, so that the compiler can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_QUANTITY_H
#define PARTITA_RUNTIME_TEXT_QUANTITY_H

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace partita {

/// What a number counts.
enum class Unit {
  none,
  seconds,
  bytes,
  bytesPerSecond,
  bitsPerSecond,
  flopsPerSecond,
  percent
};

//===----------------------------------------------------------------------===//
// Reading. A text that is refused as ambiguous sets `hint` to "; " and the
// cause, to follow the caller's "found ..., expected ...".
//===----------------------------------------------------------------------===//

struct NumberText {
  double value = 0;
  /// The number and what follows it, without typography and spaces.
  std::string digits, suffix;
};

/// The finite number that `text` begins with.
std::optional<NumberText> splitNumber(std::string_view text, std::string &hint);

/// A whole number without a unit: "12", "12.0", "1e6", "1 000".
std::optional<std::int64_t> parseWholeNumber(std::string_view text,
                                             std::string &hint);

/// A positive number with any unit that converts to `unit`: "10 Gbps".
std::optional<double> parseQuantity(std::string_view text, Unit unit,
                                    std::string &hint);

/// The size of a buffer. The unit is optional, and K, M and G on their own are
/// powers of 1024.
std::optional<std::int64_t> parseBufferSize(std::string_view text,
                                            std::string &hint);

//===----------------------------------------------------------------------===//
// Writing
//===----------------------------------------------------------------------===//

struct ScaledUnit {
  double factor;
  const char *name;
};

/// The multiple of `unit` that suits `value`; prefixes are powers of 1000.
ScaledUnit scaledUnitFor(double value, Unit unit);

/// At most `decimals` decimals, without trailing zeros.
std::string formatDecimals(double value, int decimals);

/// Returns the shortest text that reads back as the same number.
std::string formatShortest(double value);

/// Three significant digits and a unit that suits them: "3.1 ms". Infinite and
/// undefined values are "-".
std::string formatValue(double value, Unit unit = Unit::none);
inline std::string formatBytes(double bytes) {
  return formatValue(bytes, Unit::bytes);
}
inline std::string formatSeconds(double seconds) {
  return formatValue(seconds, Unit::seconds);
}

} // namespace partita

#endif // PARTITA_RUNTIME_TEXT_QUANTITY_H
