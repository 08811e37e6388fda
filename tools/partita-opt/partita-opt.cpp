//===- partita-opt.cpp - Runs single passes on textual IR -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// mlir-opt for Partita's dialects and passes, and for the faults that test
// them.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/OutputStream.h"
#include "dialects/Upgrade.h"
#include "mlir/Pass/PassInstrumentation.h"
#include "mlir/Support/FileUtilities.h"
#include "mlir/Tools/mlir-opt/MlirOptMain.h"
#include "passes/Phases/DebugOutput.h"
#include "passes/Phases/Pipelines.h"
#include "test/lib/Faults/Passes.h"
#include "llvm/Support/InitLLVM.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;

namespace {

/// Upgrades stored IR before the first pass runs. A pass could not do that,
/// since --pass-pipeline replaces the passes that were added before.
struct UpgradeInput : PassInstrumentation {
  void runBeforePass(Pass *, Operation *op) override {
    if (auto module = dyn_cast<ModuleOp>(op);
        module && !std::exchange(isDone, true))
      partita::upgradeModule(module);
  }
  bool isDone = false;
};

} // namespace

int main(int argc, char **argv) {
  llvm::InitLLVM init(argc, argv);
  DialectRegistry registry;
  partita::registerAllPartitaDialects(registry);
  partita::registerAllPartitaPasses();
  partita::registerFaultsPasses();
  partita::registerDebugOnlyOption();
  auto [inputName, outputName] = registerAndParseCLIOptions(
      argc, argv, "Partita's pass driver\n", registry);
  const auto given = MlirOptMainConfig::createFromCLOptions();
  MlirOptMainConfig config = given;
  config.setPassPipelineSetupFn([&](PassManager &manager) {
    manager.addInstrumentation(std::make_unique<UpgradeInput>());
    return given.setupPassPipeline(manager);
  });
  // --show-dialects must not wait for standard input.
  if (config.shouldShowDialects())
    inputName = "/dev/null";
  std::string error;
  auto input = openInputFile(inputName, &error);
  if (!input) {
    llvm::errs() << error << '\n';
    return EXIT_FAILURE;
  }
  if (outputName == "-")
    return asMainReturnCode(
        MlirOptMain(llvm::outs(), std::move(input), registry, config));
  // A pass that fails must leave an earlier output as it is.
  partita::nn::OutputStream output(outputName);
  llvm::ExitOnError exitOnError;
  exitOnError(output.check());
  if (failed(MlirOptMain(output, std::move(input), registry, config)))
    return EXIT_FAILURE;
  exitOnError(output.commit());
  return EXIT_SUCCESS;
}
