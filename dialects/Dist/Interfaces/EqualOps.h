//===- EqualOps.h - Operations that repeat earlier ones ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A deep model has a few hundred different operations, and repeats them in each
// block. What is derived or checked for one of them holds for its repetitions.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_EQUALOPS_H
#define PARTITA_DIALECTS_DIST_INTERFACES_EQUALOPS_H

#include "mlir/IR/Operation.h"
#include <unordered_set>

namespace partita::dist {

/// Sorts operations into classes of equal ones. The first of each class must
/// stay as it is while this object is in use.
class EqualOps {
public:
  /// Returns the first operation that was given with the same `facts` and is
  /// equal to `op`, which may be `op` itself. `facts` are the addresses of all
  /// else that the caller's result depends on.
  ///
  /// Equal operations have the same name, attributes and types, and repeat an
  /// operand at the same positions. Their locations may differ. An operation
  /// with a body is equal to no other.
  mlir::Operation *firstLike(mlir::Operation *op,
                             llvm::ArrayRef<const void *> facts = {});

  /// Returns the addresses of attributes or types, for use as facts.
  template <typename... Ranges>
  static llvm::SmallVector<const void *, 8> factsOf(const Ranges &...ranges) {
    llvm::SmallVector<const void *, 8> facts;
    auto add = [&](const auto &range) {
      for (auto each : range)
        facts.push_back(each.getAsOpaquePointer());
    };
    (add(ranges), ...);
    return facts;
  }

private:
  struct Key {
    mlir::Operation *op;
    /// These are its name, its discardable attributes, its types and the facts.
    llvm::SmallVector<const void *, 24> parts;
    /// Each operand has the position at which its value first occurs.
    llvm::SmallVector<unsigned, 8> positions;
    size_t hash;

    bool operator==(const Key &other) const;
  };
  struct Hash {
    size_t operator()(const Key &key) const { return key.hash; }
  };

  std::unordered_set<Key, Hash> firsts;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_EQUALOPS_H
