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

static auto parametersOf(ModuleOp module) {
  return llvm::make_filter_range(
      module.getOps<nn::VariableOp>(), [](nn::VariableOp variable) {
        return variable.getRole() == nn::Role::parameter;
      });
}

/// Gives each replica consecutive devices, so that its ranks are at one site
/// whichever axes of the grid lie inside it.
static void placeReplicasTogether(ModuleOp module, GossipAttr gossip) {
  GridAttr grid = gridOf(module);
  auto ranks = llvm::to_vector(llvm::seq(fullGridOf(module).getNumRanks()));
  auto replicaOfRank = [&](int64_t rank) {
    return replicaOf(gossip, grid, rank % grid.getNumRanks());
  };
  llvm::stable_sort(ranks, [&](int64_t a, int64_t b) {
    return replicaOfRank(a) < replicaOfRank(b);
  });
  if (llvm::is_sorted(ranks))
    return;
  SmallVector<int64_t> devices(ranks.size());
  for (auto [device, rank] : llvm::enumerate(ranks))
    devices[rank] = int64_t(device);
  module->setAttr(kDevicesAttr, Builder(module).getDenseI64ArrayAttr(devices));
}

/// Deals the parameters, largest first, to the lightest phase, so that every
/// step sends about as much.
static void assignPhases(ModuleOp module, int64_t phases) {
  auto parameters = llvm::to_vector(parametersOf(module));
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

LogicalResult formReplicas(ModuleOp module, const PlanSettings &settings) {
  const GossipChoice &choice = *settings.gossip;
  const MixingMethod &method = *choice.method;
  GridAttr grid = gridOf(module);
  auto step = module.lookupSymbol<func::FuncOp>("step");
  auto group = module->getAttrOfType<IntegerAttr>(kZeroGroupAttr);
  Builder builder(module);
  auto refuse = [&]() -> InFlightDiagnostic {
    return emitRefusal(builder.getUnknownLoc()) << method.flag() << ": ";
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
  if (axes.empty() && !choice.isSolo && !group && grid.getNumRanks() > 1)
    return refuse() << "no axis of the grid " << describeAxes(grid)
                    << " shards the batch, so there is one replica; try "
                       "--ranks N, or --grid RxC";
  if (axes.empty() && !choice.isSolo)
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

  for (nn::VariableOp parameter : parametersOf(module)) {
    Type type = parameter.getTensorType().getElementType();
    if (StringRef why = method.whyCannotMix(type); !why.empty())
      return refuse() << "'" << parameter.getSymName() << "' has the type "
                      << type << ", and " << why;
  }

  auto replicas = [&] {
    return method.makeAttr(
        settings, builder.getArrayAttr(axes),
        builder.getDenseI64ArrayAttr(replicasOfNodes(module, axes)));
  };
  if (method.spansSites && !module->hasAttr(kDevicesAttr))
    placeReplicasTogether(module, replicas());
  module->setAttr(GossipAttr::kKey, replicas());
  weakenSemantics(module, Semantics::changed);
  if (method.mixesInStep && settings.period() > 1)
    assignPhases(module, settings.period());
  return success();
}

std::vector<Fragment> fragmentsOf(ModuleOp module) {
  auto gossip = GossipAttr::of(module);
  std::vector<std::pair<StringRef, int64_t>> sizes;
  for (nn::VariableOp parameter : parametersOf(module))
    sizes.emplace_back(parameter.getSymName(),
                       parameter.getTensorType().getNumElements());
  return cutFragments(
      std::move(sizes),
      countFragments(gossip.getEvery(), gossip.getOuter().getDelay()));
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
