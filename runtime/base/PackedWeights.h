//===- PackedWeights.h - Weights in the layouts of kernels ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Libraries for CPUs multiply by a weight in a blocked layout of their own. In
// training they make it in each call, since each step changes the weight. While
// a rank evaluates or predicts, its weights stay as they are, so a kernel may
// keep that copy from the first batch to the last.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_BASE_PACKEDWEIGHTS_H
#define PARTITA_BASE_PACKEDWEIGHTS_H

#include "base/HugePages.h"

#include <cstddef>
#include <map>
#include <span>
#include <vector>

namespace partita {

class Rank;
struct Program;

/// Holds the copies of one rank. Destroy it before any weight changes.
class PackedWeights {
public:
  using Bytes = std::span<const std::byte>;

  /// Copies are made of what lies in `weights`, up to `budget` bytes in all.
  PackedWeights(const std::vector<Bytes> &weights, std::size_t budget);
  /// Serves the variables of a rank, with a quarter of its arena's size, but no
  /// more than 512 MiB.
  PackedWeights(const Program &program, const Rank &rank);

  /// While this exists, the kernels that its thread runs find the copies.
  class Use {
  public:
    explicit Use(PackedWeights &weights);
    Use(const Use &) = delete;
    Use &operator=(const Use &) = delete;
    ~Use();
  };

  struct Copy {
    AlignedBytes data;
    /// The kernel sets this when it has packed the weight.
    bool isFilled = false;
  };

  /// Returns the copy of `size` bytes that `kernel` has of `weight`, the same
  /// in each call. Returns null if this thread uses no copies, if that memory
  /// may change, or if the budget is spent.
  static Copy *find(const void *kernel, const void *weight, std::size_t size);

private:
  bool isWeight(const std::byte *address) const;

  /// This maps the beginning of each weight to its end.
  std::map<const std::byte *, const std::byte *> ends;
  std::map<std::pair<const void *, const void *>, Copy> copies;
  std::size_t budget;
};

} // namespace partita

#endif // PARTITA_BASE_PACKEDWEIGHTS_H
