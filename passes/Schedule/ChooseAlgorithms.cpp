//===- ChooseAlgorithms.cpp - The fastest all-reduce ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/ChooseAlgorithms.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Analysis/Simulator/RankPlaces.h"

using namespace mlir;
using namespace partita;
using dist::Algorithm;

/// What a named algorithm must gain beyond the spread of its measurement.
static constexpr double kLeastGain = 0.05;

static Algorithm fastestMeasured(cost::CallShape call,
                                 const cost::Machine &machine) {
  auto measured = [&](Algorithm algorithm) -> std::optional<cost::Estimate> {
    call.algorithm = stringifyAlgorithm(algorithm).str();
    cost::Estimate estimate = cost::estimateCall(call, machine);
    if (estimate.basis != cost::Basis::measured &&
        estimate.basis != cost::Basis::interpolated)
      return std::nullopt;
    return estimate;
  };
  Algorithm best = Algorithm::automatic;
  std::optional<cost::Estimate> usual = measured(best);
  if (!usual)
    return best;
  double least = usual->seconds * (1 - kLeastGain);
  for (Algorithm algorithm : {Algorithm::direct, Algorithm::ring,
                              Algorithm::tree, Algorithm::hierarchical})
    if (std::optional<cost::Estimate> other = measured(algorithm))
      if (double seconds = other->seconds * (1 + other->relativeError);
          seconds < least) {
        least = seconds;
        best = algorithm;
      }
  return best;
}

LogicalResult partita::chooseAlgorithms(ModuleOp module) {
  auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  if (!grid || !module->hasAttr(dist::kCalibrationsAttr))
    return success();
  std::optional<cost::Machine> all;
  if (llvm::Error error = cost::machineOf(module).moveInto(all))
    return module.emitError()
           << "cannot read a calibration: " << toString(std::move(error));
  if (!all)
    return success();
  cost::DevicesInUse devices(module, *all);
  std::vector<SmallVector<int64_t>> pipeRanks;
  for (int64_t rank = 0; rank < grid.getNumRanks(); ++rank) {
    pipeRanks.resize(size_t(dist::pipeRankOf(module, rank)) + 1);
    pipeRanks.back().push_back(rank);
  }
  cost::RankPlaces places(devices, pipeRanks);
  DenseMap<ArrayAttr, std::vector<cost::RankPlaces::Communicator>> byAxes;
  // The choice follows from axes, size and pipeline rank alone, so all ranks of
  // a group agree.
  module.walk([&](spmd::CommunicateOp op) {
    if (op.getKind() != spmd::Collective::all_reduce || op.getAlgorithm() ||
        op.getServers())
      return;
    auto [known, isNew] = byAxes.try_emplace(op.getAxes());
    if (isNew)
      known->second = places.connect(cost::groupsOver(grid, op.getAxes()));
    int64_t pipeRank =
        spmd::classOf(op->getParentOfType<func::FuncOp>()).getPipeRank();
    cost::CallShape call;
    call.bytes = double(spmd::bufferBytes(op.getBuffer()));
    for (const cost::RankPlaces::Communicator &each : known->second)
      if (llvm::is_contained(each.classes, size_t(pipeRank)))
        call.place = each.place;
    if (Algorithm best = fastestMeasured(call, devices.machine);
        best != Algorithm::automatic)
      op.setAlgorithmAttr(spmd::AlgorithmAttr::get(op.getContext(), best));
  });
  return success();
}
