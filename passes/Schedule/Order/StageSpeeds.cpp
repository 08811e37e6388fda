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
#include "dialects/NN/IR/Pass.h"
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

/// partita-schedule-program reports an operation that should have a cost.
static double kernelSeconds(Operation *op, const cost::DeviceKind &device) {
  return cost::hasCost(op->getName().getStringRef())
             ? cost::opSeconds(op, device)
             : 0;
}

double StageSpeeds::secondsOf(Operation *op, spmd::ClassOp rankClass) {
  if (spmd::isCollective(op))
    return collectiveSeconds(op, pipeRanks[rankClass.getRanks().front()]);
  auto [factor, isNew] = profileFactors.try_emplace(rankClass);
  if (isNew)
    factor->second = profileFactorOf(rankClass);
  return factor->second * kernelSeconds(op, groupOf(rankClass).kind);
}

double StageSpeeds::collectiveSeconds(Operation *op, int64_t pipeRank) const {
  auto bytesOf = [](Value value) {
    return double(nn::byteSize(nn::tensorType(value)));
  };
  double before = bytesOf(op->getOperand(0)), after = bytesOf(op->getResult(0));
  cost::CallShape call;
  call.bytes = isa<spmd::HaloExchangeOp>(op) ? std::abs(after - before)
                                             : std::max(before, after);
  auto reshard = dyn_cast<spmd::ReshardOp>(op);
  if (reshard)
    call.kind = cost::callKindOf(
        reshard.getCollective().value_or(spmd::Collective::exchange));
  ArrayAttr over =
      reshard ? reshard.getAxes() : cast<spmd::AllReduceOp>(op).getAxes();
  dist::GridAttr grid = dist::fullGridOf(module).getSubGrid(pipeRank);
  SmallVector<int64_t> axes;
  for (auto [index, axis] : llvm::enumerate(grid.getAxes()))
    if (llvm::is_contained(over, axis))
      axes.push_back(int64_t(index));
  call.place =
      cost::placementOf(grid.getSizes(), axes,
                        llvm::count(nodes[pipeRank], nodes[pipeRank].front()));
  return cost::callSeconds(call, machine);
}

double StageSpeeds::profileFactorOf(spmd::ClassOp rankClass) const {
  const cost::DeviceGroup &group = groupOf(rankClass);
  auto ofSample = module->getAttrOfType<FloatAttr>(kSampleFlopsAttr);
  if (group.profile.points.empty() || !ofSample ||
      ofSample.getValueAsDouble() <= 0)
    return 1;
  // A profile is of the whole model, so all stages are priced on this device.
  double flops = 0, seconds = 0;
  for (auto each : ModuleOp(module).getOps<spmd::ClassOp>()) {
    func::FuncOp function = each.getFunction(spmd::Phase::accumulate);
    if (!function)
      function = each.getFunction(spmd::Phase::step);
    if (!function)
      continue;
    auto ranks = double(each.getRanks().size());
    flops += ranks * cost::sampleFlopsOf(function) *
             double(std::max<int64_t>(nn::batchOf(function).value_or(1), 1));
    for (Operation &op : function.getOps())
      if (!nn::isUpdate(&op) && !spmd::isCollective(&op))
        seconds += ranks * kernelSeconds(&op, group.kind);
  }
  // The ranks of its pipeline rank divide the micro-batch among them.
  auto width = double(nodes[pipeRanks[rankClass.getRanks().front()]].size());
  double samples = flops / ofSample.getValueAsDouble() / width;
  return flops > 0 && seconds > 0
             ? width * cost::measuredSeconds(group.profile, samples) / seconds
             : 1;
}

cost::AlphaBeta StageSpeeds::linkBetween(int64_t sender,
                                         int64_t receiver) const {
  int64_t node = nodes[sender].front();
  auto isElsewhere = [&](int64_t other) { return other != node; };
  bool leavesNode = llvm::any_of(nodes[sender], isElsewhere) ||
                    llvm::any_of(nodes[receiver], isElsewhere);
  auto groupOf = [&](int64_t pipeRank) {
    return places[llvm::find(pipeRanks, pipeRank) - pipeRanks.begin()].group;
  };
  std::optional<cost::Bottleneck> network;
  if (leavesNode)
    network =
        cost::Bottleneck::between(machine, groupOf(sender), groupOf(receiver));
  return cost::linkOfMessages(machine, network,
                              llvm::count(nodes[sender], node));
}

} // namespace partita::pipeline
