//===- SummedLoss.cpp - A loss of one sample that is no mean --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A file with a fixed batch of 1 is computed for each sample alone, and its
// loss is averaged over the samples. That is the model's loss only if the model
// takes a mean, too. With one sample, a sum and a mean have the same value and
// the same IR, so this looks at the operators of the file.
//
// The search goes back from the loss through the arithmetic on single numbers.
// For example, in `mse.mean() + 0.1 * kl.sum()` it finds the ReduceSum, whose
// term a batch of 32 would make 32 times too small. It ends at a division by a
// constant, which may be the size of the batch.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Signature.h"
#include "dialects/NN/Import/Importer.h"
#include "llvm/ADT/SetVector.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {

/// True if the node `proto` adds up the samples of its operand `x`, or weighs
/// them by their classes. Its result `y` is one number.
static bool sumsSamples(const onnx::NodeProto &proto, const OnnxValue &x,
                        const OnnxValue &y) {
  auto attribute = [&](StringRef name) {
    return find_if(proto.attribute(),
                   [&](const auto &each) { return each.name() == name; });
  };
  auto hasInput = [&](int i) {
    return proto.input_size() > i && !proto.input(i).empty();
  };
  if (proto.op_type() == "ReduceSum")
    return is_contained(x.type.getShape(), 1) &&
           (y.type.getRank() == 0 ||
            (!hasInput(1) && attribute("axes") == proto.attribute().end()));
  if (proto.op_type() != "SoftmaxCrossEntropyLoss" &&
      proto.op_type() != "NegativeLogLikelihoodLoss")
    return false;
  auto reduction = attribute("reduction");
  if (reduction == proto.attribute().end() || reduction->s() == "mean")
    return hasInput(2);
  return reduction->s() == "sum";
}

/// Returns a node by which the tensor `loss` sums the samples, or null.
static const GraphNode *findSumOfSamples(Importer &importer, StringRef loss) {
  StringMap<const GraphNode *> producers;
  for (const GraphNode &node : importer.graph.getNodes())
    for (const std::string &result : node.proto->output())
      producers[result] = &node;
  auto dependsOnData = [&](StringRef name) {
    std::shared_ptr<OnnxValue> value = importer.lookup(name);
    return value && value->kind == ValueKind::tensor && value->value &&
           !argumentsBehind(value->value).empty();
  };
  llvm::SetVector<StringRef> names;
  names.insert(loss);
  for (size_t i = 0; i < names.size(); ++i) {
    const GraphNode *node = producers.lookup(names[i]);
    if (!node || node->proto->input().empty() || !dependsOnData(names[i]))
      continue;
    const onnx::NodeProto &proto = *node->proto;
    const std::shared_ptr<OnnxValue> result = importer.lookup(names[i]);
    if (result->type.getNumElements() != 1)
      continue;
    if (dependsOnData(proto.input(0)) &&
        sumsSamples(proto, *importer.lookup(proto.input(0)), *result))
      return node;
    if (proto.op_type() == "Div"
            ? dependsOnData(proto.input(1))
            : is_contained<StringRef>({"Add", "Sub", "Mul", "Neg", "Sum",
                                       "Identity", "Cast", "Reshape", "Squeeze",
                                       "Unsqueeze"},
                                      proto.op_type()))
      names.insert(proto.input().begin(), proto.input().end());
  }
  return nullptr;
}

void Importer::checkLossesAreMeans() {
  if (data.tracedBatch != 1 || options.batch < 2 || data.lacksBatch())
    return;
  for (const onnx::ValueInfoProto *output : graph.getOutputs()) {
    const std::string &name = output->name();
    if (options.trainedOutput != name &&
        !is_contained(options.lossTensors, name))
      continue;
    if (const GraphNode *sum = findSumOfSamples(*this, name))
      report.objections.push_back(
          "output " + quote(name) +
          " was traced for one sample, so it would be averaged over the "
          "samples, although " +
          sum->describe() +
          " sums or weighs them; export it with a dynamic batch, or train with "
          "--batch 1");
  }
}

} // namespace partita::nn::importer
