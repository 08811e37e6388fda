//===- StageSpeeds.h - Devices and links of pipeline ranks ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_STAGESPEEDS_H
#define PARTITA_PASSES_SCHEDULE_ORDER_STAGESPEEDS_H

#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita::pipeline {

/// Prices the operations of a partitioned module as the simulator will price
/// their launches and collectives. Without a machine, each rank is a CPU core
/// with Gigabit Ethernet. The times decide orders only.
class StageSpeeds {
public:
  explicit StageSpeeds(mlir::ModuleOp module);

  /// Returns how long an operation of a class holds up its compute stream.
  double secondsOf(mlir::Operation *op, spmd::ClassOp rankClass);

  /// Returns the link that a rank of one pipeline rank has to another, while
  /// the other ranks of its pipeline rank send too.
  cost::AlphaBeta linkBetween(int64_t sender, int64_t receiver) const;

private:
  const cost::DeviceGroup &groupOf(spmd::ClassOp rankClass) const;
  double collectiveSeconds(mlir::Operation *op, int64_t pipeRank) const;
  /// Returns the measured time of the whole model over the modelled one, if the
  /// devices of a class have a profile, and otherwise 1.
  double profileFactorOf(spmd::ClassOp rankClass) const;

  mlir::ModuleOp module;
  llvm::DenseMap<mlir::Operation *, double> profileFactors;
  cost::Machine machine;
  std::vector<cost::DevicePlace> places;
  std::vector<int64_t> pipeRanks;
  /// The node of each rank, by pipeline rank.
  std::vector<llvm::SmallVector<int64_t>> nodes;
};

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_STAGESPEEDS_H
