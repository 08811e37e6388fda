//===- TextFile.cpp - Text files as editors save them ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/TextFile.h"

#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <iconv.h>

using namespace std::string_view_literals;

/// Nothing if the bytes are not valid in `encoding`.
static std::optional<std::string> toUtf8(std::string_view bytes,
                                         const char *encoding) {
  iconv_t converter = iconv_open("UTF-8", encoding);
  if (reinterpret_cast<std::intptr_t>(converter) == -1)
    return std::nullopt;
  std::string text(3 * bytes.size(), '\0');
  char *in = const_cast<char *>(bytes.data()), *out = text.data();
  std::size_t unread = bytes.size(), unused = text.size();
  iconv(converter, &in, &unread, &out, &unused);
  iconv_close(converter);
  text.resize(text.size() - unused);
  return unread ? std::nullopt : std::optional(std::move(text));
}

/// By the byte-order mark, or by the zeros around a first ASCII character.
static const char *wideEncodingOf(std::string_view bytes) {
  if (bytes.size() < 2)
    return nullptr;
  std::string_view first = bytes.substr(0, 2);
  if (first == "\0\0"sv)
    return "UTF-32BE";
  if (first == "\xfe\xff" || first[0] == '\0')
    return "UTF-16BE";
  if (first == "\xff\xfe" || first[1] == '\0')
    return bytes.substr(2, 2) == "\0\0"sv ? "UTF-32LE" : "UTF-16LE";
  return nullptr;
}

static void unifyLineEnds(std::string &text) {
  std::size_t size = 0;
  for (std::size_t i = 0; i < text.size(); ++i)
    if (text[i] != '\r' || text[i + 1] != '\n')
      text[size++] = text[i] == '\r' ? '\n' : text[i];
  text.resize(size);
}

static void dropCodeFence(std::string &text) {
  std::size_t open = text.find("```"), close = text.rfind("\n```");
  if (close == text.npos || close < open ||
      open != text.find_first_not_of(" \t\n") ||
      text.find_first_not_of("` \t\n", close) != text.npos)
    return;
  text.erase(close + 1);
  text.erase(open, text.find('\n', open) - open);
}

std::error_code partita::readUpTo(const std::string &path, std::size_t limit,
                                  std::string &bytes) {
  std::FILE *file = std::fopen(path.c_str(), "rb");
  if (!file)
    return {errno, std::generic_category()};
  bytes.clear();
  char block[1 << 14];
  while (bytes.size() <= limit && !std::feof(file) && !std::ferror(file))
    bytes.append(block, std::fread(block, 1, sizeof(block), file));
  std::error_code error(std::ferror(file) ? errno : 0, std::generic_category());
  std::fclose(file);
  return error;
}

std::optional<std::string> partita::decodeText(std::string_view bytes,
                                               std::size_t limit,
                                               std::string &error) {
  auto refuse = [&](const std::string &why) {
    error = "the file " + why;
    return std::nullopt;
  };
  if (bytes.size() > limit)
    return refuse("is too large, expected at most " +
                  std::to_string(limit >> 20) + " MiB");
  const char *wide = wideEncodingOf(bytes);
  std::optional<std::string> text = toUtf8(bytes, wide ? wide : "UTF-8");
  if (!text && !wide)
    text = toUtf8(bytes, "WINDOWS-1252");
  if (!text || text->find('\0') != text->npos)
    return refuse("is not text in the encoding UTF-8, UTF-16, UTF-32 or "
                  "Windows-1252; save it as plain text in UTF-8");
  constexpr std::string_view kMark = "\ufeff";
  if (text->compare(0, kMark.size(), kMark) == 0)
    text->erase(0, kMark.size());
  unifyLineEnds(*text);
  dropCodeFence(*text);
  if (text->find_first_not_of(" \t\n") == text->npos)
    return refuse("is empty");
  return text;
}
