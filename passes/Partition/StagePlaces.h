//===- StagePlaces.h - Where operations run in a pipeline -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_STAGEPLACES_H
#define PARTITA_PASSES_PARTITION_STAGEPLACES_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "llvm/ADT/StringMap.h"
#include <map>
#include <set>

namespace partita {

/// A fragment of a pipeline. Places compare in the order in which a micro-batch
/// passes them, which all values follow.
struct StagePlace {
  spmd::FragmentKind kind = spmd::FragmentKind::forward;
  /// Each pipeline rank has one update, whose stage is 0.
  int64_t stage = 0, pipeRank = 0;

  bool operator<(const StagePlace &other) const;
};

/// The pipeline ranks that hold each variable, or that read each input.
using PipeRanksByName = llvm::StringMap<std::set<int64_t>>;

/// Decides in which fragments the operations of a planned function run, and
/// which values cross between pipeline ranks.
class StagePlaces {
public:
  StagePlaces(mlir::func::FuncOp function, dist::PipelineAttr pipeline);

  /// Returns the accumulators of weight gradients that no other stage waits
  /// for, and moves the work for such accumulators into `weights` fragments.
  std::set<uint64_t> findDeferrableSums() const;
  void defer(const std::set<uint64_t> &sums);

  /// Gives the operations without a stage to their users, and an update to each
  /// holder of its parameter. Adds the pipeline ranks that touch a variable to
  /// `holders`, and returns whether there were new ones.
  bool spread(PipeRanksByName &holders);

  /// Returns the fragments that run `op`, and those that return a result.
  const std::set<StagePlace> &of(mlir::Operation *op) const {
    return places.find(op)->second;
  }
  llvm::SmallVector<StagePlace> ofResult(mlir::Value result) const;
  /// Returns whichever of the two applies to the owner of `use`.
  llvm::SmallVector<StagePlace> ofUse(mlir::OpOperand &use) const;

  /// Whether every stage that uses a result of `op` computes it for itself.
  bool isRepeated(mlir::Operation *op) const { return repeated.contains(op); }

  /// The values of each channel by its receiving and its sending fragment. All
  /// ranks can use the channels in this order.
  using Channels = std::map<std::pair<StagePlace, StagePlace>,
                            llvm::SmallVector<mlir::Value>>;
  Channels findChannels() const;

  /// Returns the fragments of a pipeline rank in their order.
  llvm::SmallVector<StagePlace> fragmentsOf(int64_t pipeRank) const;

  StagePlace at(spmd::FragmentKind kind, int64_t stage) const {
    return {kind, stage, pipeline.getPlacement()[stage]};
  }

private:
  void placeByOperands(mlir::Operation *op);
  /// Returns the one fragment that computes `value`, or null if there is none.
  const StagePlace *sourceOf(mlir::Value value) const;
  /// Lets the stage of `user` compute `value` if that has no stage of its own.
  void require(mlir::Value value, StagePlace user);

  mlir::func::FuncOp function;
  dist::PipelineAttr pipeline;
  bool trains, isStep;
  llvm::DenseMap<mlir::Operation *, std::set<StagePlace>> places;
  llvm::DenseSet<mlir::Operation *> repeated;
};

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_STAGEPLACES_H
