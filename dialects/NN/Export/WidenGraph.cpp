//===- WidenGraph.cpp - A 16-bit graph in float32 -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// ONNX operators take operands of one type, so a weight in float32 needs a
// graph in float32. Constants, type attributes and declared types are
// converted. A value that has to keep its 16 bits gets a Cast node to or from a
// twin, which takes its place in all other nodes. With a trained w and a frozen
// b,
//
//   y = Add(MatMul(x, w), b)
//
// becomes
//
//   x/float32 = Cast(x)
//   b/float32 = Cast(b)
//   y/float32 = Add(MatMul(x/float32, w), b/float32)
//   y = Cast(y/float32)
//
// Training has computed in float32 too, so this is the function that it fitted.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/WidenGraph.h"

#include "dialects/NN/IR/TensorBytes.h"
#include "dialects/NN/Import/Files/StoredTensors.h"

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {
namespace {

class GraphWidener {
public:
  GraphWidener(ModelProto &model, const ModelFile &file)
      : model(model), main(*model.mutable_graph()), file(file) {}

  Error run() {
    forEachGraph(main, [&](GraphProto &graph) { collectNames(graph); });
    addCasts();
    forEachGraph(main, [&](GraphProto &graph) { widen(graph); });
    for (FunctionProto &function : *model.mutable_functions())
      widen(function);
    for (NodeProto &node : *main.mutable_node())
      *before.Add() = std::move(node);
    before.MergeFrom(after);
    main.mutable_node()->Swap(&before);
    return fault.empty() ? Error::success() : createStringError(fault);
  }

private:
  using Nodes = google::protobuf::RepeatedPtrField<NodeProto>;

  void collectNames(const GraphProto &graph) {
    for (const ValueInfoProto &input : graph.input())
      names.insert(input.name());
    for (const TensorProto &tensor : graph.initializer())
      names.insert(tensor.name());
    for (const NodeProto &node : graph.node())
      names.insert(node.output().begin(), node.output().end());
  }

  /// Returns the name of the float32 twin of a value.
  const std::string &addTwin(const std::string &name) {
    std::string twin = name + "/float32";
    while (!names.insert(twin).second)
      twin += "_";
    return twins[name] = twin;
  }

  static void addCast(Nodes &nodes, const std::string &from,
                      const std::string &to, int dataType) {
    NodeProto &node = *nodes.Add();
    node.set_op_type("Cast");
    node.add_input(from);
    node.add_output(to);
    AttributeProto &attribute = *node.add_attribute();
    attribute.set_name("to");
    attribute.set_type(AttributeProto::INT);
    attribute.set_i(dataType);
  }

  void addCasts() {
    // An initializer that is an input too has the initializer's type.
    StringSet<> given;
    auto castGiven = [&](const std::string &name, int dataType) {
      if (given.insert(name).second && isHalfType(dataType))
        addCast(before, name, addTwin(name), TensorProto::FLOAT);
    };
    for (const TensorProto &tensor : main.initializer())
      castGiven(tensor.name(), tensor.data_type());
    for (const ValueInfoProto &input : main.input())
      castGiven(input.name(), input.type().tensor_type().elem_type());
    for (const ValueInfoProto &output : main.output())
      if (int dataType = output.type().tensor_type().elem_type();
          given.insert(output.name()).second && isHalfType(dataType))
        addCast(after, addTwin(output.name()), output.name(), dataType);
  }

  void rename(std::string &name) const {
    if (auto twin = twins.find(name); twin != twins.end())
      name = twin->second;
  }

  static void widen(TypeProto &type) {
    if (isHalfType(type.tensor_type().elem_type()))
      type.mutable_tensor_type()->set_elem_type(TensorProto::FLOAT);
    else if (type.has_sequence_type())
      widen(*type.mutable_sequence_type()->mutable_elem_type());
    else if (type.has_optional_type())
      widen(*type.mutable_optional_type()->mutable_elem_type());
  }

  void widen(TensorProto &tensor) {
    if (!isHalfType(tensor.data_type()))
      return;
    Expected<std::string> bytes = file.getBytes(tensor);
    if (!bytes) {
      fault = "a constant cannot be read: " + toString(bytes.takeError());
      return;
    }
    mlir::MLIRContext *context = file.getContext();
    tensor.clear_int32_data();
    tensor.set_raw_data(convertFloats(*bytes,
                                      storedTypeOf(context, tensor.data_type()),
                                      mlir::Float32Type::get(context)));
    tensor.set_data_type(TensorProto::FLOAT);
  }

  void widen(AttributeProto &attribute) {
    static constexpr StringLiteral kNameTypes[] = {
        "dtype",     "output_datatype",   "output_dtype",
        "precision", "softmax_precision", "stash_type",
        "to"};
    if (is_contained(kNameTypes, attribute.name()) && isHalfType(attribute.i()))
      attribute.set_i(TensorProto::FLOAT);
    if (attribute.has_t())
      widen(*attribute.mutable_t());
    if (attribute.has_sparse_tensor())
      widen(*attribute.mutable_sparse_tensor()->mutable_values());
    if (attribute.has_tp())
      widen(*attribute.mutable_tp());
  }

  void widen(GraphProto &graph) {
    bool isMain = &graph == &main;
    for (auto *values : {graph.mutable_input(), graph.mutable_output(),
                         graph.mutable_value_info()})
      for (ValueInfoProto &value : *values) {
        if (isMain && twins.contains(value.name()))
          continue;
        rename(*value.mutable_name());
        if (value.has_type())
          widen(*value.mutable_type());
      }
    if (!isMain)
      for (TensorProto &tensor : *graph.mutable_initializer()) {
        rename(*tensor.mutable_name());
        widen(tensor);
      }
    for (SparseTensorProto &sparse : *graph.mutable_sparse_initializer())
      widen(*sparse.mutable_values());
    for (NodeProto &node : *graph.mutable_node()) {
      for (auto *values : {node.mutable_input(), node.mutable_output()})
        for (std::string &name : *values)
          rename(name);
      for (AttributeProto &attribute : *node.mutable_attribute())
        widen(attribute);
    }
  }

  void widen(FunctionProto &function) {
    // A function sees no value of the main graph, so nothing is renamed.
    twins.clear();
    for (AttributeProto &attribute : *function.mutable_attribute_proto())
      widen(attribute);
    GraphProto body;
    auto exchange = [&] {
      body.mutable_node()->Swap(function.mutable_node());
      body.mutable_value_info()->Swap(function.mutable_value_info());
    };
    exchange();
    forEachGraph(body, [&](GraphProto &graph) { widen(graph); });
    exchange();
  }

  ModelProto &model;
  GraphProto &main;
  const ModelFile &file;
  StringSet<> names;
  /// The values that keep 16 bits, and what the nodes use in their place.
  StringMap<std::string> twins;
  /// The Cast nodes around those of the main graph.
  Nodes before, after;
  std::string fault;
};

} // namespace

Error widenGraph(ModelProto &model, const ModelFile &file) {
  return GraphWidener(model, file).run();
}

} // namespace partita::nn::importer
