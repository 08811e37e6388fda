//===- Replicas.cpp - The replicas of decentralized training --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Replicas.h"
#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Plan/Splits.h"

using namespace mlir;

namespace partita::plan {

static bool shardsBatch(func::FuncOp step, StringAttr axis) {
  return llvm::any_of(llvm::seq(step.getNumArguments()), [&](unsigned i) {
    auto dim = step.getArgAttrOfType<IntegerAttr>(i, "nn.batch_dim");
    auto layout = step.getArgAttrOfType<dist::LayoutAttr>(i, dist::kLayoutAttr);
    return dim && layout &&
           llvm::is_contained(layout.getAxesOf(dim.getInt()), axis);
  });
}

/// How many consecutive replicas begin on each node of the module's machine.
static SmallVector<int64_t> replicasOfNodes(ModuleOp module,
                                            ArrayRef<Attribute> axes) {
  dist::GridAttr grid = dist::gridOf(module);
  auto machine = module->getAttrOfType<dist::MachineAttr>(dist::kMachineAttr);
  auto devices = module->getAttrOfType<DenseI64ArrayAttr>(dist::kDevicesAttr);
  auto nodeOf = [&](int64_t rank) {
    int64_t device = devices && rank < devices.size() ? devices[rank] : rank;
    int64_t before = 0;
    for (dist::DeviceGroupAttr group :
         machine ? machine.getGroups() : std::nullopt) {
      if (device < group.getNodes() * group.getDevices())
        return before + device / group.getDevices();
      device -= group.getNodes() * group.getDevices();
      before += group.getNodes();
    }
    return before + device;
  };
  SmallVector<int64_t> nodes;
  int64_t last = -1;
  for (int64_t rank : llvm::seq(grid.getNumRanks())) {
    bool isFirst =
        llvm::all_of(llvm::seq<int>(grid.getAxes().size()), [&](int i) {
          return llvm::is_contained(axes, grid.getAxes()[i]) ||
                 grid.getCoordinate(rank, i) == 0;
        });
    if (!isFirst)
      continue;
    if (int64_t node = nodeOf(rank); std::exchange(last, node) != node)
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
    parameter->setAttr(dist::kMixPhaseAttr, Builder(module).getI64IntegerAttr(
                                                lightest - loads.begin()));
  }
}

LogicalResult formReplicas(ModuleOp module, GossipChoice choice,
                           int64_t mixEvery) {
  dist::GridAttr grid = dist::gridOf(module);
  auto step = module.lookupSymbol<func::FuncOp>("step");
  auto group = module->getAttrOfType<IntegerAttr>(dist::kZeroGroupAttr);
  Builder builder(module);
  auto refuse = [&]() -> InFlightDiagnostic {
    return dist::emitRefusal(builder.getUnknownLoc()) << "--sync gossip: ";
  };
  ArrayRef<StringAttr> outer = grid.getAxes();
  if (group)
    outer = outer.take_front(dist::firstAxisOfGroup(grid, group.getInt()));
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
    if (auto layout =
            variable->getAttrOfType<dist::LayoutAttr>(dist::kLayoutAttr))
      for (ArrayAttr dim : layout.getDims())
        for (Attribute axis : dim)
          if (llvm::is_contained(axes, axis))
            return refuse() << "'" << variable.getSymName()
                            << "' is sharded over axis " << axis
                            << ", along which the replicas lie; split layers "
                               "over other axes than the batch";

  SmallVector<int64_t> nodes = replicasOfNodes(module, axes);
  bool hasLevels = nodes.size() > 1 && *llvm::max_element(nodes) > 1;
  module->setAttr(dist::GossipAttr::kKey,
                  dist::GossipAttr::get(
                      module.getContext(),
                      choice.topology.value_or(hasLevels ? dist::Topology::aer
                                                         : dist::Topology::exp),
                      builder.getArrayAttr(axes),
                      builder.getDenseI64ArrayAttr(nodes), mixEvery));
  module->setAttr("partita.semantics",
                  builder.getStringAttr("changes the algorithm"));
  if (mixEvery > 1)
    assignPhases(module, mixEvery);
  return success();
}

} // namespace partita::plan
