//===- NpyFile.cpp - Arrays in NumPy's file format --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The header is the text of a Python dictionary with three known keys, as
// NumPy's format description fixes it; the scanner knows exactly that much
// Python.
//
//===----------------------------------------------------------------------===//

#include "io/NpyFile.h"

#include <algorithm>
#include <cstring>
#include <limits>

using namespace partita;

namespace {

constexpr char kMagic[] = {'\x93', 'N', 'U', 'M', 'P', 'Y'};

/// NumPy itself never writes longer ones unless an array has fields.
constexpr std::size_t kLongestHeader = 1 << 16;

constexpr std::size_t kMostDimensions = 64;

struct TypeCode {
  const char *code;
  DType type;
};

constexpr TypeCode kTypeCodes[] = {
    {"<f4", DType::f32},
    {"<f8", DType::f64},
    {"<f2", DType::f16},
    {"|b1", DType::boolean},
    {"|i1", DType::i8},
    {"|u1", DType::u8},
    {"<i2", DType::i16},
    {"<i4", DType::i32},
    {"<i8", DType::i64},
    {"<u2", DType::u16},
    {"<u4", DType::u32},
    {"<u8", DType::u64},
    {"<f16", DType::f128},
    // NumPy has no name for the bfloat16 of JAX and TensorFlow.
    {"<V2", DType::bf16},
};

/// Reads the dictionary of a header.
class HeaderScanner {
public:
  HeaderScanner(const char *text, std::size_t length, std::string path)
      : next(text), end(text + length), path(std::move(path)) {}

  void scan() {
    expect('{');
    while (!accept('}')) {
      std::string key = string();
      expect(':');
      if (key == "descr")
        descr = value();
      else if (key == "fortran_order")
        fortran = value();
      else if (key == "shape")
        tuple();
      else
        fail("its header has the unknown key '" + key + "'");
      if (!accept(',')) {
        expect('}');
        break;
      }
    }
    if (descr.empty() || fortran.empty() || !hasShape)
      fail("its header lacks descr, fortran_order or shape");
  }

  [[noreturn]] void fail(const std::string &what) const {
    throw Error("'" + path + "' cannot be used: " + what);
  }

  std::string descr;
  std::string fortran;
  Dims shape;

private:
  void skipSpace() {
    while (next != end && (*next == ' ' || *next == '\n' || *next == '\t'))
      ++next;
  }

  bool accept(char c) {
    skipSpace();
    if (next == end || *next != c)
      return false;
    ++next;
    return true;
  }

  void expect(char c) {
    if (!accept(c))
      fail(std::string("its header is not the dictionary that NumPy writes, "
                       "expected '") +
           c + "'");
  }

  std::string string() {
    skipSpace();
    if (next == end || (*next != '\'' && *next != '"'))
      fail("its header is not the dictionary that NumPy writes, expected a "
           "quoted word");
    char quote = *next++;
    const char *start = next;
    while (next != end && *next != quote)
      ++next;
    if (next == end)
      fail("its header ends inside a quoted word");
    return std::string(start, next++);
  }

  std::string value() {
    skipSpace();
    if (next != end && *next == '[')
      fail("its elements have named fields, expected plain numbers");
    if (next != end && (*next == '\'' || *next == '"'))
      return string();
    const char *start = next;
    while (next != end && *next >= 'A' && *next <= 'z')
      ++next;
    if (start == next)
      fail("its header holds a value that is neither a word nor a text");
    return std::string(start, next);
  }

  void tuple() {
    hasShape = true;
    expect('(');
    while (!accept(')')) {
      skipSpace();
      std::int64_t dim = 0;
      const char *start = next;
      for (; next != end && *next >= '0' && *next <= '9'; ++next) {
        int digit = *next - '0';
        if (dim > (std::numeric_limits<std::int64_t>::max() - digit) / 10)
          fail("its shape holds a number that is too large");
        dim = dim * 10 + digit;
      }
      if (start == next)
        fail("its shape holds something that is not a size");
      accept('L'); // of Python 2
      shape.push_back(dim);
      if (shape.size() > kMostDimensions)
        fail("its shape has more than " + std::to_string(kMostDimensions) +
             " dimensions");
      if (!accept(',')) {
        expect(')');
        break;
      }
    }
  }

