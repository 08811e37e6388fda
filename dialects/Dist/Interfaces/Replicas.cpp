//===- Replicas.cpp - The replicas of decentralized training --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Replicas.h"
#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

using namespace mlir;

namespace partita::dist {

static bool shardsBatch(func::FuncOp step, StringAttr axis) {
  return llvm::any_of(step.getArguments(), [&](BlockArgument input) {
    return llvm::is_contained(batchAxesOf(input), axis);
  });
}

/// How many consecutive replicas begin on each node of the module's machine.
/// Whole pipelines are on one node if each of their stages is.
static SmallVector<int64_t> replicasOfNodes(ModuleOp module,
                                            ArrayRef<Attribute> axes) {
  GridAttr grid = gridOf(module);
  std::optional<cost::Machine> machine = cost::figuresOf(module);
  std::vector<int64_t> devices = cost::devicesOfRanks(
      fullGridOf(module).getNumRanks(), cost::devicesOf(module));
  auto nodesOf = [&](int64_t rank) {
    SmallVector<int64_t> found;
    for (; rank < int64_t(devices.size()); rank += grid.getNumRanks())
      found.push_back(machine ? cost::placeOf(*machine, devices[rank]).node
                              : devices[rank]);
    return found;
  };
  SmallVector<int64_t> nodes, last;
  for (int64_t rank : llvm::seq(grid.getNumRanks())) {
    bool isFirst =
        llvm::all_of(llvm::seq<int>(grid.getAxes().size()), [&](int i) {
          return llvm::is_contained(axes, grid.getAxes()[i]) ||
                 grid.getCoordinate(rank, i) == 0;
        });
    if (!isFirst)
      continue;
    if (auto own = nodesOf(rank); std::exchange(last, own) != own)
      nodes.push_back(0);
    ++nodes.back();
  }
  return nodes;
}

/// Deals the parameters, largest first, to the lightest phase, so that every
/// step sends about as much.
static void assignPhases(ModuleOp module, int64_t phases) {
  SmallVector<nn::VariableOp> parameters;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (variable.getRole() == nn::Role::parameter)
      parameters.push_back(variable);
  auto sizeOf = [](nn::VariableOp variable) {
    return variable.getTensorType().getNumElements();
  };
  llvm::stable_sort(parameters,
                    [&](auto a, auto b) { return sizeOf(a) > sizeOf(b); });
  SmallVector<int64_t> loads(phases, 0);
  for (nn::VariableOp parameter : parameters) {
    int64_t *lightest = llvm::min_element(loads);
    *lightest += sizeOf(parameter);
    parameter->setAttr(kMixPhaseAttr, Builder(module).getI64IntegerAttr(
                                          lightest - loads.begin()));
  }
}

LogicalResult formReplicas(ModuleOp module, std::optional<Topology> topology,
                           int64_t mixEvery) {
  GridAttr grid = gridOf(module);
  auto step = module.lookupSymbol<func::FuncOp>("step");
  auto group = module->getAttrOfType<IntegerAttr>(kZeroGroupAttr);
  Builder builder(module);
  auto refuse = [&]() -> InFlightDiagnostic {
    return emitRefusal(builder.getUnknownLoc()) << "--sync gossip: ";
  };
  ArrayRef<StringAttr> outer = grid.getAxes();
  if (group)
    outer = outer.take_front(firstAxisOfGroup(grid, group.getInt()));
  SmallVector<Attribute> axes;
  for (StringAttr axis : outer) {
    if (grid.getAxisSize(axis) == 1 || !step)
      continue;
    if (shardsBatch(step, axis))
      axes.push_back(axis);
    else if (group)
      return refuse() << "axis " << axis << " lies between the groups of "
                      << "--zero-group, but does not shard the batch; put the "
                         "axes of the batch first in --grid";
  }
  if (axes.empty() && !group && grid.getNumRanks() > 1)
    return refuse() << "no axis of the grid " << describeAxes(grid)
                    << " shards the batch, so there is one replica; try "
                       "--ranks N, or --grid RxC";
  if (axes.empty())
    return success();
  for (auto variable : module.getOps<nn::VariableOp>())
    if (auto layout = variable->getAttrOfType<LayoutAttr>(kLayoutAttr))
      for (ArrayAttr dim : layout.getDims())
        for (Attribute axis : dim)
          if (llvm::is_contained(axes, axis))
            return refuse() << "'" << variable.getSymName()
                            << "' is sharded over axis " << axis
                            << ", along which the replicas lie; split layers "
                               "over other axes than the batch";

  SmallVector<int64_t> nodes = replicasOfNodes(module, axes);
  bool hasLevels = nodes.size() > 1 && *llvm::max_element(nodes) > 1;
  module->setAttr(GossipAttr::kKey,
                  GossipAttr::get(module.getContext(),
                                  topology.value_or(hasLevels ? Topology::aer
                                                              : Topology::exp),
                                  builder.getArrayAttr(axes),
                                  builder.getDenseI64ArrayAttr(nodes),
                                  mixEvery));
  weakenSemantics(module, Semantics::changed);
  if (mixEvery > 1)
    assignPhases(module, mixEvery);
  return success();
}

/// The fraction of a dimension of `size` that `rank`'s replica holds.
static double fractionOfCut(GossipAttr gossip, GridAttr grid, const DimCut &cut,
                            int64_t size, int64_t rank) {
  int64_t held = 0;
  for (auto [part, range] :
       llvm::enumerate(rangesOf(toGrid(grid), cut, size))) {
    auto rest = int64_t(part);
    bool isOwn = true;
    for (int axis : llvm::reverse(cut.axes)) {
      isOwn &= !gossip.hasAxis(grid.getAxes()[axis]) ||
               rest % grid.getSizes()[axis] == grid.getCoordinate(rank, axis);
      rest /= grid.getSizes()[axis];
    }
    held += isOwn ? range.size() : 0;
  }
  return size > 0 ? double(held) / double(size) : 0;
}

double fractionOfReplica(GossipAttr gossip, GridAttr grid, LayoutAttr layout,
                         RankedTensorType type, int64_t dim, int64_t rank) {
  return fractionOfCut(gossip, grid, toLayout(grid, layout).dims[dim],
                       type.getDimSize(dim), rank);
}

double fractionOfReplica(GossipAttr gossip, GridAttr grid, MicroStepsAttr steps,
                         int64_t rank) {
  DimCut cut{grid.findAxes(steps.getAxes())};
  int64_t samples = 0;
  for (auto [size, trips, last] :
       llvm::zip(steps.getSizes().asArrayRef(), steps.getTrips().asArrayRef(),
                 steps.getLast().asArrayRef())) {
    cut.ranges.push_back({samples, samples + size * trips + last});
    samples = cut.ranges.back().end;
  }
  return fractionOfCut(gossip, grid, cut, samples, rank);
}

} // namespace partita::dist
