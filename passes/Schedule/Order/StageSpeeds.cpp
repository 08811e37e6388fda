//===- StageSpeeds.cpp - Devices and links of pipeline ranks --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/StageSpeeds.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Analysis/Cost/CallCost.h"
#include "passes/Analysis/Cost/OpCost.h"

using namespace mlir;

namespace partita::pipeline {

StageSpeeds::StageSpeeds(ModuleOp module) : module(module) {
  dist::GridAttr grid = dist::fullGridOf(module);
  int64_t ranks = grid.getNumRanks();
  if (std::optional<cost::Machine> given = cost::figuresOf(module)) {
    machine = std::move(*given);
  } else {
    machine = cost::nominalMachine(/*ranks=*/1, cost::DeviceType::cpu);
    machine.groups.front().nodes = ranks;
  }
  std::vector<int64_t> devices =
      cost::devicesOfRanks(ranks, cost::devicesOf(module));
  nodes.resize(grid.getSizes().front());
  for (int64_t rank = 0; rank < ranks; ++rank) {
    places.push_back(cost::placeOf(machine, devices[rank]));
    pipeRanks.push_back(grid.getCoordinate(rank, 0));
    nodes[pipeRanks.back()].push_back(places.back().node);
  }
}

const cost::DeviceGroup &StageSpeeds::groupOf(spmd::ClassOp rankClass) const {
  return machine.groups[places[rankClass.getRanks().front()].group];
}

double StageSpeeds::secondsOf(Operation *op, spmd::ClassOp rankClass) const {
  if (spmd::isCollective(op)) {
    int64_t pipeRank = pipeRanks[rankClass.getRanks().front()];
    auto bytes = double(nn::byteSize(nn::tensorType(op->getResult(0))));
    // An all-reduce is a reduce-scatter and an all-gather.
    return linkBetween(pipeRank, pipeRank).message(bytes) *
           (isa<spmd::AllReduceOp>(op) ? 2 : 1);
  }
  // partita-schedule-program reports an operation that should have a cost.
  return cost::hasCost(op->getName().getStringRef())
             ? cost::opSeconds(op, groupOf(rankClass).kind)
             : 0;
}

double StageSpeeds::profileFactor(func::FuncOp function,
                                  spmd::ClassOp rankClass,
                                  double estimated) const {
  const cost::StepProfile &profile = groupOf(rankClass).profile;
  auto ofSample = module->getAttrOfType<FloatAttr>(kSampleFlopsAttr);
  if (profile.points.empty() || !ofSample || ofSample.getValueAsDouble() <= 0 ||
      estimated <= 0)
    return 1;
  double flops =
      cost::sampleFlopsOf(function) *
      double(std::max<int64_t>(nn::batchOf(function).value_or(1), 1));
  // A stage counts as a share of the largest micro-batch that was measured.
  const cost::StepProfile::Point &largest = profile.points.back();
  double share =
      flops / (ofSample.getValueAsDouble() * double(largest.samples));
  return flops > 0 ? share * largest.seconds / estimated : 1;
}

cost::AlphaBeta StageSpeeds::linkBetween(int64_t sender,
                                         int64_t receiver) const {
  int64_t node = nodes[sender].front();
  auto isElsewhere = [&](int64_t other) { return other != node; };
  bool leavesNode = llvm::any_of(nodes[sender], isElsewhere) ||
                    llvm::any_of(nodes[receiver], isElsewhere);
  return cost::linkOfMessages(machine, leavesNode,
                              llvm::count(nodes[sender], node));
}

} // namespace partita::pipeline
