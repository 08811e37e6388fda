//===- ConverterLosses.cpp - What a converter has removed -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A converter for serving folds batch norms, and drops the biases of a new
// model because they are 0. Only names and values still tell of that.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Files/StoredTensors.h"
#include "dialects/NN/Import/Operators/Expr.h"
#include "dialects/NN/Import/Restoration/RestorePasses.h"

#include <cmath>

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {

static bool namesBatchNorm(StringRef name) {
  return any_of(
      ArrayRef<StringRef>({"batchnorm", "batch_norm", "_bn", "BnFusion"}),
      [&](StringRef part) { return name.contains_insensitive(part); });
}

/// True if a matrix or filter just fills the range of Glorot's uniform rule,
/// which the first steps of training would make it leave.
static bool isUntrained(const ModelFile &file, const TensorProto &tensor) {
  constexpr int64_t kLeast = 32, kSample = 4096;
  std::vector<float> values = floatsOf(file, tensor, kSample);
  if (tensor.dims_size() < 2 || values.size() < kLeast)
    return false;
  double fans = double(tensor.dims(0) + tensor.dims(1)) *
                double(productOf(dimsOf(tensor).drop_front(2)));
  auto [low, high] = std::minmax_element(values.begin(), values.end());
  double filled = std::max(-*low, *high) / std::sqrt(6 / fans);
  return filled < 1 + 1e-6 && filled > 1 - 6.0 / double(values.size());
}

void findConverterLosses(const ModelFile &file, GraphEditor &editor) {
  SmallVector<StringRef> untrained;
  StringSet<> products;
  bool hasBias = false;
  for (const NodeProto &node : editor.graph.node()) {
    StringRef op = node.op_type();
    op.consume_front("Fused");
    bool isLayer = op == "MatMul" || op == "Gemm" || op.starts_with("Conv");
    bool followsLayer = any_of(node.input(), [&](StringRef input) {
      return products.contains(input);
    });
    if (isLayer || (followsLayer && (op == "Reshape" || op == "Transpose")))
      products.insert(node.output().begin(), node.output().end());
    for (auto [slot, input] : enumerate(node.input())) {
      const TensorProto *tensor = editor.find(input);
      if (!tensor || tensor->dims_size() == 0)
        continue;
      bool isShift = op == "Add" || (isLayer && slot == 2);
      hasBias |= isShift && (isLayer || followsLayer);
      // Keras's layer norm calls its last steps "batchnorm", too.
      if (isShift && namesBatchNorm(input) &&
          !StringRef(input).contains("ReadVariable"))
        editor.noteReshaped(kFoldedBatchNorm, input);
      else if (isLayer && slot == 1 && !hasBias && isUntrained(file, *tensor))
        untrained.push_back(input);
    }
  }
  if (!hasBias)
    for (StringRef name : untrained)
      editor.noteReshaped(
          "seems to have dropped the biases and scales of an untrained "
          "model, which were all 0 or 1",
          name);
}

} // namespace partita::nn::importer
