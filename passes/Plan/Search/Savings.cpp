//===- Savings.cpp - Ways to save memory, read from the IR ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Savings.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/NNOps.h"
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
  made.memory = double(found->activationBytes().peak) / peakBytesOf(step);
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

/// Rather too much than too little, for a rank of a planned module, or for one
/// that does everything.
static double generousBytesOf(ModuleOp module) {
  func::FuncOp step = stepOf(module);
  double variables = 0, whole = 1, own = 1;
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
      }
  }
  return variables + 2 * peakBytesOf(step) * own / whole;
}

static double leastMemoryOf(const cost::Machine &machine) {
  double least = HUGE_VAL;
  for (const cost::DeviceGroup &group : machine.groups)
    least = std::min(least, group.kind.memory);
  return least;
}

bool oneRankNeedsSearch(ModuleOp trained, const SearchOptions &options) {
  bool isDecided = trained->hasAttr(dist::kMicroBatchAttr) &&
                   !options.recompute.empty() &&
                   !llvm::is_contained(options.recompute, recompute::kAuto);
  return options.machine && !isDecided && leavesPlanOpen(options) &&
         ranksAskedFor(options) == 1 && stepOf(trained) &&
         generousBytesOf(trained) > leastMemoryOf(*options.machine);
}

std::string fitWithoutSearch(ModuleOp trained, SearchOptions &options,
                             const Lowering &lowering) {
  int64_t ranks = ranksAskedFor(options);
  if (options.ranks == 0 && options.grid.empty())
    ranks = 1;
  bool mayShard = options.machine && !options.zero && ranks > 1;
  bool mayRecompute = options.recompute == std::vector{recompute::kAuto.str()};
  if ((!mayShard && !mayRecompute) || options.decisions ||
      !options.planFile.empty() || options.extraRanks() > 0 ||
      !stepOf(trained) || ranks > plan::kMaxRanks)
    return "";
  cost::Machine machine = options.machine.value_or(cost::nominalMachine(
      ranks, options.forGpus ? cost::DeviceType::cuda : cost::DeviceType::cpu));
  double least = leastMemoryOf(machine);
  if (generousBytesOf(trained) <= least)
    return "";

  for (bool recomputes : {false, true})
    for (int stage = 0; stage <= (mayShard ? 3 : 0); ++stage) {
      if (recomputes && !mayRecompute)
        break;
      dist::PlanSettings savings;
      if (stage > 0)
        savings.zero = stage;
      if (recomputes)
        savings.recompute = {recompute::kEverything.str()};
      auto given = static_cast<const plan::PlanOptions &>(options);
      given.overrideWith(savings);
      Lowered trial{trained.clone()};
      trial.run([&](OpPassManager &manager) {
        addPlanPassesFor(*trial.module, manager, given);
      });
      if (trial.error.empty() && generousBytesOf(*trial.module) > least) {
        trial.run(lowering.partition);
        trial.run(lowering.schedule);
      }
      // The pipeline will report it.
      if (!trial.error.empty())
        return "";
      // A nominal machine is no reason to fail.
      if (cost::overflowsOf(*trial.module, machine).empty() ||
          (recomputes && !options.machine)) {
        options.overrideWith(savings);
        return savings.describeSavings();
      }
      // No stage makes activations smaller.
      double transient = 0, most = 0;
      for (auto classOp : trial.module->getOps<spmd::ClassOp>())
        transient = std::max(transient,
                             double(classOp.getArenaBytes().value_or(0) -
                                    classOp.getPersistentBytes().value_or(0)));
      for (const cost::DeviceGroup &group : machine.groups)
        most = std::max(most, group.kind.memory);
      if (transient > most)
        break;
    }
  return "";
}

} // namespace partita::planner
