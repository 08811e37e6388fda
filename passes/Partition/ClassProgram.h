//===- ClassProgram.h - The function of one rank class ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Builds the function that one class of ranks runs. The input is a planned
// function, whose types are global and whose operations carry splits. The
// output has the types and attributes of one rank, and explicit communication.
// PartitionProgram.cpp finds the classes, and calls this with one rank of each.
//
// A rank's *part* of an operation is the piece that it computes under the
// split. A *move* is one step of a reshard: a local slice or a collective
// (Redistribution.h). Operations are copied in order, and an operand that is
// not in the layout which its user needs is moved first. For example, with tp =
// 2:
//
//   %y = nn.matmul %a, %w {dist.split = <k = [tp]>} : 8x6, 6x4
//   %r = nn.relu %y : 8x4
//
// becomes
//
//   %y = nn.matmul %a, %w {spmd.split = <k = [tp]>} : 8x3, 3x4
//   %s = spmd.all_reduce sum %y over ["tp"] : 8x4
//   %r = nn.relu %s : 8x4
//
// A move is normally built just before its first user. *Eager* values are moved
// as soon as they are computed instead. These are returned values, and
// *factors*: the two operands of a weight gradient's matmul, if the sync method
// factor_broadcast all-gathers them instead of reducing the gradient.
//
// The result of a move is cached, and later users of the same layout share it.
// In three cases the move is built a second time:
//
// 1. Recomputation (`forgetReshards`). A recomputed operation reshards its
//    saved operands again. Sharing the forward pass's result would keep an
//    operand in two layouts until the backward pass.
// 2. Sequence parallelism (`gatherPositionsAgain`). The matmul for a weight's
//    gradient all-gathers the layer's input again, so that only this rank's
//    shard of the input is kept until the backward pass.
// 3. Zero-bubble pipelines (`mayComeLater`). A deferred weight gradient repeats
//    a move if the schedule may run it before the move's first user.
//
// All ranks must issue their collectives in the same order, or they deadlock.
// So the order of moves depends only on the planned function. A rank whose part
// of an operation is empty skips the operation, but still takes part in its
// moves.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_CLASSPROGRAM_H
#define PARTITA_PASSES_PARTITION_CLASSPROGRAM_H

#include "dialects/Dist/IR/Redistribution.h"
#include "dialects/Dist/Interfaces/EqualOps.h"
#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Partition/WeightPrefetches.h"
#include <map>

namespace partita {

/// A cache of the results of dist::findMoves.
class MovePaths {
public:
  explicit MovePaths(dist::GridAttr grid) : grid(grid) {}

  /// Returns the moves that reshard a tensor of `type` from one layout to
  /// another.
  const std::vector<dist::Move> &
  find(mlir::RankedTensorType type, dist::LayoutAttr from, dist::LayoutAttr to);
  /// True if `find` has not been called with these arguments yet.
  bool isNew(mlir::RankedTensorType type, dist::LayoutAttr from,
             dist::LayoutAttr to) const {
    return !paths.contains(Key(type, std::pair(from, to)));
  }

private:
  using Key =
      std::pair<mlir::Type, std::pair<mlir::Attribute, mlir::Attribute>>;

  dist::GridAttr grid;
  llvm::DenseMap<Key, std::unique_ptr<std::vector<dist::Move>>> paths;
};

/// Builds the local version of one planned function, as `rank` runs it.
class ClassProgram {
public:
  ClassProgram(mlir::func::FuncOp function, const dist::ValueLayouts &layouts,
               dist::GridAttr grid, MovePaths &paths, int64_t rank)
      : function(function), layouts(layouts), grid(grid), paths(paths),
        rank(rank) {}

  /// Creates the function `name` of the class `classSymbol` at `builder`.
  mlir::func::FuncOp build(mlir::OpBuilder &builder, llvm::StringRef name,
                           mlir::FlatSymbolRefAttr classSymbol);

