//===- KernelPrices.cpp - launches with their prices ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/KernelPrices.h"

#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/SPMD/IR/OwnShards.h"
#include "passes/Analysis/Calibration/Calibration.h"
#include "passes/Analysis/Cost/GpuCost.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "runtime/io/Json.h"
#include <nlohmann/json.hpp>

using namespace mlir;

namespace partita::sweep {

/// A launch on parts touches only a rank's shard of a whole bucket.
static cost::LaunchShape touchedShapeOf(spmd::LaunchOp launch) {
  cost::LaunchShape shape = cost::launchShapeOf(launch);
  if (!launch.getPartsAttr())
    return shape;
  const int64_t own = *llvm::max_element(launch.getPartsAttr().asArrayRef());
  for (auto [buffer, tensor] :
       llvm::zip(launch->getOperands(),
                 llvm::concat<cost::TensorShape>(shape.inputs, shape.outputs)))
    if (!tensor.dims.empty() && !spmd::shardOf(buffer) &&
        buffer != launch.getDenseShard())
      tensor.dims = {own};
  return cost::launchShape(shape.kernel, shape.inputs, shape.outputs,
                           shape.params);
}

/// Returns the shapes and their counts, by their descriptions.
static auto countLaunches(ModuleOp module) {
  std::map<std::string, std::pair<cost::LaunchShape, int64_t>> counts;
  for (auto classOp : module.getOps<spmd::ClassOp>()) {
    if (!llvm::is_contained(classOp.getRanks(), 0))
      continue;
    for (const spmd::FragmentRun &run :
         cost::firstRunsOf(classOp.getFunction(spmd::Phase::step), 1))
      for (Operation *action : run.actions)
        if (auto launch = dyn_cast<spmd::LaunchOp>(action);
            launch && !spmd::isDoneByCollective(launch)) {
          cost::LaunchShape shape = touchedShapeOf(launch);
          auto &entry = counts[cost::describeLaunch(shape)];
          entry = {shape, entry.second + run.times};
        }
  }
  return counts;
}

void printKernelPrices(llvm::raw_ostream &os, ModuleOp module,
                       const cost::Machine &machine) {
  cost::DevicesInUse used(module, machine);
  const int64_t first = used.ofRanks.empty() ? 0 : used.ofRanks.front();
  const cost::DeviceKind &device =
      used.machine.groups[cost::placeOf(used.machine, first).group].kind;
  for (const auto &[description, entry] : countLaunches(module)) {
    const auto &[shape, count] = entry;
    Json line = {{"launch", jsonOrNull(description)},
                 {"count", count},
                 {"bytes", shape.bytes},
                 {"seconds", cost::launchSeconds(shape, device)}};
    const cost::StagedCopies copies = cost::stagedCopiesOf(shape);
    if (const cost::GpuEfficiency *gpu = cost::efficiencyOf(device);
        gpu && copies.launches > 0) {
      line["staged_bytes"] = copies.bytes;
      line["staged_seconds"] = cost::GpuCost(device, *gpu).seconds(copies);
    }
    os << dumpJson(line) << '\n';
  }
}

} // namespace partita::sweep
