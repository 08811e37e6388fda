//===- Repeats.h - Runs that repeat in a function ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The layers of equal blocks launch the same kernels in the same order. These
// statements are the anchors, and their period is the block. What lies between
// them is less regular: a bucket may fill in every third block, and a wait is
// left out where another implies it. So a body holds all that any instance has
// between two anchors, and an instance may lack some of that.
//
// Long stretches without anchors, such as the updates of all parameters, are
// divided at whichever statement gives the shortest text.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_EMIT_REPEATS_H
#define PARTITA_CODEGEN_EMIT_REPEATS_H

#include "llvm/ADT/ArrayRef.h"

#include <optional>
#include <vector>

namespace partita::codegen {

/// Describes a statement to the search for repeats.
struct RepeatItem {
  /// Statements with equal keys differ only in what a table can hold.
  unsigned key = 0;
  bool isAnchor = false;
  /// True if it prepares the next statement, as a wait does.
  bool isLead = false;
  /// Among equally good runs, one is preferred that begins where this changes.
  unsigned module = 0;
};

/// One body, and the places where it occurs.
struct Repeat {
  /// An occurrence covers the items [begin, end).
  struct Instance {
    size_t begin = 0, end = 0;
    /// The item that each statement of the body stands for, if it has one.
    std::vector<std::optional<size_t>> items;
  };
  /// There are at least two, in ascending order.
  std::vector<Instance> instances;

  size_t bodySize() const { return instances.front().items.size(); }
};

/// Returns the repeats that are worth a function, by their first instance. No
/// item is in two instances.
std::vector<Repeat> findRepeats(llvm::ArrayRef<RepeatItem> items);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_EMIT_REPEATS_H
