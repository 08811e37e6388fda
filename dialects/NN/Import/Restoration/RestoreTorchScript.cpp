//===- RestoreTorchScript.cpp - Parameters of the older exporter ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// torch.onnx.export(dynamo=False) writes no metadata. It leaves an Identity
// node under the name of each tensor that it merged with an equal one, calls
// folded weights "onnx::MatMul_12", and names nodes by the modules they ran in.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NamePatterns.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "dialects/NN/Import/Restoration/RestorePasses.h"
#include "llvm/ADT/StringExtras.h"

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {
namespace {

/// Whether the exporter made up the name.
bool isGenerated(StringRef name) {
  return name.starts_with("onnx::") || name.starts_with("/") ||
         all_of(name, isDigit);
}

StringRef scopeOf(const NodeProto &node) {
  StringRef name = node.name();
  return name.starts_with("/") ? name.rsplit('/').first : "";
}

class TorchScriptRestorer {
public:
  explicit TorchScriptRestorer(GraphEditor &editor) : editor(editor) {}
  void run();

private:
  void separateMerged();
  std::string restoreUse(const NodeProto &node, int slot,
                         const TensorProto &tensor);
  std::string linearWeightName(const NodeProto &node,
                               const TensorProto &tensor);

  GraphEditor &editor;
  /// Folded weights by the results of Identity nodes.
  StringMap<const TensorProto *> copies;
  StringMap<StringSet<>> operatorsIn;
  /// The named initializer that is added to a value.
  StringMap<std::string> biasOf;
  SmallVector<const TensorProto *> tables;
  StringMap<int> layersIn;
};

void TorchScriptRestorer::separateMerged() {
  for (NodeProto &node : *editor.graph.mutable_node()) {
    if (node.op_type() != "Identity" || node.input_size() != 1 ||
        node.output_size() != 1)
      continue;
    const TensorProto *source = editor.find(node.input(0));
    const std::string &name = node.output(0);
    if (!source || StringRef(node.name()).starts_with("/") ||
        any_of(editor.graph.output(),
               [&](auto &output) { return output.name() == name; }))
      continue;
    if (isGenerated(name) && !StringRef(name).starts_with("onnx::Conv_"))
      copies[name] = source;
    else if (!editor.find(name) &&
             !editor.restore(name, *source, dimsOf(*source)).empty())
      node.Clear();
  }
}

std::string TorchScriptRestorer::linearWeightName(const NodeProto &node,
                                                  const TensorProto &tensor) {
  auto isTransposeOf = [&](const TensorProto *other) {
    return other && other->dims_size() == 2 &&
           other->dims(0) == tensor.dims(1) &&
           other->dims(1) == tensor.dims(0) &&
           editor.bytesOf(*other) == transposeBytes(editor.bytesOf(tensor),
                                                    tensor.dims(0),
                                                    editor.widthOf(tensor));
  };
  StringRef scope = scopeOf(node);
  bool isLinear = StringRef(node.name()).ends_with("/MatMul") &&
                  all_of(operatorsIn[scope].keys(), [](StringRef op) {
                    return op == "MatMul" || op == "Add";
                  });
  std::string bias = biasOf.lookup(node.output(0)), name;
  if (StringRef stem = bias;
      stem.consume_back("bias") && (isLinear || stem.ends_with("in_proj_"))) {
    name = stem.str() + "weight";
  } else if (isLinear && !scope.empty()) {
    // The scope of a module's second call is numbered.
    name = pathOf(withoutNumber(scope)) + ".weight";
    if (!isTransposeOf(editor.find(name)))
      name = pathOf(scope) + ".weight";
  }
  for (const TensorProto *table : tables)
    if (isTransposeOf(table) && !editor.isSplat(tensor)) {
      if (!name.empty())
        append_values(editor.result.tensors[table->name()].ties, table->name(),
                      name);
      return table->name();
    }
  return !editor.find(name) || isTransposeOf(editor.find(name)) ? name : "";
}

std::string TorchScriptRestorer::restoreUse(const NodeProto &node, int slot,
                                            const TensorProto &tensor) {
  StringRef op = node.op_type(), scope = scopeOf(node);
  if (op == "MatMul" && slot == 1 && tensor.dims_size() == 2) {
    std::string name = linearWeightName(node, tensor);
    return name.empty() ? "" : editor.restoreTransposed(name, tensor);
  }
  if (op == "Conv" && slot == 2)
    editor.noteReshaped(kFoldedBatchNorm,
                        node.name().empty() ? tensor.name() : node.name());
  if (scope.empty())
    return "";
  std::string prefix = pathOf(scope) + ".";
  if (isRecurrent(node) && slot >= 1 && slot <= 3 && tensor.dims_size() > 0 &&
      tensor.dims(0) <= 2) {
    constexpr const char *kKinds[] = {"weight_ih", "weight_hh", "bias_ih",
                                      "bias_hh"};
    SmallVector<std::string> names;
    for (int64_t direction = 0; direction < tensor.dims(0); ++direction)
      for (const char *kind :
           ArrayRef(kKinds).slice(slot - 1, slot == 3 ? 2 : 1))
        names.push_back(prefix + kind + "_l" + std::to_string(layersIn[scope]) +
                        (direction ? "_reverse" : ""));
    return unfoldGates(editor, node, tensor, names);
  }
  bool isGroupNorm = operatorsIn[scope].contains("InstanceNormalization") &&
                     (op == "Mul" || op == "Add");
  if (isGroupNorm || op == "PRelu")
    return unfold(
        editor,
        {tensor, prefix + (op == "Add" ? "bias" : "weight"), {"view"}, "view"});
  return "";
}

void TorchScriptRestorer::run() {
  for (const TensorProto &tensor : editor.graph.initializer())
    if (!isGenerated(tensor.name()))
      editor.result.tensors.try_emplace(tensor.name());
  separateMerged();
  for (const NodeProto &node : editor.graph.node()) {
    operatorsIn[scopeOf(node)].insert(node.op_type());
    for (auto [slot, input] : enumerate(node.input())) {
      const TensorProto *tensor = editor.find(input);
      if (!tensor || isGenerated(input))
        continue;
      if (node.op_type() == "Add" && node.input_size() == 2)
        biasOf[node.input(slot == 0)] = input;
      if (node.op_type() == "Gather")
        tables.push_back(tensor);
    }
  }
  for (NodeProto &node : *editor.graph.mutable_node()) {
    for (int slot = 0; slot < node.input_size() && node.output_size() > 0;
         ++slot) {
      const std::string &input = node.input(slot);
      const TensorProto *tensor =
          copies.contains(input) ? copies[input] : editor.find(input);
      if (!tensor || !isGenerated(input))
        continue;
      if (std::string value = restoreUse(node, slot, *tensor); !value.empty())
        node.set_input(slot, value);
      else if (copies.contains(input))
        editor.lose("merged equal weights that it had renamed", input);
    }
    if (isRecurrent(node))
      ++layersIn[scopeOf(node)];
  }
}

} // namespace

void restoreTorchScriptParameters(GraphEditor &editor) {
  TorchScriptRestorer(editor).run();
}

} // namespace partita::nn::importer
