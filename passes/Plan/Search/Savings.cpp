//===- Savings.cpp - Ways to save memory, read from the IR ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Savings.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "passes/Partition/Passes.h"
#include "passes/Partition/SampleFlow.h"
#include "passes/Plan/Cost/StepChain.h"
#include "passes/Plan/Search/Lowered.h"
#include "passes/Recompute/Recomputation.h"

using namespace mlir;
using partita::recompute::Recomputation;

namespace partita::planner {

static func::FuncOp stepOf(ModuleOp module) {
  return module.lookupSymbol<func::FuncOp>("step");
}

static double peakBytesOf(func::FuncOp step) {
  return double(Recomputation::compute(step, {})->activationBytes().peak);
}

FailureOr<Recomputing> recomputingOf(ModuleOp trained,
                                     ArrayRef<std::string> patterns,
                                     const cost::DeviceKind &device) {
  func::FuncOp step = stepOf(trained);
  FailureOr<Recomputation> found = Recomputation::compute(step, patterns);
  if (failed(found))
    return failure();
  Recomputing made{patterns};
  if (found->getReplays().empty())
    return made;
  recompute::ActivationBytes with = found->activationBytes(),
                             without = Recomputation::compute(step, {})
                                           ->activationBytes();
  made.memory = double(with.peak) / double(without.peak);
  made.kept = double(with.kept) / double(std::max<int64_t>(without.kept, 1));
  double once = 0, again = 0;
  for (mlir::Operation &op : step.front())
    once += cost::opSeconds(&op, device);
  for (const Recomputation::Replay &replay : found->getReplays())
    again += cost::opSeconds(replay.op, device);
  made.work = once > 0 ? 1 + again / once : 1;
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

Savings savingsOf(ModuleOp trained, const cost::DeviceKind &device) {
  Savings savings;
  Recomputing everything =
      *recomputingOf(trained, recompute::kEverything.str(), device);
  if (everything.memory < 1)
    savings.everything = everything;
  if (std::vector<std::string> lists = listsOfModules(stepOf(trained));
      !lists.empty() && savings.everything) {
    // A list whose weights no layer reads matches nothing, which is no error of
    // the user's.
    ScopedDiagnosticHandler ignore(trained.getContext(),
                                   [](Diagnostic &) { return success(); });
    std::optional<Recomputing> blocks = recomputingOf(trained, lists, device);
    if (blocks && blocks->memory < 1)
      savings.blocks = blocks;
  }

  Lowered copy{trained.clone()};
  copy.module.get()->setAttr(dist::kMicroBatchAttr,
                             DenseI64ArrayAttr::get(trained.getContext(), 1));
  copy.run([](OpPassManager &manager) {
    manager.addPass(createPrepareAccumulation());
  });
  func::FuncOp step = stepOf(*copy.module);
  int64_t batch = nn::batchOf(step).value_or(0);
  savings.canAccumulate = copy.error.empty() && batch > 1;
  if (!savings.canAccumulate)
    return savings;
  auto divisions = [](func::FuncOp function) {
    return llvm::count_if(function.front(), [](mlir::Operation &op) {
      return nn::isUpdate(&op) && op.getOperand(0).getDefiningOp<nn::DivOp>();
    });
  };
  savings.defersDivisor = divisions(step) > divisions(stepOf(trained));
  SampleFlow flow = *SampleFlow::compute(step, batch, /*layouts=*/nullptr);
  // The balancing loss is taken per micro-batch everywhere, so only batch norm
  // keeps the search from accumulating.
  savings.isExact =
      llvm::none_of(step.getOps<nn::VarianceOp>(), [&](mlir::Operation *op) {
        return flow.of(op) == Dependence::statistic;
      });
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
  // Shorter slices starve the matmuls, and each slice lengthens the program.
  constexpr int64_t kLeastTokens = 1024;
  plan::Plan given = options.merged();
  int64_t tokens = tokensOfSample(trained);
  // Slices save memory only where the backward pass recomputes.
  bool maySlice =
      tokens >= 4 * kLeastTokens && given.rowSlice == 0 &&
      (given.recompute.empty() || given.recompute.back() != recompute::kOff);
  for (int64_t slices : {8, 16})
    if (maySlice && list.back().rowSlice != kLeastTokens)
      list.emplace_back().rowSlice =
          std::max(llvm::divideCeilSigned(tokens, slices), kLeastTokens);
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
            bytes * double(group.devices) <=
                cost::hostCapacityOf(machine, group));
  });
}

} // namespace partita::planner
