//===- RestoreParameters.cpp - Parameters of torch.export -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The optimiser merges equal initializers, so an initializer's name says little
// about any one use of it. Each use is identified by the arguments of its FX
// node, else by what the initializer was folded from.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Restoration/RestorePasses.h"
#include "llvm/ADT/StringSwitch.h"
#include <set>

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {
namespace {

/// The position of the weight among the arguments of an ATen layer, or -1. The
/// bias and running statistics follow it.
int weightArgumentOf(StringRef target) {
  if (target.contains("batch_norm"))
    return 1;
  return StringSwitch<int>(target)
      .Cases("linear", "conv1d", "conv2d", "conv3d", "convolution", 1)
      .Cases("instance_norm", "native_group_norm", 1)
      .Cases("layer_norm", "native_layer_norm", "group_norm", 2)
      .Default(-1);
}

/// The argument of `fx` that input `slot` of `node` stands for, where the layer
/// is a known one; "None" for a constant of its decomposition.
std::optional<StringRef> layerArgument(const NodeProto &node, const FxNode &fx,
                                       int slot) {
  StringRef op = node.op_type();
  if (fx.target == "addmm" && op == "Gemm")
    return fx.argument((slot + 1) % 3);
  int weight = weightArgumentOf(fx.target);
  if (weight < 0 || slot == 0)
    return std::nullopt;
  bool isGroupNorm = fx.target.contains("group_norm");
  if (isGroupNorm && op == "InstanceNormalization")
    return "None";
  if ((isGroupNorm || fx.target == "linear") && (op == "Mul" || op == "Add"))
    return fx.argument(weight + (op == "Add"));
  if (op == "MatMul" || op == "Gemm" || op.starts_with("Conv") ||
      op.ends_with("Normalization"))
    return fx.argument(weight + slot - 1);
  return std::nullopt;
}

/// "weight" of "fc.weight".
StringRef leafOf(StringRef name) { return name.substr(name.rfind('.') + 1); }

class ParameterRestorer {
public:
  ParameterRestorer(GraphEditor &editor, const Signature &signature);
  void run();

private:
  void visit(NodeProto &node);
  std::string restoreUse(const NodeProto &node, const FxNode &fx, int slot);
  StringRef namedArgument(const NodeProto &node, const FxNode &fx,
                          int slot) const;
  std::string restoreArgument(const NodeProto &node, const FxNode &fx, int slot,
                              StringRef name);
  std::string restoreFolded(const NodeProto &node, const FxNode &fx, int slot,
                            StringRef parameter);
  std::string restoreGates(const NodeProto &node, const FxNode &fx, int slot);
  void restoreBias(NodeProto &node, const FxNode &fx);
  void keepFusedLayer(NodeProto &node, const FxNode &fx);
  void separateSplit(NodeProto &node, const FxNode &fx, int slot);
  void findLosses();
  void describeBuffers();

  /// The parameter or buffer of an FX argument, or "".
  StringRef targetOf(StringRef argument) const {
    return signature.byPlaceholder.lookup(argument.ltrim('%'));
  }
  SmallVector<StringRef> targetsOf(const FxNode &fx) const;
  /// The parameters that an initializer is, or was folded from.
  SmallVector<StringRef> parametersIn(StringRef name) const;
  /// The parameter of `fx`'s own module that is called like `parameter` and has
  /// left no trace in the file; else "".
  std::string vanishedTwin(const FxNode &fx, StringRef parameter) const;
  /// A use that is trained as the exporter left it.
  std::string keep(const std::string &name) {
    kept.insert(name);
    return name;
  }

  GraphEditor &editor;
  const Signature &signature;
  StringMap<SmallVector<StringRef>> foldedFrom;
  /// Names of the file's initializers; of tensors that an FX node names; and of
  /// all tensors and FX values that have left a trace.
  StringSet<> original, referenced, traced;
  StringSet<> kept;
  /// Modules in which an FX value is missing.
  StringSet<> scopesWithGaps;
  /// Split nodes of parameters by their results, and their copies by parameter.
  StringMap<const NodeProto *> splits, splitCopies;
  /// False where a later tool has dropped the value_info entries.
  bool hasProvenance = false;
  /// By parameter and initializer.
  std::map<std::string, std::string> unfolded;
  /// By FX node: its recurrent ONNX nodes so far, one for each layer.
  StringMap<int> layers;
};

bool transposesWeight(const NodeProto &node, const FxNode &fx, int slot) {
  return fx.target == "linear" && node.op_type() == "MatMul" && slot == 1;
}

ParameterRestorer::ParameterRestorer(GraphEditor &editor,
                                     const Signature &signature)
    : editor(editor), signature(signature) {
  for (const TensorProto &tensor : editor.graph.initializer()) {
    original.insert(tensor.name());
    traced.insert(tensor.name());
  }
  for (const ValueInfoProto &value : editor.graph.value_info()) {
    hasProvenance |= value.metadata_props_size() > 0;
    SmallVector<StringRef> &from = foldedFrom[value.name()] =
        quotedNames(metadataOf(value, "pkg.onnxscript.optimizer.folded_from"));
    traced.insert(from.begin(), from.end());
  }
  for (const NodeProto &node : editor.graph.node()) {
    FxNode fx(node);
    traced.insert(fx.name);
    for (const std::string &output : node.output()) {
      // A model that Partita has written keeps further names of tied tensors.
      if (node.op_type() == "Identity")
        original.insert(output);
      if (node.op_type() == "Split" && node.input_size() > 0 &&
          editor.find(node.input(0)) &&
          all_of(node.input(),
                 [&](StringRef name) { return original.contains(name); }))
        splits[output] = &node;
    }
    for (StringRef name : targetsOf(fx)) {
      referenced.insert(name);
      traced.insert(name);
    }
  }
}

SmallVector<StringRef> ParameterRestorer::targetsOf(const FxNode &fx) const {
  SmallVector<StringRef> names;
  for (StringRef value : fx.values)
    if (StringRef name = targetOf(value); !name.empty())
      names.push_back(name);
  return names;
}

SmallVector<StringRef> ParameterRestorer::parametersIn(StringRef name) const {
  if (signature.parameters.contains(name))
    return {name};
  SmallVector<StringRef> names = foldedFrom.lookup(name);
  erase_if(names, [&](StringRef from) {
    return !signature.parameters.contains(from);
  });
  return names;
}

std::string ParameterRestorer::vanishedTwin(const FxNode &fx,
                                            StringRef parameter) const {
  std::string name = fx.scope + leafOf(parameter).str();
  return signature.parameters.contains(name) && !traced.contains(name) ? name
                                                                       : "";
}

/// The parameter or buffer that `fx` has as its argument for input `slot`.
StringRef ParameterRestorer::namedArgument(const NodeProto &node,
                                           const FxNode &fx, int slot) const {
  if (std::optional<StringRef> argument = layerArgument(node, fx, slot))
    return targetOf(*argument);
  StringRef input = node.input(slot);
  SmallVector<StringRef> from = parametersIn(input), named = targetsOf(fx);
  if (signature.buffers.contains(input))
    from = {input};
  if (from.size() != 1)
    return {};
  if (fx.values.size() == static_cast<size_t>(node.input_size()))
    if (StringRef name = targetOf(fx.values[slot]);
        !name.empty() && !original.contains(name))
      return name;
  if (is_contained(named, from.front()))
    return from.front();
  bool isOnlyWeight = count_if(node.input(), [&](StringRef each) {
                        return editor.find(each);
                      }) == 1;
  return isOnlyWeight && named.size() == 1 && !original.contains(named.front())
             ? named.front()
             : "";
}

std::string ParameterRestorer::restoreArgument(const NodeProto &node,
                                               const FxNode &fx, int slot,
                                               StringRef name) {
  const TensorProto &tensor = *editor.find(node.input(slot));
  // Of tied parameters, FX nodes name one only.
  if (std::string twin = vanishedTwin(fx, name);
      !twin.empty() && (fx.target == "embedding" || fx.target == "linear")) {
    std::vector<std::string> &ties = editor.result.tensors[name.str()].ties;
    if (ties.empty())
      ties.push_back(name.str());
    bool isFirst = signature.parameters.lookup(twin) <
                   signature.parameters.lookup(ties.front());
    ties.insert(isFirst ? ties.begin() : ties.end(), twin);
  }
  Folded folded{tensor, name.str(), {}, {}, transposesWeight(node, fx, slot)};
  if (fx.target.contains("group_norm") || fx.target.contains("prelu"))
    folded.operators.insert("view");
  // Indexed dimensions are moved to the front.
  if (fx.target == "index" && fx.argument(1).contains("None") &&
      node.op_type() == "GatherND")
    folded.operators.insert("permute");
  return unfold(editor, folded);
}

std::string ParameterRestorer::restoreFolded(const NodeProto &node,
                                             const FxNode &fx, int slot,
                                             StringRef parameter) {
  const TensorProto &tensor = *editor.find(node.input(slot));
  Folded folded{tensor,
                parameter.str(),
                {},
                withoutNumber(tensor.name()),
                transposesWeight(node, fx, slot)};
  SmallVector<StringRef> steps = foldedFrom.lookup(tensor.name());
  steps.push_back(tensor.name());
  for (StringRef step : steps) {
    if (signature.parameters.contains(step) || signature.buffers.contains(step))
      continue;
    StringRef op = step.contains("split") ? "split" : withoutNumber(step);
    if (op != "val")
      folded.operators.insert(op);
  }
  StringRef sibling = parameter;
  if (fx.target == "addcmul" &&
      !metadataOf(node, "pkg.torch.onnx.fx_node").contains("value:")) {
    // bias + 1 * weight * x: these values are the product with 1.
    for (StringRef op : {"tmp", "value", "value_cast"})
      folded.operators.erase(op);
    sibling = node.op_type() == "Mul" ? "weight" : "bias";
  }
  if (!is_contained(fx.values, tensor.name()) || sibling != parameter) {
    if (std::string twin = vanishedTwin(fx, sibling); !twin.empty())
      folded.parameter = twin;
    // What was folded from the twin may equal another parameter as it is.
    if (StringRef value = fx.argument(slot);
        folded.parameter != parameter && folded.operators.empty() &&
        fx.values.size() == static_cast<size_t>(node.input_size()) &&
        value.consume_front("%"))
      folded.operators.insert(folded.last = withoutNumber(value));
    if (!folded.operators.empty())
      scopesWithGaps.insert(fx.scope);
  }
  SmallVector<StringRef> classes =
      quotedNames(metadataOf(node, "pkg.torch.onnx.class_hierarchy"));
  folded.scalesNorm = classes.size() > 1 &&
                      classes.end()[-2].contains("Norm") &&
                      leafOf(folded.parameter) == "weight";
  // A constant that took only its shape or type from the parameter, or that
  // happens to equal it.
  bool mayBeConstant =
      folded.operators.empty()
          ? referenced.contains(folded.parameter) &&
                !fx.argument(slot).starts_with("%detach")
          : folded.last.ends_with("_like") || folded.last.starts_with("new_");
  if (mayBeConstant && editor.isSplat(tensor))
    return editor.constantCopy(tensor);
  auto [entry, isNew] =
      unfolded.try_emplace(folded.parameter + ":" + tensor.name());
  // One slice taken twice looks like two equal ones, which a constant
  // initialisation makes likely.
  if (!isNew && !is_contained(fx.values, tensor.name()) && isSlice(folded) &&
      editor.isSplat(tensor))
    editor.noteReshaped("merged equal slices of parameters", folded.parameter);
  if (isNew)
    entry->second = unfold(editor, folded);
  return entry->second;
}

std::string ParameterRestorer::restoreGates(const NodeProto &node,
                                            const FxNode &fx, int slot) {
  // Per layer and direction: weight_ih, weight_hh, and perhaps two biases.
  SmallVector<StringRef> all;
  fx.argument(2).trim("[]").split(all, ", ");
  size_t each = fx.argument(3) == "True" ? 4 : 2;
  size_t directions = fx.argument(7) == "True" ? 2 : 1;
  SmallVector<std::string> names;
  for (size_t direction = 0; direction < directions; ++direction)
    for (int i = slot - 1; i < (slot == 3 ? 4 : slot); ++i) {
      size_t at = (layers[fx.name] * directions + direction) * each + i;
      if (at >= all.size() || targetOf(all[at]).empty())
        return "";
      names.push_back(targetOf(all[at]).str());
    }
  return unfoldGates(editor, node, *editor.find(node.input(slot)), names);
}

/// The value that replaces an initializer as input `slot`; "" if there is none.
std::string ParameterRestorer::restoreUse(const NodeProto &node,
                                          const FxNode &fx, int slot) {
  const TensorProto &tensor = *editor.find(node.input(slot));
  const std::string &input = tensor.name();
  if (isRecurrent(node) && slot >= 1 && slot <= 3)
    return restoreGates(node, fx, slot);
  if (StringRef name = namedArgument(node, fx, slot); !name.empty())
    return restoreArgument(node, fx, slot, name);
  SmallVector<StringRef> from = parametersIn(input);
  if (from.empty()) {
    bool isUnknown = (!fx || !hasProvenance) && tensor.dims_size() > 0 &&
                     !signature.buffers.contains(input) &&
                     foldedFrom.lookup(input).empty();
    return isUnknown ? keep(input) : input;
  }
  if (!fx && from.front() == input)
    return input;
  if (layerArgument(node, fx, slot) == "None")
    return editor.constantCopy(tensor);
  return from.size() == 1 ? restoreFolded(node, fx, slot, from.front()) : "";
}

/// The optimiser removes a bias that is all zeros.
void ParameterRestorer::restoreBias(NodeProto &node, const FxNode &fx) {
  const TensorProto *weight =
      node.input_size() == 2 ? editor.find(node.input(1)) : nullptr;
  std::string name = targetOf(layerArgument(node, fx, 2).value_or("")).str();
  if (!weight || weight->dims_size() < 2 || name.empty())
    return;
  int64_t size = weight->dims(0);
  if (node.op_type() == "Gemm" && !intAttributeOf(node, "transB", 0))
    size = weight->dims(1);
  if (node.op_type() == "ConvTranspose")
    size = weight->dims(1) *
           std::clamp<int64_t>(intAttributeOf(node, "group", 1), 1, size);
  if (!editor.find(name))
    editor
        .define(name, *weight, size,
                std::string(size * editor.widthOf(*weight), 0))
        .sources.clear();
  node.add_input(name);
}

/// A layer with its batch norm folded in trains as it is, with its own bias.
void ParameterRestorer::keepFusedLayer(NodeProto &node, const FxNode &fx) {
  editor.noteReshaped(kFoldedBatchNorm, fx.scope.empty()
                                            ? StringRef(node.name())
                                            : StringRef(fx.scope).drop_back());
  for (int slot = 1; slot < node.input_size(); ++slot) {
    const TensorProto *tensor = editor.find(node.input(slot));
    if (tensor && kept.contains(tensor->name()))
      node.set_input(slot, editor.restore(tensor->name() + "@" + node.name(),
                                          *tensor, dimsOf(*tensor)));
    keep(node.input(slot));
  }
  for (StringRef name : targetsOf(fx))
    kept.insert(name);
}

/// Cross-attention splits its packed parameters in a node without metadata,
/// which layers with equal parameters come to share.
void ParameterRestorer::separateSplit(NodeProto &node, const FxNode &fx,
                                      int slot) {
  const NodeProto *split = splits.lookup(node.input(slot));
  const TensorProto *source = split ? editor.find(split->input(0)) : nullptr;
  std::string twin = source ? vanishedTwin(fx, source->name()) : "";
  if (twin.empty())
    return;
  const NodeProto *&known = splitCopies[twin + ":" + split->output(0)];
  if (!known) {
    SmallVector<std::string> inputs(split->input().begin(),
                                    split->input().end());
    inputs.front() = editor.restore(twin, *source, dimsOf(*source));
    NodeProto &copy = editor.addNode("Split", inputs);
    *copy.mutable_attribute() = split->attribute();
    for (int i = 1; i < split->output_size(); ++i)
      copy.add_output(copy.name() + ":" + std::to_string(i));
    known = &copy;
  }
  node.set_input(slot, known->output(find(split->output(), node.input(slot)) -
                                     split->output().begin()));
}

void ParameterRestorer::visit(NodeProto &node) {
  FxNode fx(node);
  StringRef rules = metadataOf(node, "pkg.onnxscript.rewriter.rule_name");
  if (rules.contains("FuseBatchNorm"))
    return keepFusedLayer(node, fx);
  for (int slot = 0; slot < node.input_size(); ++slot) {
    separateSplit(node, fx, slot);
    if (!editor.find(node.input(slot)))
      continue;
    std::string value = restoreUse(node, fx, slot);
    if (value.empty()) {
      value = keep(node.input(slot));
      for (StringRef name : parametersIn(value)) {
        editor.noteReshaped("folded arithmetic into parameters", name);
        kept.insert(name);
      }
    }
    node.set_input(slot, value);
  }
  if (rules.contains("RemoveOptionalBias"))
    restoreBias(node, fx);
  if (isRecurrent(node))
    ++layers[fx.name];
  // Subgraphs are not rewritten, so what they read trains as it is.
  for (const AttributeProto &attribute : node.attribute())
    for (const NodeProto &inner : attribute.g().node())
      for (const std::string &input : inner.input())
        if (!parametersIn(input).empty())
          keep(input);
}

/// A parameter without a trace is usually unused or tied. It was removed if an
/// FX node reads the result of an operation that is gone: a product with a
/// scale of one, or a layer that was merged with an equal one.
void ParameterRestorer::findLosses() {
  StringSet<> present = kept;
  bool lacksLayer = false;
  for (const NodeProto &node : editor.graph.node()) {
    FxNode fx(node);
    for (StringRef value : fx.values) {
      StringRef op = withoutNumber(value);
      if (traced.contains(value) || fx.target.contains("batch_norm"))
        continue;
      lacksLayer |= weightArgumentOf(op) >= 0;
      if (op == "mul" || op == "add" || op == "sub" || op == "div" ||
          op == "getitem")
        scopesWithGaps.insert(fx.scope);
    }
  }
  for (const auto &[name, tensor] : editor.result.tensors) {
    present.insert(tensor.rowsOf);
    present.insert(tensor.ties.begin(), tensor.ties.end());
  }
  auto names = signature.parameters.keys();
  for (StringRef name : std::set<StringRef>(names.begin(), names.end()))
    if (!editor.find(name) && !original.contains(name) &&
        !present.contains(name) &&
        (traced.contains(name) || lacksLayer ||
         scopesWithGaps.contains(name.drop_back(leafOf(name).size()))))
      editor.lose("removed parameters", name);
}

void ParameterRestorer::describeBuffers() {
  // The optimiser gives an equal constant the name of a buffer, and only item()
  // turns a buffer into a size or another argument of an operator. A variable
  // cannot have a name that the train phase gives to a symbol of its own.
  StringSet<> readAsConstants;
  bool readsItems = false;
  for (const NodeProto &node : editor.graph.node()) {
    FxNode fx(node);
    readsItems |= fx.target == "item" || fx.target == "_local_scalar_dense";
    for (const std::string &input : node.input())
      if (signature.buffers.contains(input) &&
          !is_contained(targetsOf(fx), input))
        readAsConstants.insert(input);
  }
  Restoration &result = editor.result;
  auto names = signature.buffers.keys();
  for (StringRef name : std::set<StringRef>(names.begin(), names.end())) {
    if (signature.transient.contains(name))
      continue;
    if (auto known = result.tensors.find(name.str());
        known != result.tensors.end())
      known->second.isLoadable =
          !readsItems && !readAsConstants.contains(name) &&
          !is_contained({"step", "eval", "predict", "loss_scale"}, name);
    else if (traced.contains(name))
      result.lostBuffers.push_back(name.str());
  }
}

void ParameterRestorer::run() {
  for (NodeProto &node : *editor.graph.mutable_node())
    visit(node);
  // Only the optimiser removes anything, and it leaves no Constant node.
  if (none_of(editor.graph.node(), [](const NodeProto &node) {
        return node.op_type() == "Constant";
      }))
    findLosses();
  Restoration &result = editor.result;
  for (const TensorProto &tensor : editor.graph.initializer()) {
    const std::string &name = tensor.name();
    auto known = result.tensors.find(name);
    if (signature.parameters.contains(name) ||
        (known != result.tensors.end() && !known->second.rowsOf.empty()))
      result.tensors[name].isParameter = true;
    else if (!kept.contains(name))
      result.untrained.insert(name);
    if (signature.buffers.contains(name) && !signature.transient.contains(name))
      result.tensors.try_emplace(name);
  }
  describeBuffers();
}

} // namespace

void restoreParameters(GraphEditor &editor, const Signature &signature) {
  ParameterRestorer(editor, signature).run();
}

} // namespace partita::nn::importer
