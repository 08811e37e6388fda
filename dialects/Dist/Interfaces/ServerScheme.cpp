//===- ServerScheme.cpp - Dedicated parameter servers ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Interfaces/SyncSchemes.h"
#include "dialects/NN/IR/NNOps.h"
#include "llvm/ADT/SetVector.h"

using namespace mlir;

namespace partita::dist {

/// True if partita-prepare-accumulation has deferred the divisor of the loss.
static bool dividesAfterMicroSteps(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  return step && module->hasAttr(kMicroBatchAttr) &&
         llvm::all_of(step.front(), [](Operation &op) {
           return !nn::isUpdate(&op) ||
                  op.getOperand(0).getDefiningOp<nn::DivOp>();
         });
}

/// Returns the different methods that leave parameters to servers.
static llvm::SetVector<SyncAttr> servedMethodsOf(ModuleOp module) {
  llvm::SetVector<SyncAttr> methods;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (auto sync = variable->getAttrOfType<SyncAttr>(kSyncAttr);
        sync && !sync.getAxes().empty() &&
        placementsOf(sync, /*hasServers=*/true).usesServers())
      methods.insert(sync);
  return methods;
}

namespace {

struct ServerScheme final : SyncScheme {
  llvm::Error checkPipeline(const PlanSettings &settings) const override {
    if (settings.servers <= 0)
      return llvm::Error::success();
    return llvm::createStringError(
        "--servers does not work with the stages of a pipeline; leave it out, "
        "and the ranks of each stage own its parameters");
  }

  LogicalResult write(const PlanSettings &settings,
                      ModuleOp module) const override {
    int64_t ranks = fullGridOf(module).getNumRanks();
    if (settings.servers < 0 || settings.servers > kMaxRanks - ranks)
      return optionError(module.getContext())
             << "--servers: found " << settings.servers
             << ", expected a number from 0 to " << kMaxRanks - ranks
             << ", as there are " << ranks << " ranks in the grid and at most "
             << kMaxRanks << " in all";
    if (auto option = module->getAttrOfType<StringAttr>(kSmallStateAttr);
        option && settings.servers > 0)
      return optionError(module.getContext())
             << "--servers keep their state in fp32, and do not work with "
             << option.getValue()
             << "; leave them out, and shard the state with --zero 1";
    if (settings.servers > 0)
      module->setAttr(kServersAttr,
                      Builder(module).getI64IntegerAttr(settings.servers));
    return success();
  }

  void read(ModuleOp module, PlanSettings &settings) const override {
    settings.servers = serversOf(module);
  }

  LogicalResult verifyEffect(const PlanSettings &,
                             ModuleOp module) const override {
    if (serversOf(module) == 0 || !servedMethodsOf(module).empty())
      return success();
    InFlightDiagnostic error = optionError(module.getContext());
    if (dividesAfterMicroSteps(module))
      return error << "--servers: with --micro-batch, a model whose own loss "
                      "divides by a count needs its gradients complete on "
                      "every rank, which leaves nothing to servers; leave out "
                      "one of the two, or use a built-in --loss";
    return error
           << "--servers: found " << serversOf(module)
           << " servers and no parameter for them, expected one at least that "
              "is combined by parameter_server over several ranks of the grid "
           << describeAxes(gridOf(module))
           << "; try --sync parameter_server with --ranks 2 or more, or leave "
              "out --servers";
  }

  /// Ranks whose groups have more servers divide their parameters among more.
  void divideRanks(const RankDivision &ranks) const override {
    int64_t servers = serversOf(ranks.module);
    if (servers == 0)
      return;
    for (SyncAttr sync : servedMethodsOf(ranks.module)) {
      ServerGroups groups(ranks.grid, sync.getAxes(), servers);
      ranks.separate(groups.getOtherAxes(), [&](int64_t rank) {
        return double(groups.numServers(groups.groupOf(rank)));
      });
    }
  }
};

} // namespace

const SyncScheme &serverScheme() {
  static const ServerScheme scheme;
  return scheme;
}

} // namespace partita::dist
