//===- partita-opt.cpp - Runs single passes on textual IR -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// mlir-opt for Partita's dialects and passes, and for the faults that test
// them. Unlike mlir-opt, it prints locations, which are the names of layers.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/OutputStream.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "dialects/Partita/PartitaDialect.h"
#include "mlir/Parser/Parser.h"
#include "mlir/Pass/PassInstrumentation.h"
#include "mlir/Support/FileUtilities.h"
#include "mlir/Tools/mlir-opt/MlirOptMain.h"
#include "passes/Phases/DebugOutput.h"
#include "passes/Phases/StoredRequest.h"
#include "test/lib/Faults/Passes.h"
#include "llvm/Support/InitLLVM.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;

namespace {

/// Gives the input its request as the options of the pipelines have changed it.
/// A pass could not do that, since --pass-pipeline replaces the passes that
/// were added before.
struct StoreRequest : PassInstrumentation {
  explicit StoreRequest(const partita::StoredRequest &request)
      : request(request) {}

  void runBeforePass(Pass *, Operation *op) override {
    if (auto module = dyn_cast<ModuleOp>(op);
        module && !std::exchange(isDone, true))
      request.storeIn(module);
  }

  const partita::StoredRequest &request;
  bool isDone = false;
};

} // namespace

/// Returns the request of the input, if it has one. The pipelines need it, and
/// MlirOptMain builds them without showing the module. That function also
/// reports what does not parse.
static llvm::Expected<std::optional<partita::StoredRequest>>
readRequest(StringRef text, const DialectRegistry &registry) {
  if (!text.contains(partita::kRequestAttr))
    return std::nullopt;
  MLIRContext context(registry, MLIRContext::Threading::DISABLED);
  const partita::HideDiagnostics hidden(&context);
  OwningOpRef<ModuleOp> module = parseSourceString<ModuleOp>(
      text, ParserConfig(&context, /*verifyAfterParse=*/false));
  if (!module || !(*module)->hasAttr(partita::kRequestAttr))
    return std::nullopt;
  return partita::StoredRequest::of(*module);
}

int main(int argc, char **argv) {
  llvm::InitLLVM init(argc, argv);
  DialectRegistry registry;
  partita::registerAllPartitaDialects(registry);
  partita::registerAllPartitaPasses();
  partita::registerFaultsPasses();
  partita::registerDebugOnlyOption();
  auto [inputName, outputName] = registerAndParseCLIOptions(
      argc, argv, "Partita's pass driver\n", registry);
  llvm::cl::Option &locations =
      *llvm::cl::getRegisteredOptions()["mlir-print-debuginfo"];
  if (locations.getNumOccurrences() == 0)
    locations.addOccurrence(/*pos=*/0, locations.ArgStr, "true");
  const auto given = MlirOptMainConfig::createFromCLOptions();
  MlirOptMainConfig config = given;
  // --show-dialects must not wait for standard input.
  if (config.shouldShowDialects())
    inputName = "/dev/null";
  std::string error;
  auto input = openInputFile(inputName, &error);
  if (!input) {
    llvm::errs() << error << '\n';
    return EXIT_FAILURE;
  }
  const llvm::ExitOnError exitOnError;
  std::optional<partita::StoredRequest> request =
      exitOnError(readRequest(input->getBuffer(), registry));
  if (request) {
    partita::shareWithPipelines(*request);
    config.setPassPipelineSetupFn([&](PassManager &manager) {
      manager.addInstrumentation(std::make_unique<StoreRequest>(*request));
      return given.setupPassPipeline(manager);
    });
  }
  if (outputName == "-")
    return asMainReturnCode(
        MlirOptMain(llvm::outs(), std::move(input), registry, config));
  // A pass that fails must leave an earlier output as it is.
  partita::nn::OutputStream output(outputName);
  exitOnError(output.check());
  if (failed(MlirOptMain(output, std::move(input), registry, config)))
    return EXIT_FAILURE;
  exitOnError(output.commit());
  return EXIT_SUCCESS;
}
