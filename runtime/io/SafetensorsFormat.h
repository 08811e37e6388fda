//===- SafetensorsFormat.h - The safetensors format -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Eight bytes of header length, a JSON header with a type, a shape and two
// offsets per tensor, then the tensors' bytes. The one reader and writer of the
// runtime and the compiler; it opens no file and does not throw.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_SAFETENSORSFORMAT_H
#define PARTITA_RUNTIME_IO_SAFETENSORSFORMAT_H

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace partita {
class FourBitWeight;
} // namespace partita

namespace partita::safetensors {

using Metadata = std::map<std::string, std::string>;

struct Tensor {
  std::string name;
  /// As the file names it: F32, BF16, I64, BOOL...
  std::string type;
  std::vector<std::int64_t> shape;
  /// Of a tensor that was read: dense, row-major, perhaps not aligned.
  std::string_view bytes = {};
  /// If this is set, `bytes` has its codes, and type and shape are as decoded.
  std::shared_ptr<const FourBitWeight> fourBit = nullptr;
};

struct Contents {
  std::map<std::string, Tensor> tensors;
  Metadata metadata;
};

/// Reads the header of `file` and trusts none of its numbers. Returns what is
/// wrong, or "". The tensors point into `file`.
[[nodiscard]] std::string read(std::string_view file, Contents &contents);

/// What precedes the bytes of `tensors`, which follow in this order.
std::string header(const std::vector<Tensor> &tensors,
                   const Metadata &metadata = {});

} // namespace partita::safetensors

#endif // PARTITA_RUNTIME_IO_SAFETENSORSFORMAT_H
