//===- Model.h - reading a model --------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_FRONTEND_MODEL_H
#define PARTITA_TOOLS_FRONTEND_MODEL_H

#include "dialects/NN/Import/ImportOnnx.h"
#include "passes/Analysis/Calibration/MeasuredMachine.h"
#include "passes/Phases/Pipelines.h"
#include "tools/frontend/Diagnostics.h"

namespace partita::frontend {

struct ModelOptions {
  nn::ImportOptions import;
  PipelineOptions pipeline;
  /// Of an earlier run; `readModel` moves them into the machine.
  std::optional<cost::RunSpeeds> speeds = std::nullopt;
  /// False while the loss is the default, which an exported task replaces.
  bool hasLoss = false;
  /// True if a flag has chosen the precision, even if it is the default.
  bool hasPrecision = false;
  /// True if the file is trained as it is, whatever the importer objects.
  bool acceptsFile = false;
};

/// What is wrong with the grid, or missing for the rules, or "".
std::string checkPlanOptions(const PipelineOptions &pipeline);

/// A context with all dialects that prints its diagnostics to stderr.
struct Context : mlir::MLIRContext {
  explicit Context(bool showRemarks = false);

  DiagnosticPrinter diagnostics;
};

struct Model {
  /// Null after diagnostics.
  mlir::OwningOpRef<mlir::ModuleOp> module;
  /// The imported module if only its default loss was refused, for advice.
  mlir::OwningOpRef<mlir::ModuleOp> withoutLoss;
  nn::ImportReport report;
  /// As `describeWorkload` says; empty for IR.
  std::string workload;
};

inline bool isIrFile(llvm::StringRef path) { return path.ends_with(".mlir"); }

/// Imports an ONNX file or parses textual IR of any phase. Options without a
/// machine get that of the IR.
Model readModel(mlir::MLIRContext &context, llvm::StringRef path,
                ModelOptions &options);

/// The number of elements of all parameters, and of parameters.
std::pair<int64_t, int64_t> countParameters(mlir::ModuleOp module);

} // namespace partita::frontend

#endif // PARTITA_TOOLS_FRONTEND_MODEL_H
