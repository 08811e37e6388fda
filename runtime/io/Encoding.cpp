//===- Encoding.cpp - Variables from the arrays of files ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/Encoding.h"
#include "partita/nf4.h"

#include <array>
#include <cmath>

using namespace partita;

namespace {

/// One block of a weight. The last one is filled up with zeros.
class Block {
public:
  Block(const ArrayView &weight, const Variable &variable, std::int64_t index) {
    std::int64_t first = index * kNf4Block;
    count = std::min(kNf4Block, elementsOf(*variable.savedDims) - first);
    std::int64_t good = weight.read(
        first, count, DType::f32, reinterpret_cast<std::byte *>(values.data()));
    for (std::int64_t i = 0; i < count; ++i) {
      if (i == good || !std::isfinite(values[i]))
        throw Error("'" + variable.source +
                    "' in the weights file has the value " +
                    weight.textAt(first + i) + ", which NF4 cannot hold");
      largest = std::max(largest, std::abs(values[i]));
    }
  }

  /// bitsandbytes gives a short block of zeros the smallest scale, not 0.
  float scale() const { return count < kNf4Block ? divisor() : largest; }

  /// Takes the nearest level for each element; ties go down.
  std::array<std::uint8_t, kNf4Block / 2> codes() const {
    std::array<float, kNf4Block> scaled{};
    float inverse = 1.0f / divisor();
    // The two round differently, and bitsandbytes chooses between them so.
    for (std::int64_t i = 0; i < kNf4Block; ++i)
      scaled[i] =
          count < kNf4Block ? values[i] / divisor() : values[i] * inverse;
    std::array<std::int32_t, kNf4Block> codes{};
    for (int level = 1; level < 16; ++level) {
      float bound = (kNf4Levels[level - 1] + kNf4Levels[level]) / 2;
      for (std::int64_t i = 0; i < kNf4Block; ++i)
        codes[i] += scaled[i] > bound;
    }
    std::array<std::uint8_t, kNf4Block / 2> bytes{};
    for (std::size_t i = 0; i < bytes.size(); ++i)
      bytes[i] = std::uint8_t(codes[2 * i] << 4 | codes[2 * i + 1]);
    return bytes;
  }

private:
  float divisor() const { return std::max(largest, 1e-38f); }

  std::array<float, kNf4Block> values{};
  std::int64_t count = 0;
  float largest = 0;
};

void writeCodes(const ArrayView &weight, const Variable &variable, Range bytes,
                std::byte *out) {
  constexpr std::int64_t kBytes = kNf4Block / 2;
  // A shard of a ZeRO bucket may begin and end inside a block.
  for (std::int64_t index = bytes.begin / kBytes; index * kBytes < bytes.end;
       ++index) {
    Range part = bytes.within({index * kBytes, (index + 1) * kBytes});
    std::copy_n(
        Block(weight, variable, index).codes().begin() + part.begin % kBytes,
        part.size(),
        reinterpret_cast<std::uint8_t *>(out) + (part.begin - bytes.begin));
  }
}

void writeScales(const ArrayView &weight, const Variable &variable,
                 Range blocks, std::byte *out) {
  DType type = variable.tensor.type;
  for (std::int64_t index = blocks.begin; index < blocks.end; ++index) {
    float scale = Block(weight, variable, index).scale();
    ArrayView one{DType::f32, {1}, reinterpret_cast<std::byte *>(&scale)};
    if (one.read(0, 1, type, out + (index - blocks.begin) * sizeOf(type)) == 0)
      throw Error("'" + variable.source +
                  "' in the weights file has a value of magnitude " +
                  one.textAt(0) + ", which " + nameOf(type) + " cannot hold");
  }
}

} // namespace

void partita::readVariable(const ArrayView &stored, const Variable &variable,
                           const Tile &tile, Range range, std::byte *out) {
  const Tensor &tensor = variable.tensor;
  if (variable.encoding == Variable::Encoding::plain)
    return readTile(stored, tensor.dims, tile, tensor.type, out,
                    "'" + tensor.name + "' in the weights file", range);
  ArrayView weight = variable.encodesTranspose ? stored.transposed() : stored;
  auto *write = variable.encoding == Variable::Encoding::nf4Codes ? writeCodes
                                                                  : writeScales;
  forRuns(
      tensor.dims, tile,
      [&](std::int64_t first, std::int64_t inTile, std::int64_t count) {
        write(weight, variable, {first, first + count},
              out + (inTile - range.begin) * sizeOf(tensor.type));
      },
      range.begin, range.end);
}
