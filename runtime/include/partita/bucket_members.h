//===- bucket_members.h - The tensors of a bucket ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Ranks may hold one element at different places of different buckets, as the
// stages that share a tied weight do. To round it alike, an update needs to
// know which element of which tensor it is.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_BUCKET_MEMBERS_H
#define PARTITA_BUCKET_MEMBERS_H

#include <cstdint>
#include <initializer_list>
#include <utility>
#include <vector>

namespace partita {

class Rank;

/// Maps the index in a rank's tile to that in the whole tensor, modulo 2^32.
struct GlobalIndex {
  static constexpr int kMostCuts = 4;

  std::uint32_t start = 0;
  /// After each `run` elements of the tile follow `gap` elements of others.
  struct {
    std::uint32_t run = 1, gap = 0;
  } cuts[kMostCuts];
};

struct BucketMember {
  /// Where the tile begins in the bucket, and its size, in elements.
  std::int64_t offset = 0, count = 0;
  /// A hash of the parameter's name.
  std::uint64_t key = 0;
  GlobalIndex index = {};
};

/// What one update works on. By default its operands are one nameless tensor.
struct BucketPart {
  const std::vector<BucketMember> *members = nullptr;
  /// The element of the bucket at which the operands begin.
  std::int64_t begin = 0;
  std::uint64_t seed = 0;
  std::int64_t step = 0;
};

class BucketMembers {
public:
  /// Takes the name of each parameter, and the element at which it begins.
  BucketMembers(
      const Rank &rank,
      std::initializer_list<std::pair<const char *, std::int64_t>> parameters);

  /// Returns the bucket from element `begin` on, in the rank's present step.
  BucketPart from(std::int64_t begin) const;

private:
  const Rank &rank;
  std::vector<BucketMember> members;
};

} // namespace partita

#endif // PARTITA_BUCKET_MEMBERS_H
