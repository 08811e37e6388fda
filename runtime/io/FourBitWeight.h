//===- FourBitWeight.h - The 4-bit weights of bitsandbytes ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// bitsandbytes saves a weight as two codes per byte, with further tensors
// beside it: the value of each code, a scale for each block, and a description
// in JSON. Nothing here throws, so that the compiler can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_FOURBITWEIGHT_H
#define PARTITA_RUNTIME_IO_FOURBITWEIGHT_H

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace partita {

/// A view of the tensors that hold one quantised weight.
class FourBitWeight {
public:
  /// Returns the bytes of a checkpoint's tensor, if it has one of that key.
  using Lookup =
      std::function<std::optional<std::string_view>(const std::string &)>;

  /// True if the tensor `key` holds the codes of such a weight.
  static bool isStoredAt(const std::string &key, const Lookup &lookup);

  /// Finds the scales that belong to `packed`, the tensor `key`. Returns what
  /// is wrong with them, or "".
  [[nodiscard]] std::string read(const std::string &key,
                                 std::string_view packed, const Lookup &lookup);

  const std::vector<std::int64_t> &shape() const { return dims; }
  /// True if the weight has the format of partita/nf4.h, so that quantising the
  /// decoded values again gives the same codes and scales.
  bool isNf4() const { return hasNf4Layout; }

  /// Writes `count` elements from `first` on as f32.
  void decode(std::int64_t first, std::int64_t count, std::byte *out) const;
  /// Returns all elements as f32.
  std::string decodeAll() const;

private:
  float scaleOf(std::int64_t block) const;

  std::vector<std::int64_t> dims;
  std::int64_t elements = 0, blockSize = 0;
  std::string_view codes, levels, scales;
  bool hasNf4Layout = false;
  /// With double quantisation, `scales` has one-byte codes that these decode.
  std::string_view nestedLevels, nestedScales;
  std::int64_t nestedBlockSize = 0;
  float nestedOffset = 0;
};

/// Returns the number that an NF4 code from 0 to 15 stands for.
float nf4Level(int code);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_FOURBITWEIGHT_H
