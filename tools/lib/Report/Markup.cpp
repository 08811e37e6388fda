//===- Markup.cpp - Writes elements and escapes their text ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Report/Markup.h"
#include <cmath>
#include <cstdint>
#include <cstdio>

namespace partita::report {

namespace {

constexpr const char *kReplacement = "\xEF\xBF\xBD";

/// Length of the UTF-8 character at the beginning of `text`, which is not
/// empty; 0 where there is none. Refuses overlong forms, halves of pairs and
/// what lies behind U+10FFFF (RFC 3629).
size_t characterAt(std::string_view text, uint32_t &code) {
  auto byte = [&](size_t i) { return static_cast<unsigned char>(text[i]); };
  unsigned first = byte(0);
  if (first < 0x80) {
    code = first;
    return 1;
  }
  size_t length = first >= 0xF0 ? 4 : first >= 0xE0 ? 3 : 2;
  if (first < 0xC2 || first > 0xF4 || text.size() < length)
    return 0;
  code = first & (0xFFU >> (length + 1));
  for (size_t i = 1; i < length; ++i) {
    if ((byte(i) & 0xC0U) != 0x80)
      return 0;
    code = code << 6 | (byte(i) & 0x3FU);
  }
  constexpr uint32_t kLeast[] = {0, 0, 0x80, 0x800, 0x10000};
  if (code < kLeast[length] || code > 0x10FFFF ||
      (code >= 0xD800 && code < 0xE000))
    return 0;
  return length;
}

/// Characters of XML 1.0, less those that end a line or change the direction of
/// what stands around them.
bool isShown(uint32_t code) {
  if (code < 0x20)
    return code == '\t' || code == '\n';
  return code != 0x7F && (code < 0x80 || code >= 0xA0) &&
         !(code >= 0x202A && code <= 0x202E) &&
         !(code >= 0x2066 && code <= 0x2069) && code != 0xFFFE &&
         code != 0xFFFF;
}

} // namespace

std::string escaped(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  while (!text.empty()) {
    uint32_t code = 0;
    size_t length = characterAt(text, code);
    if (length == 0 || !isShown(code))
      out += kReplacement;
    else if (code == '&')
      out += "&amp;";
    else if (code == '<')
      out += "&lt;";
    else if (code == '>')
      out += "&gt;";
    else if (code == '"')
      out += "&quot;";
    else if (code == '\'')
      out += "&#39;";
    else
      out += text.substr(0, length);
    text.remove_prefix(length == 0 ? 1 : length);
  }
  return out;
}

std::string coordinate(double value) {
  if (!std::isfinite(value))
    return "0";
  char buffer[40];
  std::snprintf(buffer, sizeof buffer, "%.2f", value);
  std::string text = buffer;
  while (text.back() == '0')
    text.pop_back();
  if (text.back() == '.')
    text.pop_back();
  return text == "-0" ? "0" : text;
}

void Markup::begin(const char *tag, Attributes attributes) {
  out += '<';
  out += tag;
  for (const auto &[name, value] : attributes) {
    if (value.empty())
      continue;
    out += ' ';
    out += name;
    out += "=\"";
    out += escaped(value);
    out += '"';
  }
}

void Markup::open(const char *tag, Attributes attributes) {
  begin(tag, attributes);
  out += '>';
  tags.push_back(tag);
}

void Markup::close() {
  out += "</";
  out += tags.back();
  out += '>';
  // Lines that people and tools can bear.
  out += '\n';
  tags.pop_back();
}

void Markup::element(const char *tag, Attributes attributes,
                     std::string_view content) {
  open(tag, attributes);
  text(content);
  close();
}

void Markup::empty(const char *tag, Attributes attributes) {
  begin(tag, attributes);
  out += "/>\n";
}

void Markup::text(std::string_view content) { out += escaped(content); }

void Markup::verbatim(std::string_view content) { out += content; }

std::string Markup::take() {
  while (!tags.empty())
    close();
  return std::move(out);
}

} // namespace partita::report
