//===- NeededOutputs.cpp - Outputs beside the trained one -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Other outputs are kept for predictions, unless they cannot be computed.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Importer.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {
namespace {

using onnx::ValueInfoProto;
using Outputs = std::vector<const ValueInfoProto *>;

/// Finding the outputs at fault takes an import each; those beyond this many
/// are left out untried.
constexpr size_t kTrialLimit = 16;

/// As the loss chooses: by name, or the first with floating-point elements.
const ValueInfoProto *findTrained(const Graph &graph, StringRef name,
                                  MLIRContext *context) {
  for (const ValueInfoProto *output : graph.getOutputs()) {
    if (name.empty() && !output->has_type())
      return nullptr;
    // A ZipMap gives its probabilities as a sequence of maps.
    const onnx::TypeProto &row = output->type().sequence_type().elem_type();
    const onnx::TypeProto &declared =
        row.has_map_type() ? row.map_type().value_type() : output->type();
    Type type = elementTypeOf(context, declared.tensor_type().elem_type());
    if (name.empty() ? isa_and_nonnull<FloatType>(type)
                     : output->name() == name)
      return output;
  }
  return nullptr;
}

/// The first error of an import, which stays unseen; empty when it succeeds.
std::string firstError(const Graph &graph, MLIRContext *context,
                       ImportGraph import) {
  std::string error;
  ScopedDiagnosticHandler quiet(context, [&](Diagnostic &diagnostic) {
    if (error.empty() && diagnostic.getSeverity() == DiagnosticSeverity::Error)
      error = diagnostic.str();
    return success();
  });
  ImportReport report;
  Reporter reporter(context, "", report.findings);
  import(graph, reporter, report);
  return error;
}

} // namespace

void cutModelAt(ModelFile &file, ArrayRef<std::string> names) {
  onnx::GraphProto &graph = *file.getModel().mutable_graph();
  bool hasInner = false;
  for (const std::string &name : names) {
    auto isNamed = [&](const auto &each) { return each.name() == name; };
    if (name.empty() || any_of(graph.output(), isNamed))
      continue;
    hasInner = true;
    if (any_of(graph.node(), [&](const onnx::NodeProto &node) {
          return is_contained(node.output(), name);
        }))
      continue;
    auto node = find_if(graph.node(), isNamed);
    if (node == graph.node().end() || node->output().empty())
      return;
    std::string result = node->output(0);
    onnx::NodeProto &alias = *graph.add_node();
    alias.set_op_type("Identity");
    alias.add_input(result);
    alias.add_output(name);
  }
  if (!hasInner)
    return;
  graph.clear_output();
  for (auto [i, name] : enumerate(names))
    if (!is_contained(names.take_front(i), name))
      graph.add_output()->set_name(name);
  for (const std::string &output : make_first_range(file.restoration.writes))
    graph.add_output()->set_name(output);
}

OwningOpRef<ModuleOp>
importNeededOutputs(const Graph &graph, const Restoration &restored,
                    const ImportOptions &options, Reporter &reporter,
                    ImportReport &report, ImportGraph import) {
  MLIRContext *context = reporter.getContext();
  const ValueInfoProto *trained =
      options.trainedOutput
          ? findTrained(graph, *options.trainedOutput, context)
          : nullptr;
  if (!trained || reporter.failed())
    return import(graph, reporter, report);
  Outputs needed;
  copy_if(graph.getOutputs(), std::back_inserter(needed),
          [&](const ValueInfoProto *output) {
            return output == trained ||
                   is_contained(options.lossTensors, output->name()) ||
                   restored.writes.count(output->name());
          });
  Graph least = graph.restrictedTo(needed);
  if (graph.getOutputs().size() == needed.size() ||
      !firstError(least, context, import).empty())
    return import(least, reporter, report);

  auto obstacle = [&](const Outputs &outputs) {
    Graph part = graph.restrictedTo(outputs);
    for (const ValueInfoProto *input : least.getDroppedInputs())
      if (part.isNeeded(input->name()) &&
          !options.fixedInputs.count(input->name()) &&
          input->type().tensor_type().shape().dim_size() == 0)
        return "it needs the input " + quote(input->name()) +
               ", which has no batch dimension";
    return firstError(part, context, import);
  };
  Outputs kept = graph.getOutputs();
  std::string common = obstacle(kept);
  for (auto [i, output] : llvm::enumerate(graph.getOutputs())) {
    if (common.empty() || is_contained(needed, output))
      continue;
    Outputs tried = needed;
    tried.push_back(output);
    std::string why = i < kTrialLimit ? obstacle(tried) : common;
    if (why.empty())
      continue;
    llvm::erase(kept, output);
    reporter.finding("output " + quote(output->name()) +
                     " is left out of predictions, and training needs " +
                     quote(trained->name()) + " only: " + why);
  }
  return import(graph.restrictedTo(kept), reporter, report);
}

} // namespace partita::nn::importer
