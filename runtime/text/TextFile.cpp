//===- TextFile.cpp - Text files as editors save them ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/TextFile.h"

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <iconv.h>

using namespace std::string_view_literals;

/// Converts the bytes up to the first invalid one, and returns whether that was
/// all of them. Only a byte-order mark declares another encoding than UTF-8.
static bool toUtf8(std::string_view bytes, std::string &text) {
  const char *encoding = "UTF-8";
  for (auto [mark, name] : {std::pair("\xfe\xff"sv, "UTF-16BE"),
                            {"\xff\xfe"sv, "UTF-16LE"},
                            {"\0\0\xfe\xff"sv, "UTF-32BE"},
                            {"\xff\xfe\0\0"sv, "UTF-32LE"}})
    if (bytes.substr(0, mark.size()) == mark)
      encoding = name;
  iconv_t converter = iconv_open("UTF-8", encoding);
  if (reinterpret_cast<std::intptr_t>(converter) == -1)
    return false;
  text.assign(2 * bytes.size(), '\0');
  char *in = const_cast<char *>(bytes.data()), *out = text.data();
  std::size_t unread = bytes.size(), unused = text.size();
  iconv(converter, &in, &unread, &out, &unused);
  iconv_close(converter);
  text.resize(text.size() - unused);
  return unread == 0;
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
  std::string text;
  bool isValid = toUtf8(bytes, text);
  unifyLineEnds(text);
  if (std::string_view good = text.c_str();
      !isValid || good.size() < text.size())
    return refuse(
        "is not UTF-8 text in line " +
        std::to_string(1 + std::count(good.begin(), good.end(), '\n')) +
        "; save it as plain text with the encoding UTF-8");
  constexpr std::string_view kMark = "\ufeff";
  if (text.compare(0, kMark.size(), kMark) == 0)
    text.erase(0, kMark.size());
  dropCodeFence(text);
  if (text.find_first_not_of(" \t\n") == text.npos)
    return refuse("is empty");
  return text;
}
