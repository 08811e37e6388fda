//===- NumberList.cpp - Numbers in a flag or a file -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/NumberList.h"
#include "io/NpyFile.h"
#include "text/TextFile.h"
#include <charconv>

namespace partita {

static std::string parseNumberList(std::string_view text,
                                   std::vector<double> &numbers) {
  constexpr std::string_view kSeparators = ", \t\r\n[]";
  constexpr std::size_t kShown = 40;
  numbers.clear();
  for (std::size_t at = 0;
       (at = text.find_first_not_of(kSeparators, at)) < text.size();) {
    std::string_view word =
        text.substr(at, text.find_first_of(kSeparators, at) - at);
    auto [end, error] =
        std::from_chars(word.begin(), word.end(), numbers.emplace_back());
    if (error != std::errc() || end != word.end())
      return "'" + std::string(word.substr(0, kShown)) + "' is no number";
    at += word.size();
  }
  return numbers.empty() ? "there is no number" : "";
}

std::string readNumberList(const std::string &given,
                           std::vector<double> &numbers) {
  std::string problem = parseNumberList(given, numbers);
  if (problem.empty())
    return "";
  constexpr std::size_t kMostBytes = 64 << 20;
  std::string bytes;
  if (std::error_code error = readUpTo(given, kMostBytes, bytes))
    return problem + "; as a file: " + error.message();
  if (bytes.compare(0, 6, "\x93NUMPY") != 0) {
    std::optional<std::string> text = decodeText(bytes, kMostBytes, problem);
    return text ? parseNumberList(*text, numbers) : problem;
  }
  try {
    ArrayView array = parseNpy(bytes, given);
    std::int64_t count = elementsOf(array.dims);
    numbers.resize(static_cast<std::size_t>(count));
    if (count == 0 ||
        array.read(0, count, DType::f64,
                   reinterpret_cast<std::byte *>(numbers.data())) != count)
      return "the array is empty or out of range";
    return "";
  } catch (const Error &error) {
    return error.what();
  }
}

} // namespace partita
