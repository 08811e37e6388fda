//===- Compile.h - A compilation and its options ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_COMPILE_H
#define PARTITA_TOOLS_PARTITA_COMPILE_H

#include "FurtherShapes.h"
#include "ModelCommand.h"
#include "tools/reports/Advice/SlowPaths.h"

namespace partita::driver {

/// False if the model has neither trained nor frozen parameters.
bool hasWeights(mlir::ModuleOp module);

/// Reports the inputs that no data can give, since they have no samples.
bool checkInputsHaveBatch(mlir::ModuleOp module);

class Compilation : public ModelCommand {
public:
  using ModelCommand::ModelCommand;

  /// Adds --unproven, --save-temps, --quiet and --verbose.
  void addBuildOptions();
  /// What the target cannot run, or "".
  std::string checkTarget() const;
  /// Without `output`, the program's source is generated and discarded.
  int run(const frontend::Model &model);
  /// Does the same if the further shapes have been read already.
  int run(const frontend::Model &model, FurtherShapes &further);
  llvm::raw_ostream &say() const {
    return quiet ? llvm::nulls() : llvm::errs();
  }

  std::string emit, output, saveTemps, unproven = "refuse";
  bool quiet = false;
  /// True if `output` is only a step on the way, as in partita train.
  bool isIntermediate = false;
  /// True if nobody expects anything to be written, as in partita lint.
  bool onlyChecks = false;
  /// If it is set, a file of this name in the program's source gets what
  /// `launch::kPredictionFile` describes.
  std::string predictionFile;
  /// The mean length of a token's sample in packed rows; 0 if it is not known.
  double sampleLength = 0;
  /// What `run` has said of unfused layers that cost much.
  std::vector<std::string> slowRemarks;

private:
  /// Reports an error as a diagnostic, and returns the exit code.
  int refuse(const llvm::Twine &reason);
  /// Adapts the architectures to the machine; what stands against a
  /// program for its GPUs, or "".
  std::string fitToGpus(bool builds);
  bool advance(Phase phase);
  /// Runs the phases after `done` up to `last`, and remarks on slow paths.
  bool advanceTo(Phase done, Phase last);
  cost::DeviceKind typicalDevice() const;
  std::string planAsJson(mlir::ModuleOp planned) const;
  /// Who only wants a model trained cannot act on the compiler's statistics.
  bool showsDetails() const { return !isIntermediate || build.verbose; }
  llvm::raw_ostream &detail() const {
    return showsDetails() ? say() : llvm::nulls();
  }
  /// Returns the text of `predictionFile`.
  std::string predict(const cost::Machine &machine) const;
  void describeMemory();
  void describeProgram();
  mlir::FailureOr<std::string> prove();
  int writeProgram();

  mlir::ModuleOp module;
  FurtherShapes *furtherShapes = nullptr;
  std::string planJson;
  advice::SlowPaths slowPaths;
};

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_COMPILE_H
