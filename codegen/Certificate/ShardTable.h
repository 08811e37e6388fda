//===- ShardTable.h - The shard buffers of a rank class ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A class states its shards once for all phases. What lies in one has bytes in
// the whole bucket, not in the arena.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_CERTIFICATE_SHARDTABLE_H
#define PARTITA_CODEGEN_CERTIFICATE_SHARDTABLE_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringSet.h"
#include <map>

namespace partita::certificate {

/// Bytes [begin, end) of an arena, or of the bucket of a shard.
struct ByteRange {
  int64_t begin = 0, end = 0;
  int64_t shard = -1;

  bool overlaps(ByteRange other) const {
    return shard == other.shard && begin < other.end && other.begin < end;
  }
  bool contains(ByteRange other) const {
    return shard == other.shard && begin <= other.begin && other.end <= end;
  }
  /// The same place in the bucket `to` as this is in the bucket `from`.
  ByteRange moved(ByteRange from, ByteRange to) const {
    int64_t shift = to.begin - from.begin;
    return {begin + shift, end + shift, to.shard};
  }
};
/// [offset,bytes] or [offset,bytes,shard]
std::string bytesText(ByteRange bytes);

class ShardTable {
public:
  ShardTable(spmd::ClassOp classOp, dist::GridAttr grid);

  /// Of a shard buffer all bytes of its bucket.
  ByteRange bytesOf(spmd::BufferOp buffer) const;
  /// The member "shards", if there are any. Parameters that are not in
  /// `trained` are listed as frozen.
  void print(const llvm::StringSet<> &trained, llvm::raw_ostream &os) const;

private:
  spmd::ClassOp classOp;
  dist::GridAttr grid;
  std::vector<spmd::BufferOp> shards;
  /// By offset, elements and element type of the bucket.
  std::map<std::tuple<int64_t, int64_t, const void *>, int64_t> numbers;
  /// The sharded variables, by name.
  llvm::MapVector<llvm::StringRef, spmd::BufferOp> variables;
};

} // namespace partita::certificate

#endif // PARTITA_CODEGEN_CERTIFICATE_SHARDTABLE_H
