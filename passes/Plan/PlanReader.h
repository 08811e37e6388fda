//===- PlanReader.h - Reading plan files -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The plan file: JSON, keyed by ONNX node name. docs/reference/file-formats.md
// has the keys, the spellings and the limits.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_PLANREADER_H
#define PARTITA_PASSES_PLAN_PLANREADER_H

#include "passes/Plan/SplitText.h"
#include "passes/Plan/SyncText.h"
#include "llvm/ADT/STLFunctionalExtras.h"

namespace partita::plan {

/// A position in a plan file; lines and columns count from 1.
struct PlanPosition {
  unsigned line = 0;
  unsigned column = 0;
};

struct PlanLayer {
  std::string name;
  SplitItems items;
  /// Where the name stands.
  PlanPosition position;
};

struct PlanParameter {
  std::string name;
  std::optional<SyncChoice> sync;
  std::vector<std::string> axes;
  PlanPosition position;
};

/// What a plan file says.
struct PlanText {
  /// Without axes where the file names none.
  GridText grid;
  PlanPosition gridPosition;
  /// Why the grid may not be the one that was meant, or "".
  std::string gridWarning;
  /// Ranks beside the grid that own parameters.
  int64_t servers = 0;
  PlanPosition serversPosition;
  /// From which a bucket of gradients is closed; 0 where the file names none.
  int64_t bucketBytes = 0;
  /// See dist::kMicroBatchAttr; empty where the file names none.
  std::vector<int64_t> microBatch;
  /// The ZeRO stage of the parameters that name no method, frozen ones too.
  int zero = 0;
  /// See dist::kZeroGroupAttr, kStateSharesAttr, kRecomputeAttr and
  /// kDevicesAttr; 0 or empty where the file names none.
  int64_t zeroGroup = 0;
  std::vector<int64_t> stateShares;
  std::vector<std::string> recompute;
  std::vector<int64_t> devices;
  /// Of decentralized training; see dist::GossipAttr.
  std::optional<GossipChoice> gossip;
  int64_t mixEvery = 0;
  /// The form of the graph that the plan is for; see Simplify/Rewrites.h.
  std::string rewrites;
  /// In the order of the file, as the parameters.
  std::vector<PlanLayer> layers;
  std::vector<PlanParameter> parameters;
};

/// Takes a finding: where it is (line 0: the file as a whole) and what.
using PlanReport = llvm::function_ref<void(PlanPosition, const std::string &)>;

/// Reads the plan file at `path`; nothing after all findings were reported.
std::optional<PlanText> readPlanFile(llvm::StringRef path, PlanReport report);

/// Reads the bytes of a plan file.
std::optional<PlanText> parsePlan(llvm::StringRef bytes, PlanReport report);

/// Emits the grid warning of the plan from `path`, if it has one.
void warnOfGrid(mlir::MLIRContext *context, llvm::StringRef path,
                const PlanText &plan);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_PLANREADER_H
