//===- TensorBytes.cpp - Tensors as files hold them -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These functions see every weight of a model, so the common cases avoid
// APFloat.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/TensorBytes.h"
#include <cstring>

using namespace mlir;

namespace partita::nn {

std::string convertFloats(StringRef bytes, Type from, Type to) {
  if (from == to)
    return bytes.str();
  const llvm::fltSemantics &source = cast<FloatType>(from).getFloatSemantics();
  const llvm::fltSemantics &target = cast<FloatType>(to).getFloatSemantics();
  size_t in = from.getIntOrFloatBitWidth() / 8;
  size_t out = to.getIntOrFloatBitWidth() / 8;
  bool isToBFloat = from.isF32() && to.isBF16();
  auto convert = [&](uint64_t bits) -> uint64_t {
    // Whole models take this way, for which APFloat would need minutes.
    constexpr uint64_t kLargestBFloat = 0x7F7F0000;
    if (isToBFloat && (bits & 0x7FFFFFFF) <= kLargestBFloat)
      return (bits + 0x7FFF + (bits >> 16 & 1)) >> 16;
    APFloat value(source, APInt(in * 8, bits));
    bool inexact;
    if (value.convert(target, APFloat::rmNearestTiesToEven, &inexact) &
        APFloat::opOverflow)
      value = APFloat::getLargest(target, value.isNegative());
    return value.bitcastToAPInt().getZExtValue();
  };
  constexpr size_t kHalfValues = 1 << 16;
  size_t count = bytes.size() / in;
  std::vector<uint64_t> table;
  if (in == 2 && count > kHalfValues)
    for (uint64_t bits = 0; bits < kHalfValues; ++bits)
      table.push_back(convert(bits));
  std::string result(count * out, 0);
  for (size_t i = 0; i < count; ++i) {
    uint64_t bits = 0;
    std::memcpy(&bits, bytes.data() + i * in, in);
    bits = table.empty() ? convert(bits) : table[bits];
    std::memcpy(result.data() + i * out, &bits, out);
  }
  return result;
}

std::string transposeBytes(StringRef bytes, int64_t rows, int64_t width) {
  std::string result(bytes.size(), 0);
  if (bytes.empty())
    return result;
  int64_t columns = static_cast<int64_t>(bytes.size()) / width / rows;
  // A band of rows at a time keeps both sides in the cache.
  constexpr int64_t kBand = 32;
  for (int64_t band = 0; band < rows; band += kBand)
    for (int64_t j = 0; j < columns; ++j)
      for (int64_t i = band, e = std::min(rows, band + kBand); i < e; ++i)
        std::memcpy(result.data() + (j * rows + i) * width,
                    bytes.data() + (i * columns + j) * width, width);
  return result;
}

std::string safetensorsType(Type type) {
  if (type.isInteger(1))
    return "BOOL";
  const char *kind = type.isBF16()              ? "BF"
                     : isa<FloatType>(type)     ? "F"
                     : type.isUnsignedInteger() ? "U"
                                                : "I";
  return kind + std::to_string(type.getIntOrFloatBitWidth());
}

} // namespace partita::nn
