//===- Savings.cpp - Ways to save memory, read from the IR ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Savings.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "passes/Plan/Cost/FusedStep.h"
#include "passes/Plan/Cost/StepChain.h"
#include "passes/Plan/Search/Tuning.h"
#include "passes/Recompute/Recomputation.h"

#include <numeric>

using namespace mlir;
using partita::recompute::Recomputation;

namespace partita::planner {

static func::FuncOp stepOf(ModuleOp module) {
  return module.lookupSymbol<func::FuncOp>("step");
}

static double peakBytesOf(func::FuncOp step) {
  return double(Recomputation::compute(step, {})->activationBytes().peak);
}

/// Returns the most bytes of a sample that copies of dropped tensors take at
/// once. Each lives from its replay to its last reader.
static double peakOfCopies(const StepGraph &graph, const FusedStep &fused,
                           ArrayRef<int> replayedAt,
                           const std::vector<bool> &isCopied) {
  std::vector<int> lastReader(graph.tensors.size(), 0);
  for (auto [i, operation] : llvm::enumerate(graph.operations))
    for (int operand : operation.operands)
      lastReader[fused.bufferOf(operand)] = int(i);
  std::vector<double> changes(graph.operations.size() + 1, 0);
  for (auto [i, tensor] : llvm::enumerate(graph.tensors))
    if (isCopied[i] && tensor.producer >= 0 &&
        replayedAt[tensor.producer] >= 0) {
      changes[replayedAt[tensor.producer]] += fused.storedBytes[i];
      changes[lastReader[i] + 1] -= fused.storedBytes[i];
    }
  std::partial_sum(changes.begin(), changes.end(), changes.begin());
  return *llvm::max_element(changes);
}

FailureOr<Recomputing> recomputingOf(ModuleOp trained, const StepGraph &graph,
                                     const cost::Machine &machine,
                                     ArrayRef<std::string> patterns) {
  FailureOr<Recomputation> found =
      Recomputation::compute(stepOf(trained), patterns);
  if (failed(found))
    return failure();
  Recomputing made{patterns};
  if (found->getReplays().empty())
    return made;

  // By operation, this has the one before which it is replayed, or -1.
  DenseMap<mlir::Operation *, int> indices;
  for (auto [i, op] : llvm::enumerate(graph.sources))
    indices[op] = int(i);
  std::vector<int> replayedAt(graph.operations.size(), -1);
  for (const Recomputation::Replay &replay : found->getReplays())
    if (auto op = indices.find(replay.op); op != indices.end())
      replayedAt[op->second] = indices.lookup(replay.before);

  // The factors are those of one rank that has all of each layer.
  auto grid =
      std::make_shared<GridProblem>(graph, cost::selectDevices(machine, 0),
                                    GridShape{{"data"}, {1}}, Constraints());
  const Footprint footprint(grid, grid->dataParallel(), /*followsSpeed=*/false);
  const Inventory inventory = grid->inventoryOf(footprint.choice);
  const FusedStep fused(*grid, inventory, [&](const Inventory::Stored &stored) {
    return footprint.bytesOf(stored);
  });
  const DeviceCost &device = *footprint.kinds.front().device;
  const int64_t samples = llvm::divideCeilSigned(
      std::max<int64_t>(graph.batch, 1), machine.devices());
  double once = 0, again = 0;
  for (auto [seconds, place] :
       llvm::zip(fused.secondsOf(
                     inventory, footprint.secondsOf(inventory, device, samples),
                     device, samples),
                 replayedAt)) {
    once += seconds;
    again += place >= 0 ? seconds : 0;
  }
  made.work = once > 0 ? 1 + again / once : 1;

  std::vector<bool> isKept(graph.tensors.size()), isCopied = isKept;
  for (auto [operation, op, place] :
       llvm::zip(graph.operations, graph.sources, replayedAt))
    for (auto [tensor, value] :
         llvm::zip(operation.operands, op->getOperands())) {
      int buffer = fused.bufferOf(tensor),
          producer = graph.tensors[buffer].producer;
      if (fused.isLogits[buffer] ||
          (producer >= 0 && !graph.operations[producer].isForward))
        continue;
      bool isReplayed = producer >= 0 && replayedAt[producer] >= 0;
      if (!operation.isForward && found->isDropped(value))
        isCopied[buffer] = true;
      else if (!operation.isForward || (place >= 0 && !isReplayed))
        isKept[buffer] = true;
    }
  double kept = 0, saved = std::max(footprint.kinds.front().savedBytes, 1.0);
  for (auto [i, bytes] : llvm::enumerate(fused.storedBytes))
    kept += isKept[i] ? bytes : 0;
  made.kept = std::min(kept / saved, 1.0);
  made.memory = std::clamp(
      (kept + peakOfCopies(graph, fused, replayedAt, isCopied)) / saved,
      Tuning::kNegligible, 1.0);
  return made;
}

/// Returns the names of the lists of modules, as "model.layers".
static std::vector<std::string> listsOfModules(func::FuncOp step) {
  std::vector<std::string> lists;
  for (auto read : step.getOps<nn::ReadOp>())
    if (StringRef list = blockOfWeight(read.getVariable()).rsplit('.').first;
        !list.empty() && !llvm::is_contained(lists, list))
      lists.push_back(list.str());
  return lists;
}

Savings savingsOf(ModuleOp trained, const StepGraph &graph,
                  const cost::Machine &machine,
                  const plan::AccumulationTrial &trial) {
  Savings savings;
  Recomputing everything =
      *recomputingOf(trained, graph, machine, recompute::kEverything.str());
  if (everything.memory < 1)
    savings.everything = everything;
  if (std::vector<std::string> lists = listsOfModules(stepOf(trained));
      !lists.empty() && savings.everything) {
    // A list whose weights no layer reads matches nothing, which is no error of
    // the user's.
    const HideDiagnostics hidden(trained.getContext());
    std::optional<Recomputing> blocks =
        recomputingOf(trained, graph, machine, lists);
    if (blocks && blocks->memory < 1)
      savings.blocks = blocks;
  }

  savings.canAccumulate =
      trial.error.empty() && nn::batchOf(stepOf(trained)).value_or(0) > 1;
  if (!savings.canAccumulate)
    return savings;
  savings.defersDivisor = trial.defersDivisor;
  savings.isExact = trial.change.empty();
  return savings;
}

bool mayOffload(const SearchOptions &options) {
  if (!options.machine)
    return false;
  plan::Plan given = options.merged();
  if (!given.offload.empty() || given.extraRanks() > 0)
    return false;
  return options.offloadsAsNeeded() ||
         llvm::any_of(
             options.machine->groups, [](const cost::DeviceGroup &group) {
               return group.hostMemory > 0 && cost::hasOwnMemory(group);
             });
}

std::vector<ExtraSavings> extraSavingsOf(ModuleOp trained,
                                         const SearchOptions &options) {
  std::vector<ExtraSavings> list(1);
  if (!options.machine || !stepOf(trained))
    return list;
  plan::Plan given = options.merged();
  int64_t tokens = tokensOfSample(trained);
  // Slices save memory only where the backward pass recomputes.
  bool maySlice =
      tokens >= 4 * Tuning::kLeastSlice && given.rowSlice == 0 &&
      (given.recompute.empty() || given.recompute.back() != recompute::kOff);
  for (int64_t slices : {Tuning::kMostSlices / 2, Tuning::kMostSlices})
    if (maySlice && list.back().rowSlice != Tuning::kLeastSlice)
      list.emplace_back().rowSlice =
          std::max(llvm::divideCeilSigned(tokens, slices), Tuning::kLeastSlice);
  if (mayOffload(options))
    for (ExtraSavings onDevice : std::vector(list))
      list.push_back({/*offloads=*/true, onDevice.rowSlice});
  return list;
}

bool fitsLooseBound(ModuleOp module, const cost::Machine &machine) {
  func::FuncOp step = stepOf(module);
  // A parameter has a gradient and at most two 16-bit or temporary copies.
  double variables = 0, whole = 1, own = 1, largest = 0;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (!variable->hasAttr(nn::kUnreadAttr))
      variables += double(nn::byteSize(variable.getTensorType())) *
                   (variable.getRole() == nn::Role::parameter ? 3 : 1);
  dist::GridAttr grid = dist::gridOf(module);
  for (mlir::Operation &op : step.front()) {
    double parts = 1;
    if (auto split = op.getAttrOfType<dist::SplitAttr>(dist::kSplitAttr))
      for (ArrayAttr axes : split.getAxes())
        parts *= double(grid.getSizeAlong(axes));
    for (Value result : op.getResults())
      if (auto type = dyn_cast<RankedTensorType>(result.getType())) {
        whole += double(nn::byteSize(type));
        own += double(nn::byteSize(type)) / parts;
        // Evaluation may hold in fp32 what training holds in 16 bits.
        largest = std::max(largest, double(sizeof(float)) *
                                        double(type.getNumElements()) / parts);
      }
  }
  double bytes = variables + 2 * peakBytesOf(step) * own / whole + largest;
  return llvm::all_of(machine.groups, [&](const cost::DeviceGroup &group) {
    return bytes <= group.kind.memory &&
           (!module->hasAttr(dist::kOffloadAttr) ||
            bytes * double(machine.devicesOfNode(group)) <=
                cost::hostCapacityOf(machine, group));
  });
}

} // namespace partita::planner
