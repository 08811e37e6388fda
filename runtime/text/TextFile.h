//===- TextFile.h - Text files as editors save them -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Nothing here throws, so that the compiler can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_TEXTFILE_H
#define PARTITA_RUNTIME_TEXT_TEXTFILE_H

#include <optional>
#include <string>
#include <string_view>
#include <system_error>

namespace partita {

/// Reads a file or a pipe, but stops once it has more than `limit` bytes.
[[nodiscard]] std::error_code readUpTo(const std::string &path,
                                       std::size_t limit, std::string &bytes);

/// UTF-8 with '\n' as line end, from UTF-8 or what a byte-order mark declares.
/// That mark and a Markdown code fence are dropped; line numbers stay.
/// Refuses an empty file, and one above `limit`, a multiple of 1 MiB.
std::optional<std::string> decodeText(std::string_view bytes, std::size_t limit,
                                      std::string &error);

} // namespace partita

#endif // PARTITA_RUNTIME_TEXT_TEXTFILE_H