  /// Whether attributes of a part of `op` can differ from rank to rank.
  static bool hasLocalAttributes(mlir::Operation *op);
  /// Returns the attributes of `rank`'s part of `op`. Ranks can share a
  /// function only if these are equal.
  static mlir::DictionaryAttr attributesOf(mlir::Operation *op,
                                           const dist::ValueLayouts &layouts,
                                           dist::GridAttr grid, int64_t rank);
  /// Returns the first operation in `seen` that has the same part as `op` on
  /// every rank. That is `op` itself if there is no earlier one.
  static mlir::Operation *firstLike(mlir::Operation *op,
                                    const dist::ValueLayouts &layouts,
                                    dist::EqualOps &seen);

private:
  /// Returns the type of this rank's shard of `value` under `layout`.
  mlir::RankedTensorType local(mlir::Value value, dist::LayoutAttr layout);
  /// Returns this rank's shard of `value` in the layout `want`, and builds the
  /// moves that do not exist yet.
  mlir::Value moved(mlir::OpBuilder &builder, mlir::Value value,
                    dist::LayoutAttr want, mlir::Location user);
  bool mayComeLater(mlir::Value reshard);
  void forgetReshards(mlir::Operation *recomputed);
  void gatherPositionsAgain(nn::MatmulOp matmul);
  mlir::Value makeMove(mlir::OpBuilder &builder, mlir::Value global,
                       mlir::Value x, const dist::Move &move,
                       dist::LayoutAttr from, dist::LayoutAttr to,
                       mlir::Location user);
  void copyOp(mlir::OpBuilder &builder, mlir::Operation *op);
  mlir::LogicalResult replaceEmpty(mlir::OpBuilder &builder,
                                   mlir::Operation *op,
                                   llvm::ArrayRef<mlir::Value> operands,
                                   llvm::ArrayRef<mlir::Type> types);
  void finish(mlir::OpBuilder &builder, mlir::Operation *op,
              mlir::ValueRange computed);
  /// Does the same for the layout that `use` needs.
  mlir::Value moved(mlir::OpBuilder &builder, mlir::OpOperand &use);
  void collectEager();
  void moveEagerly(mlir::OpBuilder &builder, mlir::Value value);

  mlir::func::FuncOp function;
  const dist::ValueLayouts &layouts;
  dist::GridAttr grid;
  MovePaths &paths;
  int64_t rank;
  /// Maps each planned value to this rank's shard, in the value's own layout.
  mlir::IRMapping mapping;
  /// The part of an operation is worked out once, and cloned for equal ones.
  /// `parts` maps the first of several equal operations to its local copy.
  dist::EqualOps equalOps;
  llvm::DenseMap<mlir::Operation *, mlir::Operation *> parts;
  /// Counts the constants and broadcasts that replace empty parts.
  int64_t standIns = 0;
  /// The cached result of each move, by planned value and by target layout.
  /// Erasing a key makes the next user build that move again.
  llvm::DenseMap<std::pair<mlir::Value, mlir::Attribute>, mlir::Value> moves;
  /// In a pipeline, the fragment that is being copied, such as one stage's
  /// backward pass, and the fragment in which each move was built.
  spmd::BeginOp fragment;
  llvm::DenseMap<mlir::Value, spmd::BeginOp> fragments;
  /// The values that recomputed operations have read, each with the layout that
  /// was needed. Only the first such read repeats the moves. This set lets
  /// later recomputed operations share the new result.
  llvm::DenseSet<std::pair<mlir::Value, mlir::Attribute>> reread;
  /// The keys in `moves` of the forward pass's all-gathers of linear layers'
  /// inputs. The backward pass repeats those in `transient`, and shares those
  /// in `gathered`.
  ///
  /// A key starts in `gathered`, and the next reduce-scatter of the forward
  /// pass transfers it to `transient`. That tells the layers of a block from
  /// the output layer: a reduce-scatter ends each attention and MLP, but none
  /// follows the output layer. Its gradient is computed at once, so gathering
  /// its input again would gain little.
  llvm::DenseSet<std::pair<mlir::Value, mlir::Attribute>> gathered, transient;
  /// The uses of values that come long after these are computed. They are the
  /// factors of gradients and the returned values. They are moved at once, at
  /// the same point among the collectives in every class.
  llvm::DenseMap<mlir::Value, llvm::SmallVector<mlir::OpOperand *>> eager;
  WeightPrefetches prefetches;
  /// The values whose collectives send bf16 under `--comm-precision bf16`.
  llvm::DenseSet<mlir::Value> sentInBf16;
  /// While a gradient is moved for its update or for a function's caller, this
  /// is its parameter's sync method. Otherwise it is null.
  dist::SyncAttr sync;
};

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_CLASSPROGRAM_H
