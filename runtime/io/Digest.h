//===- Digest.h - Checksums that identify values ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_DIGEST_H
#define PARTITA_RUNTIME_IO_DIGEST_H

#include "io/SafetensorsFormat.h"

namespace partita {

/// Returns 16 hexadecimal digits.
std::string hexOf(std::uint64_t hash);

/// XXH3 over a sequence of pieces.
class Digest {
public:
  void add(const void *data, std::size_t bytes);
  void add(std::string_view text) { add(text.data(), text.size()); }
  std::uint64_t value() const { return hash; }
  std::string str() const { return hexOf(hash); }

private:
  std::uint64_t hash = 0;
};

/// Identifies the elements of a tensor, whatever type holds them. The compiler
/// uses this form of StoredValue::digest.
std::string digestOfElements(const safetensors::Tensor &tensor);

/// In a weights file that holds only what has changed, this entry of the
/// metadata is a JSON object with the digest of each tensor that is left out.
inline constexpr char kOmittedKey[] = "omitted";
/// This entry names tensors that lie in other files, as a JSON object of
/// [path relative to the file, key].
inline constexpr char kLinkedKey[] = "linked";

} // namespace partita

#endif // PARTITA_RUNTIME_IO_DIGEST_H
