//===- Lint.cpp - partita lint --------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// lint is a compilation that writes nothing, and describes the model instead.
//
//===----------------------------------------------------------------------===//

#include "Compile.h"
#include "FrozenReport.h"
#include "NextCommand.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Probabilities.h"
#include "tools/lib/Launch/Process.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;
using llvm::formatv;

namespace partita::driver {

static void printRoles(ArrayRef<nn::RoleGroup> groups) {
  if (groups.empty())
    return;
  size_t width = 0;
  for (const nn::RoleGroup &group : groups)
    width = std::max(width, group.reason.size());
  auto row = [&](const Twine &role, auto count, auto elements, StringRef reason,
                 const Twine &flag) {
    llvm::outs() << formatv("{0,-12}{1,7} {2,10}  ", role.str(), count,
                            elements)
                 << llvm::left_justify(reason, width + 2) << flag << '\n';
  };
  row("roles", "tensors", "elements", "reason", "to overrule the first");
  for (const nn::RoleGroup &group : groups)
    row("  " + group.role + (group.isDoubtful ? "?" : ""), group.names.size(),
        group.elements, group.reason,
        "--role " + launch::shellQuote(group.names.front() + "=" +
                                       group.alternative.str()));
}

static void describeModel(ModuleOp module, const nn::ImportReport &report) {
  llvm::outs() << "nodes       " << report.nodes << ": " << report.represented
               << " kept, " << report.folded << " folded\n";
  if (auto forward = module.lookupSymbol<func::FuncOp>("forward")) {
    auto line = [](StringRef what, StringAttr name, Type type) {
      llvm::outs() << what << (name ? name.getValue() : StringRef("?")) << ' '
                   << type << '\n';
    };
    for (unsigned i = 0; i < forward.getNumArguments(); ++i)
      line("input       ",
           forward.getArgAttrOfType<StringAttr>(i, nn::kNameAttr),
           forward.getArgumentTypes()[i]);
    for (unsigned i = 0; i < forward.getNumResults(); ++i)
      line("output      ",
           forward.getResultAttrOfType<StringAttr>(i, nn::kNameAttr),
           forward.getResultTypes()[i]);
  }
  auto [elements, count] = frontend::countParameters(module);
  llvm::outs() << "parameters  " << count << " with " << elements
               << " elements\n";
  SymbolTable symbols(module);
  for (const std::string &name : report.parameters)
    if (auto variable = symbols.lookup<nn::VariableOp>(name))
      llvm::outs() << "  " << name << ' ' << variable.getType() << '\n';
  printRoles(report.roles);
  for (const std::string &finding : report.findings)
    llvm::outs() << "note        " << finding << '\n';
}

/// Says what a cross-entropy takes the trained output for.
static void describeScores(ModuleOp module, const PipelineOptions &options) {
  auto forward = module.lookupSymbol<func::FuncOp>("forward");
  if (!forward || failed(nn::verifyFunctions(module)) ||
      options.outputKind != OutputKind::automatic ||
      (options.loss != "cross_entropy" && options.loss != "bce"))
    return;
  for (auto [i, result] :
       llvm::enumerate(forward.front().getTerminator()->getOperands())) {
    auto name = forward.getResultAttrOfType<StringAttr>(i, nn::kNameAttr);
    if (!name || !isa<FloatType>(nn::tensorType(result).getElementType()) ||
        (!options.output.empty() && name != options.output))
      continue;
    Scores scores = classifyScores(result);
    if (scores != Scores::logits)
      llvm::outs() << "loss        takes '" << name.getValue() << "' for "
                   << (scores == Scores::probabilities
                           ? "probabilities, as it lies between 0 and 1"
                           : "logits, as its range is not known")
                   << "; --output-kind overrules\n";
    return;
  }
}

namespace {

/// The layers that have fused kernels, counted by kind and obstacle.
class FoundLayers {
public:
  void add(StringRef kind, StringRef node, StringRef obstacle) {
    nodes[{obstacle.str(), kind.str()}].insert(node.str());
  }

  void print() const {
    for (const auto &[key, names] : nodes) {
      const auto &[obstacle, kind] = key;
      llvm::outs() << (obstacle.empty() ? "fused       " : "not fused   ")
                   << names.size() << " x " << kind;
      if (!obstacle.empty())
        llvm::outs() << ", such as '" << *names.begin() << "': " << obstacle;
      llvm::outs() << '\n';
    }
  }

private:
  std::map<std::pair<std::string, std::string>, std::set<std::string>> nodes;
};

} // namespace

int runLint(const Words &words) {
  Compilation line(
      "lint", "MODEL.onnx [options]",
      "Checks whether a model can be trained. Lists all problems at once, the "
      "trainable parameters, what is frozen and adapted, what the exporter "
      "left out, which layers get fused kernels, and which others are slow. "
      "Ends with a command that trains the model.");
  line.addModelOptions();
  line.leadWith(
      {"--batch", "--dim", "--shape", "--loss", "--output", "--num-labels"});
  if (std::optional<int> code = line.parseWithModel(words))
    return *code;
  line.quiet = true;
  // In one pipe with the warnings, a buffer would cut lines in two.
  llvm::outs().SetUnbuffered();
  line.options.pipeline.mustLearn = true;
  if (line.options.pipeline.precision == Precision::fp16 ||
      line.options.pipeline.attention == AttentionMode::fast) {
    line.options.pipeline.forGpus = true;
    line.build.target = codegen::Target::cuda;
  }
  FoundLayers layers;
  line.options.pipeline.onLayerFound = [&](auto... found) {
    layers.add(found...);
  };

  frontend::Context context;
  frontend::Model model = readModel(context, line.operands[0], line.options);
  std::string problem;
  if (model.module) {
    describeModel(*model.module, model.report);
    describeScores(*model.module, line.options.pipeline);
  }
  if (model.module && !hasWeights(*model.module))
    problem = "there is no parameter; if the weights are Constant or "
              "ConstantOfShape nodes, try --train-constants";
  else if (!model.module || line.run(model) != kSuccess)
    problem = formatv("{0} problem(s), listed above",
                      std::max(context.diagnostics.getNumErrors(), 1u));
  if (problem.empty())
    printFrozenWeights(llvm::outs(), *model.module);
  layers.print();
  for (const std::string &remark : line.slowRemarks)
    llvm::outs() << "slow        " << remark << '\n';
  llvm::outs() << (problem.empty() ? "can be trained" : "cannot be trained: ")
               << problem << '\n';
  if (!frontend::isIrFile(line.operands[0]))
    printNextCommand(llvm::outs(), line, words, /*isAccepted=*/problem.empty());
  return exitCode(problem.empty());
}

} // namespace partita::driver
