//===- Segments.h - What can leave the device -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_OFFLOAD_SEGMENTS_H
#define PARTITA_PASSES_OFFLOAD_SEGMENTS_H

#include "dialects/Dist/IR/Offload.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include <vector>

namespace partita::offload {

/// A range of the arena that moves as a whole: a bucket with its members, a
/// frozen weight, or a saved value in all its slots.
struct Segment {
  int64_t begin = 0, end = 0;
  /// The bytes that one launch can use, which are those of one slot.
  int64_t slotBytes = 0;
  dist::OffloadKind kind = dist::OffloadKind::optimizer;
  bool isOnHost = false;

  int64_t bytes() const { return end - begin; }
};

/// A fragment, or a function without fragments. Nothing stays staged from one
/// scope to the next.
struct Scope {
  mlir::Block *body = nullptr;
  bool isOfStep = false;
  /// The end of the buffers that must survive it, before any segment has left.
  int64_t top = 0;
  /// The segments of each action that uses some.
  std::vector<llvm::SmallVector<const Segment *, 2>> uses;
};

/// The sizes of a device's arena, with its staging area.
struct ArenaSizes {
  /// With `least` the operands of each launch fit, and with `overlapping` also
  /// those that are copied in both directions while it runs.
  int64_t least = 0, overlapping = 0;
};

/// Returns the size that half of all bytes reach, or 0 if there are none.
int64_t typicalBytes(std::vector<int64_t> sizes);

/// The segments of a scheduled class.
class Segments {
public:
  Segments(spmd::ClassOp rankClass, const mlir::SymbolTable &symbols);

  /// They are in the order of their offsets. The caller sets `isOnHost`.
  llvm::MutableArrayRef<Segment> get() { return segments; }
  llvm::ArrayRef<Scope> getScopes() const { return scopes; }

  ArenaSizes getArenaSizes() const;
  /// Returns where the staging area of a scope begins after `relocate`.
  int64_t stagingBegin(const Scope &scope) const;

  /// Gives all buffers their new offsets, and the class its sizes but that of
  /// the device's arena.
  void relocate();

private:
  void findSegments(const mlir::SymbolTable &symbols);
  void addScopes(mlir::func::FuncOp function);
  int64_t endOf(spmd::BufferOp buffer) const;
  /// Returns the segments that a function has. Evaluation overlays the saved
  /// values with its own temporaries.
  llvm::ArrayRef<Segment> visibleTo(bool isStep) const;
  /// Returns how many of those end at or before `offset`.
  size_t countBelow(int64_t offset, bool isStep) const;
  /// Returns the one that contains `offset`, or null.
  const Segment *find(int64_t offset, bool isStep) const;

  spmd::ClassOp rankClass;
  int64_t persistentBytes, slots = 1;
  std::vector<Segment> segments;
  std::vector<Scope> scopes;
};

} // namespace partita::offload

#endif // PARTITA_PASSES_OFFLOAD_SEGMENTS_H