  const char *next;
  const char *end;
  std::string path;
  bool hasShape = false;
};

DType typeOf(const HeaderScanner &header) {
  std::string_view code = header.descr;
  if (code.find_first_of("<>|=") == 0)
    code.remove_prefix(1);
  for (const TypeCode &known : kTypeCodes)
    if (code == known.code + 1)
      return known.type;
  if (code == "O")
    header.fail("it holds pickled Python objects, expected numbers; pad rows "
                "to one length and convert it with array.astype(...)");
  header.fail("its element type is '" + header.descr +
              "', expected one of NumPy's floating-point, integer or bool "
              "types; convert it with array.astype(...)");
}

} // namespace

ArrayView partita::parseNpy(std::string_view file, const std::string &name) {
  auto fail = [&](const std::string &what) {
    throw Error("'" + name + "' cannot be used: " + what);
  };
  const auto *bytes = reinterpret_cast<const unsigned char *>(file.data());
  if (file.size() < 10 || std::memcmp(bytes, kMagic, sizeof(kMagic)) != 0)
    fail("it is not a .npy file; write it with numpy.save");
  int version = bytes[6];
  std::size_t headerLength = 0, headerStart = 0;
  if (version == 1) {
    headerLength = bytes[8] | std::size_t(bytes[9]) << 8;
    headerStart = 10;
  } else if ((version == 2 || version == 3) && file.size() >= 12) {
    for (int i = 0; i < 4; ++i)
      headerLength |= std::size_t(bytes[8 + i]) << (8 * i);
    headerStart = 12;
  } else {
    fail("its format version is " + std::to_string(version) +
         ", expected 1, 2 or 3");
  }
  if (headerLength > kLongestHeader)
    fail("its header claims " + std::to_string(headerLength) +
         " bytes, expected at most " + std::to_string(kLongestHeader));
  if (headerStart + headerLength > file.size())
    fail("it ends inside its header");

  HeaderScanner header(file.data() + headerStart, headerLength, name);
  header.scan();
  if (header.fortran != "True" && header.fortran != "False")
    fail("its fortran_order is '" + header.fortran +
         "', expected True or False");

  file.remove_prefix(headerStart + headerLength);
  ArrayView array{typeOf(header), header.shape,
                  reinterpret_cast<const std::byte *>(file.data()), file.size(),
                  header.descr[0] == '>'};
  std::int64_t bound = sizeOf(array.type);
  for (std::int64_t dim : array.dims)
    if (dim != 0 && __builtin_mul_overflow(bound, dim, &bound))
      fail("its shape " + toString(array.dims) + " is too large");
  std::size_t expected = elementsOf(array.dims) * sizeOf(array.type);
  if (expected != array.bytes)
    fail("it holds " + std::to_string(array.bytes) +
         " bytes of data, expected " + std::to_string(expected) +
         " for shape " + toString(array.dims) + " of " + nameOf(array.type));
  if (header.fortran == "False")
    return array;
  std::reverse(array.dims.begin(), array.dims.end());
  return array.transposed();
}

static std::string headerOf(DType type, const Dims &dims) {
  std::string code;
  for (const TypeCode &known : kTypeCodes)
    if (known.type == type)
      code = known.code;
  std::string text =
      "{'descr': '" + code + "', 'fortran_order': False, " + "'shape': (";
  for (std::int64_t dim : dims)
    text += std::to_string(dim) + ", ";
  text += "), }";
  // The data begin at a multiple of 64 bytes; the header ends with a newline.
  text.resize((10 + text.size() + 1 + 63) / 64 * 64 - 10 - 1, ' ');
  text += '\n';
  std::string header(kMagic, sizeof(kMagic));
  header += '\1';
  header += '\0';
  header += static_cast<char>(text.size() & 0xff);
  header += static_cast<char>(text.size() >> 8);
  return header + text;
}

NpyWriter::NpyWriter(const std::string &path, DType type, const Dims &dims)
    : file(path, FileKind::output) {
  std::string header = headerOf(type, dims);
  file.write(header.data(), header.size());
}
