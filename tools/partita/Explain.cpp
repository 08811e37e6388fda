//===- Explain.cpp - partita explain --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ModelCommand.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "tools/reports/Plans/LayerReport.h"
#include "tools/reports/Sweeps/Sweep.h"
#include "tools/reports/Writers/Wrapping.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::driver {

namespace {

/// Returns those of `names` that `pattern` selects.
std::vector<std::string> layersNamed(StringRef pattern,
                                     llvm::ArrayRef<std::string> names,
                                     ModuleOp trained) {
  plan::Layers layers = plan::layersOf(trained);
  layers.remove_if(
      [&](const auto &each) { return !llvm::is_contained(names, each.first); });
  std::vector<std::string> selected;
  for (size_t index : plan::selectLayers(layers, pattern).indices)
    selected.push_back((layers.begin() + index)->first);
  return selected;
}

/// Says what to explain in place of a layer that is not among `names`, the ones
/// with a split of their own.
std::string adviseOnName(StringRef pattern, llvm::ArrayRef<std::string> names,
                         ModuleOp trained) {
  plan::Layers layers = plan::layersOf(trained);
  nn::Selection selected = plan::selectLayers(layers, pattern);
  if (!selected.indices.empty()) {
    auto *selectedLayer = layers.begin() + selected.indices.front();
    for (const auto &before :
         llvm::reverse(llvm::make_range(layers.begin(), selectedLayer)))
      if (llvm::is_contained(names, before.first))
        return plan::quoted(selectedLayer->first) +
               " is split as its operands are; try " +
               plan::quoted(before.first) + ", which comes before it";
  }
  return "no layer that decides about its split has this name; " +
         nn::nearNames("layers", pattern, names);
}

struct ExplainCommand : ModelCommand {
  ExplainCommand();

  /// Each returns an exit code.
  int chooseRanks();
  int run();
  void printHowToTry(const sweep::Explainer &explainer) const;

  std::string layer;
  bool csv = false;
  frontend::Context context;
};

ExplainCommand::ExplainCommand()
    : ModelCommand(
          "explain", "MODEL.onnx --layer NAME [--machine FILE] [options]",
          "Says why a layer has its split and its sync method in the plan that "
          "partita plan takes from the same options. Simulates that plan "
          "and the closest alternatives, in which only this layer differs, and "
          "shows the computation, collectives and memory of each.") {
  addModelOptions();
  addTargetOptions();
  heading("Output");
  toggle("--csv", "print CSV, with remarks as # comments", csv);
  text("--layer", "NAME",
       "the layer to explain, by its name or its module, parameter or ONNX "
       "node; * and ? are wildcards",
       layer)
      .common("a layer or module, or a pattern with * and ?");
}

/// Fills the machine with ranks as partita simulate does.
int ExplainCommand::chooseRanks() {
  if (!matchProfiles(context))
    return kFailure;
  if (!options.pipeline.machine)
    return kSuccess;
  sweep::SweepPoint point(options);
  if (!point.result.fits())
    return usageError(point.result.reason);
  options = point.options;
  return kSuccess;
}

void ExplainCommand::printHowToTry(const sweep::Explainer &explainer) const {
  const PipelineOptions &pipeline = options.pipeline;
  std::string text =
      "to try a rival, run plan or compile with the same options";
  if (pipeline.allowsGossip || pipeline.allowsDiloco)
    text += " but --allow,";
  text += " and the flags after 'try'";
  if (explainer.needsPlanFile())
    text += "; first write the plan by partita plan, with the same options "
            "and -o " +
            std::string(sweep::Explainer::kPlanFile);
  report::Printer out(llvm::outs(), csv);
  out.blankLine();
  printWrapped(out, text);
}

int ExplainCommand::run() {
  const std::string &path = operands[0];
  OwningOpRef<ModuleOp> trained = lower(context, path, Phase::train);
  if (!trained)
    return kFailure;
  if (Phase done = phaseOf(*trained); done != Phase::train)
    return fail(
        path + " has been through phase " + phaseName(done) +
        ", expected a model or what --emit=import or --emit=train writes");
  if (failed(nn::verifyFunctions(*trained)) ||
      failed(cost::verifyCosts(*trained)))
    return kFailure;

  // A wrong name is reported before a search that may take a minute.
  planner::StepGraph graph = planner::readStep(*trained, /*ties=*/false);
  std::vector<std::string> names;
  for (const planner::Anchor &anchor : graph.anchors)
    if (!llvm::is_contained(names, anchor.layer))
      names.push_back(anchor.layer);
  std::vector<std::string> wanted = layersNamed(layer, names, *trained);
  if (wanted.empty())
    return fail("--layer " + plan::quoted(layer) + ": " +
                adviseOnName(layer, names, *trained));

  sweep::Explainer explainer(*trained, graph, options.pipeline);
  if (failed(explainer.prepare())) {
    if (isReserved)
      llvm::errs() << "partita: note: " << cost::kReserveNote << '\n';
    return kFailure;
  }
  report::Printer out(llvm::outs(), csv);
  bool hasRivals = false;
  llvm::interleave(
      wanted,
      [&](const std::string &name) {
        sweep::LayerExplanation explanation = explainer.explain(name);
        hasRivals |= explanation.splits.size() + explanation.syncs.size() > 1;
        printExplanation(out, explainer, explanation);
      },
      [&] { out.blankLine(); });
  if (hasRivals)
    printHowToTry(explainer);
  return kSuccess;
}

} // namespace

int runExplain(const Words &words) {
  ExplainCommand line;
  line.leadWith({"--layer", "--machine", "--batch", "--plan"});
  if (std::optional<int> code = line.parseWithModel(words))
    return *code;
  if (line.layer.empty())
    return line.usageError("expected --layer NAME");
  if (int code = line.chooseRanks())
    return code;
  return line.run();
}

} // namespace partita::driver
