//===- Interface.cpp - The arguments and results of @forward --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Data and predictions have their samples first, wherever the model has them.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/AbsentValues.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/UnusedNorms.h"
#include "dialects/NN/Import/Importer.h"
#include "dialects/NN/Import/Operators/Expr.h"
#include "runtime/io/TrainingNotes.h"

#include "runtime/io/Json.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/Support/FormatVariadic.h"
#include <nlohmann/json.hpp>

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {

/// Makes dimension `from` of a value dimension `to`, in the name of `what`.
static Value moveDimension(Importer &importer, const std::string &what,
                           Value value, int64_t from, int64_t to) {
  Shape order = to_vector(seq(tensorType(value).getRank()));
  order.erase(order.begin() + from);
  order.insert(order.begin() + to, from);
  onnx::NodeProto none;
  GraphNode node{&none, what, 0, {}, what};
  NodeContext context(importer, node);
  return Expr(context, value).transpose(order).value();
}

void Importer::createFunction() {
  builder.setInsertionPointToEnd(module->getBody());
  function = builder.create<func::FuncOp>(
      NameLoc::get(builder.getStringAttr(modelNameOf(*module->getName()))),
      "forward", builder.getFunctionType({}, {}));
  builder.setInsertionPointToEnd(function.addEntryBlock());
  for (const DataInput &input : data.inputs) {
    const std::string &name = input.proto->name();
    auto value = std::make_shared<OnnxValue>();
    value->name = name;
    value->type = input.type;
    value->origin = "the model's inputs";
    define(name, value);
    if (input.value) {
      value->constant = std::make_shared<const Constant>(*input.value);
      continue;
    }
    int64_t axis = input.batchAxis.value_or(0);
    Shape shape(input.type.getShape());
    if (axis > 0)
      shape = joined({shape[axis], withoutAxes(shape, axis)});
    unsigned index = function.getNumArguments();
    function.insertArgument(index, input.type.clone(shape), {},
                            function.getLoc());
    function.setArgAttr(index, kNameAttr, builder.getStringAttr(name));
    if (input.batchAxis || data.tracedBatch == 1)
      function.setArgAttr(index, kBatchDimAttr, builder.getI64IntegerAttr(0));
    value->value = function.getArgument(index);
    if (axis == 0)
      continue;
    value->value = moveDimension(*this, name, value->value, 0, axis);
    reporter.finding("input " + quote(name) + " has the batch in dimension " +
                     Twine(axis) + ", but its data has the samples first");
  }
}

std::string Importer::adviseOnInputs(Value value) const {
  llvm::SetVector<Value> sources;
  if (value)
    sources.insert(value);
  std::string flags;
  for (size_t i = 0; i < sources.size(); ++i) {
    if (auto read = sources[i].getDefiningOp<ReadOp>();
        read && lacksValues(variableOf(read.getVariable())))
      return "; it depends on " + quote(read.getVariable()) +
             ", which the module had on the meta device; give that its values "
             "before the export";
    if (Operation *op = sources[i].getDefiningOp())
      sources.insert(op->operand_begin(), op->operand_end());
    else if (shapeOf(sources[i]).size() > 1)
      return "";
    else
      flags += " --set-input " +
               quote(nameOfInput(cast<BlockArgument>(sources[i])) + "=VALUE");
  }
  return flags.empty() ? "" : "; it is known with" + flags;
}

void Importer::putSamplesFirst(ArrayRef<const onnx::ValueInfoProto *> outputs) {
  auto symbolOf = [](const onnx::ValueInfoProto *value, int64_t axis) {
    const onnx::TensorShapeProto &shape = value->type().tensor_type().shape();
    return axis < shape.dim_size() ? shape.dim(int(axis)).dim_param() : "";
  };
  BatchFactors batches(function);
  Operation *exit = function.front().getTerminator();
  builder.setInsertionPoint(exit);
  for (auto [result, output] : zip_equal(exit->getOpOperands(), outputs)) {
    std::optional<Factor> batch = batches.of(result.get());
    if (!batch || batch->dim == 0 || batch->outer * batch->inner != 1 ||
        (data.batch == 1 && shapeOf(result.get())[0] == 1))
      continue;
    // The file has to show that it means a batch there.
    std::string symbol = symbolOf(output, batch->dim);
    if (any_of(data.inputs, [&](const DataInput &input) {
          return input.batchAxis > 0 ||
                 (!symbol.empty() && symbol == symbolOf(input.proto, 0));
        }))
      result.set(
          moveDimension(*this, output->name(), result.get(), batch->dim, 0));
  }
}

void Importer::learnTargets() {
  BatchFactors batches(function);
  auto &targets = lessons.targets.emplace();
  for (const auto &[node, value] : reshapes) {
    Shape &shape = targets[node] = Shape(shapeOf(value));
    if (std::optional<Factor> batch = batches.of(value))
      shape[batch->dim] =
          productOf({batch->outer, options.batch, batch->inner});
  }
  lessons.mustRepeat = true;
}

void Importer::blameShapes() {
  if (lessons.targets) {
    reporter.error("the file was exported for a fixed batch of " +
                   Twine(data.tracedBatch) +
                   ", which its shapes rely on; train it with --batch " +
                   Twine(data.tracedBatch) +
                   ", or export it with a dynamic batch or a batch of 1");
  } else if (const DataInput *input = data.findOverruled()) {
    int axis = int(input->overruledAxes.front());
    reporter.error(
        "dimension " + Twine(axis) + " of input " +
        quote(input->proto->name()) + " is fixed to " +
        Twine(
            input->proto->type().tensor_type().shape().dim(axis).dim_value()) +
        ", which the graph may rely on, but --shape sets it to " +
        Twine(input->type.getDimSize(axis)) + "; try the declared size");
  }
}

void Importer::recordOpenAxes(ArrayRef<const onnx::ValueInfoProto *> outputs,
                              ValueRange results) {
  // A graph that has taken another batch without any change takes all.
  bool opensBatch = lessons.targets && lessons.targets->empty();
  int64_t ownBatch = data.tracedBatch > 0 ? data.tracedBatch : data.batch;
  Json open = Json::object();
  auto record = [&](const onnx::ValueInfoProto &value, ArrayRef<int64_t> axes) {
    if (isUtf8(value.name()))
      open[value.name()] = axes.vec();
  };
  for (const DataInput &input : data.inputs) {
    Shape axes(input.overruledAxes);
    for (int64_t axis : axes)
      if (input.proto->type()
              .tensor_type()
              .shape()
              .dim(int(axis))
              .dim_value() == 1)
        reporter.finding(
            "--shape enlarges dimension " + Twine(axis) + " of input " +
            quote(input.proto->name()) +
            " from 1; a graph for one frame of a stream may then apply the "
            "result of one frame to all, so check its outputs at that size");
    if (opensBatch && input.batchAxis)
      axes.push_back(*input.batchAxis);
    record(*input.proto, axes);
  }
  for (auto [output, result] : zip_equal(outputs, results)) {
    const auto &declared = output->type().tensor_type().shape().dim();
    Shape axes;
    for (auto [axis, size] :
         enumerate(shapeOf(result).take_front(declared.size()))) {
      int64_t was = declared[int(axis)].dim_value();
      bool isBatch = axis == 0 && was == ownBatch && !data.lacksBatch();
      // A Reshape to [-1, features] takes a larger sample for several.
      if (isBatch && size != data.batch) {
        reporter.error("output " + quote(output->name()) + " has " +
                       Twine(size) + " rows for a batch of " +
                       Twine(data.batch));
        return blameShapes();
      }
      if (was > 0 && was != size && (!isBatch || opensBatch))
        axes.push_back(int64_t(axis));
    }
    record(*output, axes);
  }
  addSetting(*module, kOpenAxesNote, dumpJson(open));
  reporter.finding(
      "--shape overrules declared sizes, which the trained file leaves open");
}

void Importer::finishFunction() {
  assignWrittenTensors();
  if (reporter.failed())
    return;
  SmallVector<Value> results;
  SmallVector<const onnx::ValueInfoProto *> outputs;
  for (const onnx::ValueInfoProto *output : graph.getOutputs()) {
    const std::string &name = output->name();
    if (file.restoration.writes.count(name))
      continue;
    if (statisticResults.contains(name)) {
      reporter.finding("output " + quote(name) +
                       " is an updated running statistic; the training step "
                       "updates it in place, so it is no output here");
      continue;
    }
    std::shared_ptr<OnnxValue> value = lookup(name);
    Location loc = NameLoc::get(builder.getStringAttr(name));
    if (!value)
      return;
    Value result = materialize(*value, Purpose::other, loc);
    if (!result)
      return;
    results.push_back(result);
    outputs.push_back(output);
  }
  builder.create<func::ReturnOp>(NameLoc::get(builder.getStringAttr("outputs")),
                                 results);
  if (data.findOverruled())
    recordOpenAxes(outputs, results);
  checkLossesAreMeans();
  if (data.tracedBatch == 1)
    mapOverSamples(function, data, options.batch);
  else
    putSamplesFirst(outputs);
  Block &body = function.front();
  function.setType(builder.getFunctionType(
      body.getArgumentTypes(), body.getTerminator()->getOperandTypes()));
  for (auto [index, output] : enumerate(outputs))
    function.setResultAttr(index, kNameAttr,
                           builder.getStringAttr(output->name()));

  // Folding and decompositions leave operations behind that nothing reads.
  for (Operation &op : make_early_inc_range(reverse(body)))
    if (!isa<ReadOp>(op) && isDead(&op))
      op.erase();
  limitInputs(function);
}

} // namespace partita::nn::importer
