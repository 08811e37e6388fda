//===- Frontend.h - Options and import shared by subcommands ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Options about the model and its training, and reading the model.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_FRONTEND_H
#define PARTITA_TOOLS_PARTITA_FRONTEND_H

#include "Arguments.h"
#include "dialects/NN/Import/ImportOnnx.h"
#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/OwningOpRef.h"
#include "passes/Analysis/Cost/Machine.h"
#include "passes/Pipelines/Pipelines.h"
#include "llvm/Support/raw_ostream.h"

namespace partita::driver {

/// What the user chose about model and training.
struct ModelOptions {
  nn::ImportOptions import;
  PipelineOptions pipeline;
  std::string batchNorm = "file";
  std::string dropout = "file";
  int64_t batch = 0;
  /// The cluster, where a machine file was given, or else the one that the
  /// module carries (readModel).
  std::optional<cost::Machine> machine;
  /// The clusters of all machine files, for subcommands that compare them.
  std::vector<cost::Machine> machines;
  bool comparesMachines = false;
  bool hasNetwork = false;
  /// auto, on or off: whether a plan is searched.
  std::string search = "auto";
  /// Repeated blocks are one decision.
  bool ties = true;
  /// The program is for GPUs.
  bool forGpus = false;
};

/// Adds the options about the model and its training.
void addModelOptions(Arguments &arguments, ModelOptions &options);

/// Checks and combines what single options cannot see; "" or an error. Several
/// machines are an error unless they are compared.
std::string finishModelOptions(ModelOptions &options);

/// A model and the phase it has been through.
struct Model {
  mlir::OwningOpRef<mlir::ModuleOp> module;
  Phase phase = Phase::import;
  nn::ImportReport report;
};

/// Reads `path`: an ONNX file, which is imported, or textual IR of any phase
/// (a name that ends in .mlir), whose machine the options take over where they
/// have none. Null module after diagnostics.
Model readModel(mlir::MLIRContext &context, llvm::StringRef path,
                ModelOptions &options);

/// Reads a program and takes it up to its schedule: what `readModel` reads, or
/// the folder of an emitted program, which holds its schedule. Null module
/// after diagnostics.
Model readScheduled(mlir::MLIRContext &context, llvm::StringRef path,
                    const ModelOptions &options);

/// Notes the batch size of an imported model on the module, as partita.batch.
void noteBatch(mlir::ModuleOp module);

/// A context with all dialects.
std::unique_ptr<mlir::MLIRContext> makeContext();

/// Number of elements of all parameters, and how many there are.
std::pair<int64_t, int64_t> countParameters(mlir::ModuleOp module);

/// The ranks of a planned program, servers included.
int64_t ranksOf(mlir::ModuleOp module);

/// Whether a machine has a device for each of so many ranks; else an error.
bool hasPlaceFor(const cost::Machine &machine, int64_t ranks,
                 llvm::raw_ostream &errors);

/// Takes a module through one phase, with the speeds of its machine
/// (`dist.machine`, set from the machine file where there is one). Prints an
/// error to `errors` where a pass fails, the plan has more ranks than the
/// machine devices, or an arena is larger than their memory; what the passes
/// found goes to the context's handler.
llvm::LogicalResult runPhase(const ModelOptions &options, mlir::ModuleOp module,
                             Phase phase,
                             llvm::raw_ostream &errors = llvm::errs());

/// Takes a model that was read through all phases up to its schedule.
llvm::LogicalResult scheduleModel(const ModelOptions &options,
                                  const Model &model);

/// Does all that partita compile does with `model`, but writes and builds
/// nothing.
llvm::LogicalResult rehearseCompile(const ModelOptions &options,
                                    const Model &model, llvm::StringRef path);

/// Writes a file, complete or not at all; prints an error where it cannot.
bool writeFile(const std::string &path,
               llvm::function_ref<void(llvm::raw_ostream &)> write);

/// Says on stderr which times that the machines name may no longer be right:
/// those that are old, and those of another device than this host has.
void warnOfCalibrations(llvm::ArrayRef<cost::Machine> machines);

/// The parts of "sm_80,sm_90".
std::vector<std::string> splitList(llvm::StringRef given);

/// "512 bytes", "12.3 KB", "45.6 MB".
std::string formatBytes(int64_t bytes);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_FRONTEND_H
