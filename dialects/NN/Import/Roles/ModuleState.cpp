//===- ModuleState.cpp - What a run passes on besides its parameters ------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The state dict of a PyTorch module has more than the step reads: unused
// layers, counters, and buffers that the import has folded. They become buffers
// without readers, so that programs can load, check and save them.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/AbsentValues.h"
#include "dialects/NN/Import/Importer.h"

#include "dialects/NN/IR/Adapters.h"
#include "dialects/NN/IR/Pretrained.h"
#include "dialects/NN/IR/UnusedNorms.h"
#include "dialects/NN/Import/Files/HubSource.h"
#include "dialects/NN/Import/Restoration/TorchMetadata.h"
#include "runtime/io/Json.h"
#include "runtime/io/PixelNotes.h"
#include "runtime/io/TrainingNotes.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/xxhash.h"
#include <nlohmann/json.hpp>

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {

/// Returns the operations whose results only eval mode chooses.
static llvm::DenseSet<Operation *> findEvalOnly(Block &forward) {
  llvm::DenseSet<Operation *> found;
  auto isOfEval = [&](OpOperand &use) {
    auto select = dyn_cast<SelectOp>(use.getOwner());
    return found.contains(use.getOwner()) ||
           (select && select.getCondition().getDefiningOp<IsTrainingOp>() &&
            &use == &select.getBMutable());
  };
  for (Operation &op : reverse(forward))
    if (!op.use_empty() && !op.hasAttr(kUnusedNormAttr) &&
        all_of(op.getUses(), isOfEval))
      found.insert(&op);
  return found;
}

/// Returns how often a step updates the running statistics that `read` gives.
static int64_t countUpdates(Value read,
                            const llvm::DenseSet<Operation *> &evalOnly) {
  return !read ? 0 : count_if(read.getUsers(), [&](Operation *user) {
    auto norm = dyn_cast<BatchNormOp>(user);
    return norm && norm.getMode() != BatchNormMode::frozen &&
           !evalOnly.contains(user);
  });
}

void Importer::completeState() {
  OpBuilder::InsertionGuard guard(builder);
  builder.setInsertionPoint(function);
  llvm::DenseSet<Operation *> evalOnly = findEvalOnly(function.front());
  SmallVector<StringRef> lost(file.restoration.lostBuffers.begin(),
                              file.restoration.lostBuffers.end());
  for (const auto &entry : file.restoration.tensors) {
    const std::string &name = entry.first;
    std::shared_ptr<OnnxValue> used = values.lookup(name);
    bool isFolded = used && used->constant;
    if (auto known = variableIndex.find(name); known != variableIndex.end()) {
      VariableOp variable = variables[known->second].op;
      if (isFolded && variable.getRole() == Role::buffer)
        variable->setAttr(kFoldedAttr, builder.getUnitAttr());
      continue;
    }
    // The optimiser may have given a counter's name to a constant 0.
    StringRef norm = name;
    bool isCounter = norm.consume_back("num_batches_tracked");
    const onnx::TensorProto *tensor = graph.getInitializer(name);
    if (!tensor || (isCounter && isFolded) || !entry.second.rowsOf.empty())
      continue;
    std::optional<RankedTensorType> type =
        expectedToStdOptional(file.getType(*tensor));
    std::optional<Attribute> initial =
        expectedToStdOptional(file.getInitialValue(*tensor));
    if (!type || !initial || type->getNumElements() == 0 ||
        type->getElementType().isUnsignedInteger()) {
      if (isFolded)
        lost.push_back(name);
      continue;
    }
    // The suffix keeps a buffer that is called "step" apart from the function.
    auto variable = builder.create<VariableOp>(
        NameLoc::get(builder.getStringAttr(name)), name + "@unread",
        Role::buffer, *type, *initial);
    OnnxValue value;
    value.name = name;
    value.tensor = tensor;
    restoreVariable(variable, value, file);
    variable->setAttr(kUnreadAttr, builder.getStringAttr(name));
    if (isFolded)
      variable->setAttr(kFoldedAttr, builder.getUnitAttr());
    if (!isCounter || type->getRank() != 0 ||
        !type->getElementType().isInteger(64))
      continue;
    // Like its running statistics, the counter of a batch norm begins anew.
    if (lacksValues(variable) && !options.init.empty())
      variable.setInitialAttr(builder.getZeroAttr(*type));
    if (int64_t calls =
            countUpdates(reads.lookup((norm + "running_mean").str()), evalOnly))
      variable->setAttr(kPerStepAttr, builder.getI64IntegerAttr(calls));
  }
  if (!lost.empty())
    (*module)->setAttr(kLostBuffersAttr, builder.getStrArrayAttr(lost));
}

std::string digestOfGraph(const ModelFile &file) {
  std::string text;
  auto add = [&](StringRef part) {
    text += utohexstr(xxh3_64bits(part)) + ' ';
  };
  const onnx::GraphProto &graph = file.getModel().graph();
  for (const onnx::NodeProto &node : graph.node()) {
    add(node.op_type());
    for (const std::string &input : node.input())
      add(input);
    for (const onnx::AttributeProto &attribute : node.attribute())
      add(attribute.has_t()
              ? expectedToStdOptional(file.getBytes(attribute.t())).value_or("")
              : attribute.SerializeAsString());
  }
  for (const onnx::TensorProto &tensor : graph.initializer())
    if (tensor.dims_size() == 0 && !file.restoration.find(tensor.name()))
      add(expectedToStdOptional(file.getBytes(tensor)).value_or(""));
  return utohexstr(xxh3_64bits(text), /*LowerCase=*/true);
}

/// Passes on what `partita-torch export` has recorded of a pretrained model.
static void recordPretrained(const onnx::ModelProto &model, ModuleOp module) {
  mlir::Builder builder(module.getContext());
  if (StringRef keys = metadataOf(model, "partita.checkpoint_keys");
      !keys.empty())
    module->setAttr(kCheckpointKeysAttr, builder.getStringAttr(keys));
  if (StringRef tower = metadataOf(model, "partita.vision_tower");
      !tower.empty())
    addSetting(module, kVisionTowerSetting, tower);
  Json head;
  if (parseJson(metadataOf(model, "partita.head"), head))
    return;
  SmallVector<Attribute> names;
  for (const Json &name : head)
    names.push_back(builder.getStringAttr(stringOrEmpty(name)));
  module->setAttr(kHeadParametersAttr, builder.getArrayAttr(names));
}

/// True if all that reads `pixels` divides them by 255, as Keras's Rescaling
/// does, at most after a change of their layout.
static bool isDividedBy255(mlir::Value pixels) {
  return !pixels.use_empty() &&
         all_of(pixels.getUses(), [](mlir::OpOperand &use) {
           mlir::Operation *op = use.getOwner();
           if (isa<TransposeOp, ReshapeOp>(op))
             return isDividedBy255(op->getResult(0));
           const bool divides = isa<DivOp>(op) && use.getOperandNumber() == 0;
           if (!divides && !isa<MulOp>(op))
             return false;
           const double other =
               splatValue(op->getOperand(1 - use.getOperandNumber()))
                   .value_or(0);
           constexpr double kLevels = 255, kTolerance = 1e-3;
           return std::abs((divides ? other / kLevels : other * kLevels) - 1) <
                  kTolerance;
         });
}

void Importer::recordSettings() {
  if (any_of(function.getArguments(), [](mlir::Value input) {
        return shapeOf(input).size() == 4 && isDividedBy255(input);
      }))
    addSetting(*module, kDividesPixelsSetting, "yes");
  recordPretrained(file.getModel(), *module);
  report.task = metadataOf(file.getModel(), "partita.task");
  report.readsHubWeights = !metadataOf(file.getModel(), kHubWeightsKey).empty();
  if (StringRef tokenizer = metadataOf(file.getModel(), "partita.tokenizer");
      !tokenizer.empty())
    addSetting(*module, "tokenizer", tokenizer);
  const std::optional<HubSource> source = HubSource::of(file);
  if (source && !source->modelType().empty())
    addSetting(*module, kModelTypeSetting, source->modelType());
  if (source && metadataOf(file.getModel(), "partita.image_options").empty() &&
      any_of(file.getModel().graph().input(),
             [](const auto &input) { return input.name() == "pixel_values"; }))
    addSetting(*module, kLacksProcessorSetting, "yes");
  if (options.batchNorm)
    addSetting(*module, "--batch-norm", stringifyEnum(*options.batchNorm));
  if (options.dropout != DropoutMode::asFile)
    addSetting(*module, "--dropout",
               options.dropout == DropoutMode::off ? "off" : "training");
  std::string rules = options.init;
  for (const auto &[pattern, rule] : options.initPatterns)
    rules.append(" ").append(pattern).append("=").append(rule);
  if (!rules.empty())
    addSetting(*module, "--init", StringRef(rules).trim());
  if (options.trainConstants)
    addSetting(*module, "--train-constants", "given");
  if (lessons.roles.differFromStorage())
    addSetting(*module, kRolesByUseSetting, "yes");

  SmallVector<std::string> roles, inputs;
  for (const auto &[pattern, role] : options.roles)
    roles.push_back(pattern + "=" + kTensorRoleNames[size_t(role)].str());
  for (const auto &[name, numbers] : options.fixedInputs)
    inputs.push_back(name + "=" +
                     join(map_range(numbers, formatShortest), ","));
  if (!roles.empty())
    addSetting(*module, "--role", join(roles, " "));
  if (!inputs.empty())
    addSetting(*module, "--set-input", join(inputs, " "));
}

} // namespace partita::nn::importer
