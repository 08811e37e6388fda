//===- Model.cpp - reading a model ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/frontend/Model.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Phases/PinnedRewrites.h"
#include "passes/Simplify/KeptLayers.h"
#include "tools/frontend/IrFile.h"
#include "tools/frontend/LossChoice.h"
#include "tools/frontend/Workload.h"

using namespace mlir;

namespace partita::frontend {

std::string checkPlanOptions(const PipelineOptions &pipeline) {
  if (pipeline.planFile.empty() &&
      (pipeline.layout || pipeline.pipeline.hasStages()))
    return toString(pipeline.arrange(pipeline.merged()).takeError());
  // The plan phase checks a grid against the stages of a plan file.
  if (!pipeline.grid.empty() && !pipeline.merged().pipeline.hasStages())
    if (llvm::Error error =
            plan::parseGrid(pipeline.grid, pipeline.ranks).takeError())
      return "option --grid: " + toString(std::move(error));
  if (!pipeline.splits.empty() && !pipeline.hasGrid() &&
      pipeline.planFile.empty() && pipeline.ranks == 0 && !pipeline.machine &&
      pipeline.search != planner::SearchMode::on)
    return "--split needs a grid to split over; give --grid such as pr=2,pc=2, "
           "--ranks N with the one axis 'data', or --search on";
  return "";
}

Context::Context(bool showRemarks)
    : MLIRContext(Threading::DISABLED), diagnostics(this, showRemarks) {
  DialectRegistry registry;
  registerAllPartitaDialects(registry);
  appendDialectRegistry(registry);
  loadAllAvailableDialects();
  // Users know the nodes of their ONNX file, not the IR.
  printOpOnDiagnostic(false);
}

static OwningOpRef<ModuleOp> importUnderPins(MLIRContext &context,
                                             StringRef path,
                                             const ModelOptions &options,
                                             nn::ImportReport &report) {
  const PipelineOptions &pipeline = options.pipeline;
  nn::ImportOptions import = options.import;
  import.fuseRecurrent =
      makesRewrite(pipeline, nn::kRecurrentRewrite, pipeline.fuseLayers);
  import.remapIndices = makesRewrite(pipeline, nn::kRemapRewrite);
  import.foldOverwrites = makesRewrite(pipeline, nn::kOverwriteRewrite);
  import.foldStridedViews = makesRewrite(pipeline, nn::kStridedRewrite);
  OwningOpRef<ModuleOp> module = nn::importOnnx(context, path, import, report);
  if (module)
    import.keptNodes =
        findNodesToKeep(*module, pipeline.merged(), report.rewrittenLayers);
  if (import.keptNodes.empty())
    return module;
  // The first import has given all warnings.
  const HideWarnings hidden(&context);
  nn::ImportReport first = std::exchange(report, {});
  module = nn::importOnnx(context, path, import, report);
  for (const std::string &node : import.keptNodes)
    if (module)
      simplify::keepLayer(*module, first.rewrittenLayers[node]);
  return module;
}

/// Refuses an imported model whose training would give a wrong result, unless a
/// flag accepts that.
static LogicalResult checkImport(Model &model, Location file,
                                 const ModelOptions &options) {
  nn::ImportReport &report = model.report;
  if (options.acceptsFile) {
    llvm::append_range(report.findings, std::exchange(report.objections, {}));
    report.exampleSizes.clear();
  }
  for (const std::string &objection : report.objections)
    emitError(file) << objection << "; --no-strict trains the file as it is";
  // The Python package has asked for the precision already.
  if (!options.hasPrecision && !report.isOfPackage)
    for (auto weight : model.module->getOps<nn::VariableOp>())
      if (weight.getRole() == nn::Role::parameter &&
          weight.getTensorType().getElementType().isF64())
        return emitError(file)
               << "the weight '" << weight.getSymName()
               << "' is in float64, but Partita computes in float32 at most; "
                  "--precision fp32 accepts that";
  return success(report.objections.empty());
}

static Model readFile(MLIRContext &context, StringRef path,
                      ModelOptions &options) {
  Model model;
  options.pipeline.seed = options.import.seed;
  if (!isIrFile(path)) {
    const Location file = FileLineColLoc::get(&context, path, 0, 0);
    if (options.import.strict && options.acceptsFile) {
      emitError(UnknownLoc::get(&context),
                "--strict and --no-strict contradict each other; give one");
      return model;
    }
    requestTensorsOfLoss(options);
    model.module = importUnderPins(context, path, options, model.report);
    if (model.module && failed(checkImport(model, file, options)))
      model.module = nullptr;
    if (model.module && !options.pipeline.function.isWanted &&
        failed(chooseDefaultLoss(model, options)))
      model.withoutLoss = std::move(model.module);
    if (!model.module)
      return model;
    options.pipeline.mayLackGradients =
        !model.report.isOfPackage && !options.acceptsFile;
    model.workload = describeWorkload(*model.module, path, options.pipeline);
    if (options.pipeline.machine)
      dropOtherProfiles(*options.pipeline.machine, model.workload);
    return model;
  }
  model.module = readIrFile(context, path);
  if (!model.module || options.pipeline.machine)
    return model;
  if (llvm::Error error =
          cost::machineOf(*model.module).moveInto(options.pipeline.machine)) {
    emitError(FileLineColLoc::get(&context, path, 0, 0))
        << "'" << dist::kMachineAttr << "' has a calibration that cannot be "
        << "read: " << toString(std::move(error));
    model.module = nullptr;
  }
  return model;
}

static LogicalResult useSpeeds(MLIRContext &context,
                               const cost::RunSpeeds &speeds,
                               PipelineOptions &pipeline) {
  if (!pipeline.machine)
    pipeline.machine =
        cost::machineOfRun(speeds, pipeline.forGpus ? cost::DeviceType::cuda
                                                    : cost::DeviceType::cpu);
  if (llvm::Error error = cost::applySpeeds(speeds, *pipeline.machine))
    return emitError(UnknownLoc::get(&context),
                     "--speeds: " + toString(std::move(error)));
  return success();
}

Model readModel(MLIRContext &context, StringRef path, ModelOptions &options) {
  Model model = readFile(context, path, options);
  std::optional<cost::RunSpeeds> speeds = std::exchange(options.speeds, {});
  if (model.module && speeds &&
      failed(useSpeeds(context, *speeds, options.pipeline)))
    model.module = nullptr;
  return model;
}

std::pair<int64_t, int64_t> countParameters(ModuleOp module) {
  int64_t elements = 0, count = 0;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (variable.getRole() == nn::Role::parameter) {
      elements += variable.getTensorType().getNumElements();
      ++count;
    }
  return {elements, count};
}

} // namespace partita::frontend
