//===- DoctorModel.cpp - The model that partita doctor trains -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "DoctorModel.h"
#include "onnx.pb.h"
#include <cmath>
#include <vector>

namespace partita::driver {

using Dims = std::vector<int64_t>;

static void describe(onnx::ValueInfoProto &value, const char *name,
                     const Dims &dims) {
  value.set_name(name);
  auto &tensor = *value.mutable_type()->mutable_tensor_type();
  tensor.set_elem_type(onnx::TensorProto::FLOAT);
  for (int64_t size : dims)
    tensor.mutable_shape()->add_dim()->set_dim_value(size);
}

static void addWeight(onnx::GraphProto &graph, const char *name,
                      const Dims &dims) {
  onnx::TensorProto &weight = *graph.add_initializer();
  weight.set_name(name);
  weight.set_data_type(onnx::TensorProto::FLOAT);
  int64_t elements = 1;
  for (int64_t size : dims) {
    weight.add_dims(size);
    elements *= size;
  }
  for (int64_t i = 0; i < elements; ++i)
    weight.add_float_data(float(0.1 * std::sin(double(i * i))));
}

static void addNode(onnx::GraphProto &graph, const char *type,
                    const std::vector<const char *> &inputs,
                    const char *output) {
  onnx::NodeProto &node = *graph.add_node();
  node.set_op_type(type);
  node.set_name(output);
  for (const char *input : inputs)
    node.add_input(input);
  node.add_output(output);
}

std::string tinyModel() {
  constexpr int64_t kBatch = 16, kClasses = 10;
  onnx::ModelProto model;
  model.set_ir_version(8);
  model.add_opset_import()->set_version(17);
  onnx::GraphProto &graph = *model.mutable_graph();
  graph.set_name("doctor");
  describe(*graph.add_input(), "image", {kBatch, 3, 6, 6});
  describe(*graph.add_output(), "scores", {kBatch, kClasses});
  addWeight(graph, "filter", {8, 3, 3, 3});
  addWeight(graph, "first", {128, 64});
  addWeight(graph, "second", {64, kClasses});
  addNode(graph, "Conv", {"image", "filter"}, "features");
  addNode(graph, "Flatten", {"features"}, "flat");
  addNode(graph, "MatMul", {"flat", "first"}, "hidden");
  addNode(graph, "Tanh", {"hidden"}, "active");
  addNode(graph, "MatMul", {"active", "second"}, "scores");
  return model.SerializeAsString();
}

} // namespace partita::driver
