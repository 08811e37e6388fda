//===- PlanSettings.cpp - Decisions about a whole step --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/Replicas.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "llvm/ADT/StringExtras.h"
#include <set>

using namespace mlir;

namespace partita::dist {

/// These errors are about options, which have no place in the model.
static InFlightDiagnostic optionError(MLIRContext *context) {
  return emitError(UnknownLoc::get(context));
}

/// The settings that are module attributes as they stand.
constexpr std::pair<StringLiteral, int64_t PlanSettings::*> kNumbers[] = {
    {kServersAttr, &PlanSettings::servers},
    {kBucketBytesAttr, &PlanSettings::bucketBytes},
    {kZeroGroupAttr, &PlanSettings::zeroGroup}};
constexpr std::pair<StringLiteral, std::vector<int64_t> PlanSettings::*>
    kLists[] = {{kMicroBatchAttr, &PlanSettings::microBatch},
                {kStateSharesAttr, &PlanSettings::stateShares},
                {kDevicesAttr, &PlanSettings::devices}};

void PlanSettings::overrideWith(const PlanSettings &other) {
  int64_t pipeRanks = pipeline.numPipeRanks();
  pipeline.overrideWith(other.pipeline);
  if (pipeline.numPipeRanks() != pipeRanks)
    devices.clear();
  for (auto field : {&PlanSettings::servers, &PlanSettings::bucketBytes,
                     &PlanSettings::zeroGroup, &PlanSettings::mixEvery})
    if (other.*field != 0)
      this->*field = other.*field;
  for (auto [name, field] : kLists)
    if (!(other.*field).empty())
      this->*field = other.*field;
  if (!other.recompute.empty())
    recompute = other.recompute;
  if (other.zero)
    zero = other.zero;
  if (other.gossip)
    gossip = other.gossip;
}

PlanSettings PlanSettings::of(ModuleOp module) {
  PlanSettings settings;
  for (auto [name, field] : kNumbers)
    if (auto number = module->getAttrOfType<IntegerAttr>(name))
      settings.*field = number.getInt();
  for (auto [name, field] : kLists)
    if (auto list = module->getAttrOfType<DenseI64ArrayAttr>(name))
      settings.*field = list.asArrayRef();
  for (Operation &op : module.getOps())
    if (auto sync = op.getAttrOfType<SyncAttr>(kSyncAttr);
        sync && zeroStageOf(sync.getMethod()) > settings.zeroStage())
      settings.zero = zeroStageOf(sync.getMethod());
  if (auto replicas = GossipAttr::of(module)) {
    settings.gossip = GossipChoice{replicas.getTopology()};
    settings.mixEvery = replicas.getEvery();
  }
  if (auto patterns = module->getAttrOfType<ArrayAttr>(kRecomputeAttr))
    for (StringRef pattern : patterns.getAsValueRange<StringAttr>())
      settings.recompute.push_back(pattern.str());
  settings.pipeline = PipelineChoice::of(module);
  return settings;
}

LogicalResult PlanSettings::verify(MLIRContext *context) const {
  if (zeroStage() < 0 || zeroStage() > 3)
    return optionError(context) << "--zero: found " << zeroStage()
                                << ", expected a stage from 0 to 3";
  if (!gossip && mixEvery != 0)
    return optionError(context) << "--mix-every needs --sync gossip";
  if (mixEvery < 0 || mixEvery > GossipAttr::kMostPhases)
    return optionError(context)
           << "--mix-every: found " << mixEvery << ", expected 1 to "
           << GossipAttr::kMostPhases;
  if (gossip && servers > 0)
    return optionError(context)
           << "--sync gossip has no parameter servers; leave out --servers";
  return success();
}

std::string PlanSettings::conflictWithPipeline() const {
  if (!pipeline.hasStages())
    return "";
  if (servers > 0)
    return "--servers does not work with the stages of a pipeline; leave it "
           "out, and the ranks of each stage own its parameters";
  if (pipeline.widths.empty())
    return "";
  for (auto [what, isGiven] :
       {std::pair("--micro-batch with several sizes", microBatch.size() > 1),
        std::pair("--zero-group", zeroGroup > 0),
        std::pair("--state-shares", !stateShares.empty()),
        std::pair("--sync gossip", gossip.has_value())})
    if (isGiven)
      return what +
             (" needs pipeline ranks of equal width, but the widths are " +
              llvm::join(llvm::map_range(pipeline.widths, llvm::itostr), ",")) +
             "; make --ranks a multiple of " +
             std::to_string(pipeline.widths.size()) +
             ", without unequal --pipeline-widths";
  return "";
}

/// Sets `dist.pipeline`, so that the module tells how many ranks there are.
static LogicalResult writePipeline(const PlanSettings &settings,
                                   ModuleOp module) {
  if (!settings.pipeline.hasStages())
    return success();
  if (std::string conflict = settings.conflictWithPipeline(); !conflict.empty())
    return optionError(module.getContext()) << conflict;
  PipelineAttr pipeline = settings.pipeline.toAttr(module.getContext());
  if (pipeline)
    module->setAttr(PipelineAttr::kKey, pipeline);
  return success(pipeline != nullptr);
}

static LogicalResult verifyOnGrid(const PlanSettings &settings,
                                  ModuleOp module) {
  GridAttr grid = gridOf(module);
  auto error = [&] { return optionError(grid.getContext()); };
  int64_t ranks = fullGridOf(module).getNumRanks();
  if (settings.servers < 0 || settings.servers > kMaxRanks - ranks)
    return error() << "--servers: found " << settings.servers
                   << ", expected a number from 0 to " << kMaxRanks - ranks
                   << ", as there are " << ranks
                   << " ranks in the grid and at most " << kMaxRanks
                   << " in all";
  if (ArrayRef<int64_t> devices = settings.devices;
      !devices.empty() &&
      (int64_t(devices.size()) != ranks + settings.servers ||
       std::set(devices.begin(), devices.end()).size() != devices.size()))
    return error() << "\"devices\" of the plan: expected a device for each of "
                      "the "
                   << ranks + settings.servers
                   << " ranks, and none twice; without the key, ranks take "
                      "the first devices";
  if (int64_t group = settings.zeroGroup;
      group > 0 && (group < 2 || firstAxisOfGroup(grid, group) < 0))
    return error() << "--zero-group: found " << group
                   << ", expected at least 2 ranks that are the last axes of "
                      "the grid "
                   << describeAxes(grid)
                   << "; choose a divisor of --ranks, or end --grid with the "
                      "axes inside a node";
  if (ArrayRef<int64_t> shares = settings.stateShares;
      !shares.empty() && (int64_t(shares.size()) != grid.getNumRanks() ||
                          *llvm::min_element(shares) < 1 ||
                          *llvm::max_element(shares) > kMostStateShare))
    return error() << "--state-shares: found " << shares
                   << ", expected a number from 1 to " << kMostStateShare
                   << " for each of the " << grid.getNumRanks() << " ranks"
                   << (PipelineAttr::of(module) ? " of a pipeline rank" : "");
  return success();
}

LogicalResult PlanSettings::writeTo(ModuleOp module) const {
  if (failed(writePipeline(*this, module)) ||
      failed(verifyOnGrid(*this, module)) ||
      failed(verify(module.getContext())))
    return failure();
  Builder builder(module);
  for (auto [name, field] : kNumbers)
    if (this->*field > 0)
      module->setAttr(name, builder.getI64IntegerAttr(this->*field));
  // The step has been prepared for the micro-batches that the module names.
  for (auto [name, field] : kLists)
    if (!(this->*field).empty() &&
        (name != kMicroBatchAttr || !module->hasAttr(name)))
      module->setAttr(name, builder.getDenseI64ArrayAttr(this->*field));
  return gossip ? formReplicas(module, gossip->topology,
                               std::max<int64_t>(mixEvery, 1))
                : success();
}

/// True if there are replicas, and each has several ranks.
static bool hasShardedReplicas(ModuleOp module) {
  auto replicas = GossipAttr::of(module);
  return replicas && replicas.getNumReplicas() < gridOf(module).getNumRanks();
}

std::optional<SyncMethod> PlanSettings::defaultMethod(ModuleOp module) const {
  // The ranks of a replica send its parameters once, a shard each.
  int stage = zero.value_or(hasShardedReplicas(module) ? 1 : 0);
  return stage > 0 ? std::optional(methodOfZeroStage(stage)) : std::nullopt;
}

/// True if partita-prepare-accumulation has deferred the divisor of the loss.
static bool dividesAfterMicroSteps(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  return step && module->hasAttr(kMicroBatchAttr) &&
         llvm::all_of(step.front(), [](Operation &op) {
           return !nn::isUpdate(&op) ||
                  op.getOperand(0).getDefiningOp<nn::DivOp>();
         });
}

LogicalResult PlanSettings::verifyEffect(ModuleOp module) const {
  auto error = [&] { return optionError(module.getContext()); };
  if (zero > 0 && GossipAttr::of(module) && !hasShardedReplicas(module))
    return error() << "--zero shards inside a replica, and under this gossip "
                      "each has one rank; give --zero-group N";
  if (PipelineAttr::of(module) && gridOf(module).getNumRanks() == 1 &&
      (zero > 0 || gossip))
    emitWarning(UnknownLoc::get(module.getContext()))
        << (gossip ? "--sync gossip" : "--zero")
        << " changes nothing, because each stage has one rank; give more "
           "--ranks than stages";
  auto isServed = [](Operation &op) {
    auto sync = op.getAttrOfType<SyncAttr>(kSyncAttr);
    return sync && !sync.getAxes().empty() &&
           placementsOf(sync, /*hasServers=*/true).usesServers();
  };
  if (serversOf(module) == 0 || llvm::any_of(module.getOps(), isServed))
    return success();
  if (dividesAfterMicroSteps(module))
    return error() << "--servers: with --micro-batch, a model whose own loss "
                      "divides by a count needs its gradients complete on "
                      "every rank, which leaves nothing to servers; leave out "
                      "one of the two, or use a built-in --loss";
  return error() << "--servers: found " << serversOf(module)
                 << " servers and no parameter for them, expected one at least "
                    "that is combined by parameter_server over several ranks "
                    "of the grid "
                 << describeAxes(gridOf(module))
                 << "; try --sync parameter_server with --ranks 2 or more, or "
                    "leave out --servers";
}

std::string PlanSettings::describeSavings() const {
  std::string text = zero > 0 ? "ZeRO stage " + std::to_string(*zero) : "";
  if (!recompute.empty())
    text += text.empty() ? "recomputation" : ", recomputation";
  return text;
}

} // namespace partita::dist
