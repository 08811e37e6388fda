//===- GraphEditor.cpp - Rewriting the initializers of a graph ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Nodes are inserted at the end, so that callers can edit while they iterate.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Restoration/GraphEditor.h"

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {

int64_t intAttributeOf(const NodeProto &node, StringRef name, int64_t absent) {
  for (const AttributeProto &attribute : node.attribute())
    if (attribute.name() == name)
      return attribute.i();
  return absent;
}

void setIntAttribute(NodeProto &node, StringRef name, int64_t value) {
  auto &attributes = *node.mutable_attribute();
  auto found =
      find_if(attributes, [&](auto &each) { return each.name() == name; });
  AttributeProto &attribute =
      found == attributes.end() ? *attributes.Add() : *found;
  attribute.set_name(name.str());
  attribute.set_type(AttributeProto::INT);
  attribute.set_i(value);
}

GraphEditor::GraphEditor(ModelFile &file, Restoration &result)
    : graph(*file.getModel().mutable_graph()), result(result), file(file) {
  for (const TensorProto &tensor : graph.initializer()) {
    taken[tensor.name()];
    if (isa_and_present<mlir::FloatType>(
            storedTypeOf(file.getContext(), tensor.data_type())) &&
        !is_contained(tensor.dims(), 0) &&
        expectedToStdOptional(file.getInitialValue(tensor)))
      weights[tensor.name()] = &tensor;
  }
  for (const NodeProto &node : graph.node())
    for (const std::string &output : node.output())
      taken[output];
}

std::string GraphEditor::bytesOf(const TensorProto &tensor) const {
  return expectedToStdOptional(file.getBytes(tensor)).value_or("");
}

int64_t GraphEditor::widthOf(const TensorProto &tensor) const {
  return storedTypeOf(file.getContext(), tensor.data_type())
             .getIntOrFloatBitWidth() /
         8;
}

bool GraphEditor::isSplat(const TensorProto &tensor) const {
  std::string bytes = bytesOf(tensor);
  // A tensor without values has no bytes.
  return !bytes.empty() &&
         StringRef(bytes).starts_with(StringRef(bytes).substr(widthOf(tensor)));
}

std::string GraphEditor::freshName(const Twine &stem) {
  std::string name = stem.str();
  while (!taken.try_emplace(name).second)
    name = stem.str() + "_" + std::to_string(++taken[stem.str()]);
  return name;
}

TensorProto &GraphEditor::addInitializer(const std::string &name, int dataType,
                                         ArrayRef<int64_t> shape) {
  TensorProto &tensor = *graph.add_initializer();
  tensor.set_name(name);
  tensor.set_data_type(dataType);
  tensor.mutable_dims()->Assign(shape.begin(), shape.end());
  return tensor;
}

std::string GraphEditor::restore(const std::string &name,
                                 const TensorProto &source,
                                 ArrayRef<int64_t> shape, bool transposed) {
  if (name == source.name() && !transposed)
    return name;
  const TensorProto *tensor = find(name);
  if (!tensor) {
    TensorProto &copy = *graph.add_initializer() = source;
    copy.set_name(name);
    copy.mutable_dims()->Assign(shape.begin(), shape.end());
    if (transposed)
      file.setTransposed(copy);
    tensor = weights[name] = &copy;
    result.tensors[name].isNew = true;
  }
  if (transposed ? dimsOf(*tensor) != shape
                 : mlir::ShapedType::getNumElements(dimsOf(*tensor)) !=
                       mlir::ShapedType::getNumElements(shape))
    return "";
  std::vector<std::string> &sources = result.tensors[name].sources;
  if (!is_contained(sources, source.name()))
    sources.push_back(source.name());
  std::string value = name;
  if (tensor->data_type() != source.data_type()) {
    NodeProto &cast = addNode("Cast", {value});
    setIntAttribute(cast, "to", source.data_type());
    value = cast.output(0);
  }
  if (!transposed)
    return dimsOf(*tensor) == dimsOf(source) ? value
                                             : reshape(value, dimsOf(source));
  value = addNode("Transpose", {value}).output(0);
  result.transposes.insert(value);
  return value;
}

std::string GraphEditor::restoreTransposed(const std::string &name,
                                           const TensorProto &source) {
  if (source.dims_size() != 2)
    return "";
  return restore(name, source, {source.dims(1), source.dims(0)},
                 /*transposed=*/true);
}

ModuleTensor &GraphEditor::define(const std::string &name,
                                  const TensorProto &source,
                                  ArrayRef<int64_t> shape,
                                  const std::string &bytes) {
  TensorProto &tensor = addInitializer(name, source.data_type(), shape);
  tensor.set_raw_data(bytes);
  weights[name] = &tensor;
  ModuleTensor &entry = result.tensors[name];
  entry.isNew = true;
  entry.isView = false;
  entry.sources = {source.name()};
  return entry;
}

void GraphEditor::rename(const std::string &from, const std::string &to) {
  if (!taken.try_emplace(to).second)
    return;
  for (TensorProto &tensor : *graph.mutable_initializer())
    if (tensor.name() == from)
      tensor.set_name(to);
  for (ValueInfoProto &input : *graph.mutable_input())
    if (input.name() == from)
      input.set_name(to);
  NodeProto &alias = added[nullptr].emplace_front();
  alias.set_op_type("Identity");
  alias.add_input(to);
  alias.add_output(from);
  ModuleTensor &entry = result.tensors[to] =
      result.tensors.extract(from).mapped();
  entry.isNew = true;
  entry.sources.insert(entry.sources.begin(), from);
  if (result.untrained.contains(from))
    result.untrained.insert(to);
}

std::string GraphEditor::constantCopy(const TensorProto &source) {
  TensorProto &copy = *graph.add_initializer() = source;
  copy.set_name(freshName("constant"));
  result.untrained.insert(copy.name());
  result.sharedWithConstants.insert(source.name());
  return copy.name();
}

std::string GraphEditor::ints(ArrayRef<int64_t> values) {
  TensorProto &tensor =
      addInitializer(freshName("constant"), TensorProto::INT64,
                     static_cast<int64_t>(values.size()));
  tensor.mutable_int64_data()->Assign(values.begin(), values.end());
  return tensor.name();
}

std::string GraphEditor::scalar(float value) {
  TensorProto &tensor =
      addInitializer(freshName("constant"), TensorProto::FLOAT, {});
  tensor.add_float_data(value);
  result.untrained.insert(tensor.name());
  return tensor.name();
}

std::string GraphEditor::boolean(bool value) {
  TensorProto &tensor =
      addInitializer(freshName("constant"), TensorProto::BOOL, {});
  tensor.add_int32_data(value);
  return tensor.name();
}

NodeProto &GraphEditor::addNode(StringRef opType, ArrayRef<std::string> inputs,
                                const NodeProto *user) {
  NodeProto &node = added[user].emplace_back();
  node.set_op_type(opType.str());
  for (const std::string &input : inputs)
    node.add_input(input);
  node.set_name(freshName("restored_" + opType));
  node.add_output(node.name());
  return node;
}

std::string GraphEditor::reshape(const std::string &value,
                                 ArrayRef<int64_t> shape) {
  SmallVector<int64_t> target(shape);
  if (!target.empty())
    target.front() = -1;
  return addNode("Reshape", {value, ints(target)}).output(0);
}

static void addOnce(std::vector<std::string> &names, StringRef name) {
  if (!is_contained(names, name))
    names.push_back(name.str());
}

void GraphEditor::lose(StringRef what, StringRef name) {
  addOnce(result.lost[what.str()], name);
}

void GraphEditor::noteReshaped(StringRef what, StringRef name) {
  addOnce(result.reshaped[what.str()], name);
}

static void eraseReads(const GraphProto &graph, StringSet<> &names) {
  for (const ValueInfoProto &output : graph.output())
    names.erase(output.name());
  for (const NodeProto &node : graph.node()) {
    for (const std::string &input : node.input())
      names.erase(input);
    for (const AttributeProto &attribute : node.attribute())
      if (attribute.has_g())
        eraseReads(attribute.g(), names);
  }
}

void GraphEditor::finish() {
  google::protobuf::RepeatedPtrField<NodeProto> nodes;
  auto insertBefore = [&](const NodeProto *user) {
    if (auto found = added.find(user); found != added.end())
      for (NodeProto &node : found->second)
        nodes.Add()->Swap(&node);
  };
  insertBefore(nullptr);
  for (NodeProto &node : *graph.mutable_node()) {
    insertBefore(&node);
    if (node.has_op_type() || node.output_size() > 0)
      nodes.Add()->Swap(&node);
  }
  graph.mutable_node()->Swap(&nodes);

  StringSet<> replaced;
  for (const auto &[name, tensor] : result.tensors)
    replaced.insert(tensor.sources.begin(), tensor.sources.end());
  eraseReads(graph, replaced);
  auto isReplaced = [&](const auto &value) {
    return replaced.contains(value.name());
  };
  erase_if(*graph.mutable_initializer(), isReplaced);
  erase_if(*graph.mutable_input(), isReplaced);
  erase_if(*graph.mutable_value_info(), isReplaced);
  weights.clear();
}

} // namespace partita::nn::importer
