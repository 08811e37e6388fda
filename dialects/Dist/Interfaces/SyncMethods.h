//===- SyncMethods.h - How gradients are synchronized -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A sync method says how the ranks that hold partial sums of a gradient arrive
// at the same updated parameter. Each is one subclass of SyncDefinition in
// SyncMethods.cpp; see docs/internals/extending.md.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_SYNCMETHODS_H
#define PARTITA_DIALECTS_DIST_INTERFACES_SYNCMETHODS_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include <optional>
#include <string>

namespace partita::dist {

/// Which of the ranks that synchronize a parameter hold a tensor of it.
enum class Holders {
  /// Every rank has all of it.
  replicated,
  /// Every rank owns one shard.
  sharded,
  /// Dedicated server ranks own the shards (Servers.h).
  servers
};

/// Where a parameter's value, gradient and optimizer state are kept between
/// micro-steps. The scheduler derives all collectives from these. The update
/// runs where the state is.
struct Placements {
  Holders value = Holders::replicated;
  Holders gradient = Holders::replicated;
  Holders state = Holders::replicated;

  /// The collective that takes partial gradients to where the state is.
  spmd::Collective reduction() const {
    return shardsUpdate() ? spmd::Collective::reduce_scatter
                          : spmd::Collective::all_reduce;
  }
  /// Whether the ranks of the grid own the shards of the state.
  bool shardsState() const { return state == Holders::sharded; }
  /// Whether gradients are reduce-scattered in every micro-step.
  bool shardsGradient() const { return gradient == Holders::sharded; }
  /// Whether the value is all-gathered for each forward and backward pass.
  bool shardsValue() const { return value == Holders::sharded; }
  /// Whether a rank updates only the shard that it owns.
  bool shardsUpdate() const { return state != Holders::replicated; }
  /// Whether an all-gather of the value follows the update.
  bool gathersValue() const { return value != state; }
  bool usesServers() const { return state == Holders::servers; }
};

/// One parameter in a step whose operations have their splits.
struct SyncSite {
  /// The optimizer operation.
  mlir::Operation *update = nullptr;
  /// The axes over which the gradient is a partial sum; not empty.
  llvm::ArrayRef<mlir::StringAttr> axes;
};

/// What the cost of a method depends on. Bytes are those of one rank.
struct SyncSizes {
  double gradientBytes = 0;
  /// Ranks that hold partial sums.
  int64_t ranks = 1;
  /// The operands of the matmul that is the gradient; empty if it is none.
  llvm::ArrayRef<double> factorBytes = {};
  int64_t microSteps = 1;
  /// The fraction of its bytes with which a gradient is reduced.
  double wireShare = 1;
  /// Whether layers read a 16-bit copy, which ZeRO gathers instead.
  bool hasCopy = false;
};

inline double wireShareOf(mlir::Operation *moduleOrCollective) {
  return moduleOrCollective->hasAttr(kDowncastAttr) ? 0.5 : 1;
}

/// What a rank does for one parameter in a step, for the cost model to price.
struct SyncWork {
  /// Each with the bytes of its whole buffer, all shards together.
  llvm::SmallVector<std::pair<spmd::Collective, double>, 2> collectives;
  /// The fraction of the parameter that the rank updates.
  double updateShare = 1;
  /// Additional compute, in multiples of the rank's gradient matmul.
  double extraMatmuls = 0;
};

/// Everything that the compiler knows about a sync method.
class SyncDefinition {
public:
  SyncDefinition(SyncMethod method, llvm::StringRef summary)
      : method(method), summary(summary) {}
  virtual ~SyncDefinition() = default;

  const SyncMethod method;
  /// A phrase for help and reports.
  const llvm::StringRef summary;

  /// The spelling in --sync, plan files and IR.
  llvm::StringRef name() const { return stringifySyncMethod(method); }
  /// Whether NAME:ALGORITHM is accepted.
  virtual bool takesAlgorithm() const { return false; }

  /// Why no parameter of `module` can use the method; "" if some may.
  virtual std::string whyIllegalIn(mlir::Operation * /*module*/) const {
    return "";
  }
  /// Why this parameter cannot use it; "" if it can.
  virtual std::string whyIllegalAt(const SyncSite &) const { return ""; }
  /// The first of these two reasons.
  std::string whyIllegal(const SyncSite &site) const;
  /// Whether the search may choose the method unasked.
  virtual bool isSearched(mlir::Operation *module) const {
    return whyIllegalIn(module).empty();
  }

  /// `hasServers`: the program has server ranks.
  virtual Placements placements(bool /*hasServers*/) const { return {}; }
  /// Whether the method also shards a parameter that ranks hold alike without
  /// having a gradient to reduce.
  virtual bool shardsReplicas() const { return false; }
  /// Whether partial gradients are reduced, in buckets. If not, `rewrite`
  /// makes every rank compute the complete gradient from its factors.
  virtual bool reducesGradient() const { return true; }

  /// The work without servers, by default that which the placements imply.
  /// Nothing if the method is impossible for these sizes.
  virtual std::optional<SyncWork> work(const SyncSizes &sizes) const;

  /// Changes the planned step, where placements alone do not say enough.
  virtual void rewrite(const SyncSite &) const {}
};

/// All methods in the order of the enum; the first is the default.
llvm::ArrayRef<const SyncDefinition *> syncDefinitions();
const SyncDefinition &definitionOf(SyncMethod method);

/// The placements under a `dist.sync`; replicated for null.
Placements placementsOf(SyncAttr sync, bool hasServers = false);

/// The method of a ZeRO stage from 0 to 3, and the stage of a method: 0 for
/// those that are no ZeRO.
SyncMethod methodOfZeroStage(int stage);
int zeroStageOf(SyncMethod method);

/// Whether some parameter of `module` has collectives in every micro-step.
bool syncsInMicroSteps(mlir::Operation *module);

/// The rule of Poseidon (Zhang et al., ATC'17, section 3.2, algorithm 3): for
/// a gradient of `m` x `n` elements that is a product over `samples` rows on
/// each of `ranks` workers, whether sending the factors moves no more than the
/// parameter server. Where the workers are servers as well:
///     2 K (P1 - 1) (M + N) <= 2 M N (P1 + P2 - 2) / P2,   P1 = P2 = ranks.
/// Where P2 other ranks are, whoever of both sends and receives most counts:
///     2 K (P1 - 1) (M + N) <= max(2 M N, 2 P1 M N / P2).
/// `samples` is the number of rows of all workers together, P1 * K;
/// `serverLoad` is P1 / P2, the gradients that a server gets, and 0 where the
/// workers are servers.
bool prefersFactors(int64_t m, int64_t n, int64_t samples, int64_t ranks,
                    double serverLoad = 0);

/// The method that `--sync poseidon` chooses.
SyncMethod chooseAsPoseidon(const SyncSite &site);

/// Returns the matmul over samples whose result is the gradient of `update`, or
/// null if the gradient is no such product of two factors.
mlir::Operation *gradientMatmulOf(mlir::Operation *update);

/// Whether updates depend on the global gradient norm, for clipping or for loss
/// scaling, and so wait for the last gradient. Directions need to know that all
/// gradients are finite.
bool needsGradientNorm(mlir::Operation *module);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_SYNCMETHODS_H
