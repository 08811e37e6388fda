//===- ZeroScheme.cpp - ZeRO stages, groups and shares --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Interfaces/SyncSchemes.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::dist {
namespace {

struct ZeroScheme final : SyncScheme {
  LogicalResult verify(const PlanSettings &settings,
                       MLIRContext *context) const override {
    if (int stage = settings.zeroStage(); stage < 0 || stage > 3)
      return optionError(context)
             << "--zero: found " << stage << ", expected a stage from 0 to 3";
    return success();
  }

  llvm::Error checkPipeline(const PlanSettings &settings) const override {
    if (!settings.placesShards())
      return llvm::Error::success();
    return needEqualWidths(settings, settings.zeroGroup > 0 ? "--zero-group"
                                                            : "--state-shares");
  }

  LogicalResult write(const PlanSettings &settings,
                      ModuleOp module) const override {
    GridAttr grid = gridOf(module);
    Builder builder(module);
    if (int64_t group = settings.zeroGroup; group > 0) {
      if (group < 2 || firstAxisOfGroup(grid, group) < 0)
        return optionError(module.getContext())
               << "--zero-group: found " << group
               << ", expected at least 2 ranks that are the last axes of the "
                  "grid "
               << describeAxes(grid)
               << "; choose a divisor of --ranks, or end --grid with the axes "
                  "inside a node";
      module->setAttr(kZeroGroupAttr, builder.getI64IntegerAttr(group));
    }
    ArrayRef<int64_t> shares = settings.stateShares;
    if (shares.empty())
      return success();
    if (int64_t(shares.size()) != grid.getNumRanks() ||
        *llvm::min_element(shares) < 1 ||
        *llvm::max_element(shares) > kMostStateShare)
      return optionError(module.getContext())
             << "--state-shares: found " << shares
             << ", expected a number from 1 to " << kMostStateShare
             << " for each of the " << grid.getNumRanks() << " ranks"
             << (PipelineAttr::of(module) ? " of a pipeline rank" : "");
    module->setAttr(kStateSharesAttr, builder.getDenseI64ArrayAttr(shares));
    return success();
  }

  /// The stage is the highest that a parameter has.
  void read(ModuleOp module, PlanSettings &settings) const override {
    if (auto group = module->getAttrOfType<IntegerAttr>(kZeroGroupAttr))
      settings.zeroGroup = group.getInt();
    if (auto shares =
            module->getAttrOfType<DenseI64ArrayAttr>(kStateSharesAttr))
      settings.stateShares = shares.asArrayRef();
    for (Operation &op : module.getOps())
      if (auto sync = op.getAttrOfType<SyncAttr>(kSyncAttr);
          sync && zeroStageOf(sync.getMethod()) > settings.zeroStage())
        settings.zero = zeroStageOf(sync.getMethod());
  }

  std::optional<SyncMethod> defaultMethod(const PlanSettings &settings,
                                          ModuleOp) const override {
    if (settings.zeroStage() == 0)
      return std::nullopt;
    return methodOfZeroStage(settings.zeroStage());
  }

  LogicalResult verifyEffect(const PlanSettings &settings,
                             ModuleOp module) const override {
    if (settings.zeroStage() > 0 && !settings.changesAlgorithm())
      warnOfSingleRanks(module, "--zero");
    return success();
  }

  /// Ranks with a smaller share of sharded state allocate less.
  void divideRanks(const RankDivision &ranks) const override {
    ModuleOp module = ranks.module;
    if (!module->hasAttr(kStateSharesAttr))
      return;
    SmallVector<SmallVector<StringAttr>> seen;
    for (auto variable : module.getOps<nn::VariableOp>()) {
      auto sync = variable->getAttrOfType<SyncAttr>(kSyncAttr);
      if (!placementsOf(sync).shardsState() ||
          llvm::is_contained(seen, ownerAxes(variable)))
        continue;
      ShardOwners owners(
          module,
          ShardAxes(module, seen.emplace_back(ownerAxes(variable))).shards);
      ranks.separate(ranks.allAxes(), [&](int64_t rank) {
        return double(
            owners.getWeights()[owners.placeOf(ranks.firstRank + rank)]);
      });
    }
  }
};

} // namespace

const SyncScheme &zeroScheme() {
  static const ZeroScheme scheme;
  return scheme;
}

} // namespace partita::dist
