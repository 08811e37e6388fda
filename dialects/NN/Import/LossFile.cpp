//===- LossFile.cpp - A loss as a second ONNX graph -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/LossFile.h"

#include "dialects/NN/IR/NamePatterns.h"
#include "dialects/NN/IR/Signature.h"
#include "mlir/IR/IRMapping.h"
#include "runtime/io/TrainingNotes.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/xxhash.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {
namespace {

template <typename List> bool listsName(const List &list, StringRef name) {
  return any_of(list, [&](const auto &each) { return each.name() == name; });
}

/// Returns the names by which flags refer to the inputs and their dimensions.
std::set<std::string> namesInInputs(const ModelFile &file) {
  std::set<std::string> names;
  for (const onnx::ValueInfoProto &input : file.getModel().graph().input()) {
    names.insert(input.name());
    for (auto [axis, dim] : enumerate(input.type().tensor_type().shape().dim()))
      names.insert({dim.dim_param(), input.name() + "[" + utostr(axis) + "]"});
  }
  return names;
}

/// Imports one file, and inlines it at the end of @forward.
class LossInliner {
public:
  LossInliner(ModelFile &file, ModuleOp module, const ImportOptions &given,
              ImportReport &report)
      : file(file), given(given), name(sys::path::filename(file.getPath())),
        reporter(file.getContext(), file.getPath(), report.findings),
        objections(report.objections), symbols(module),
        forward(symbols.lookup<func::FuncOp>("forward")),
        builder(forward.front().getTerminator()),
        batch(batchOf(forward).value_or(1)) {}

  LogicalResult run();

private:
  Value tensorOfModel(StringRef input) const {
    std::optional<unsigned> index = findResult(forward, input);
    return index ? resultsOf(forward)[*index] : Value();
  }
  void sizeAsTensor(onnx::ValueInfoProto &input, Value tensor);
  void sizeTarget(onnx::ValueInfoProto &input);
  Value bind(func::FuncOp loss, BlockArgument input);
  void inlineBody(ModuleOp imported, func::FuncOp loss);
  void addMeans(func::FuncOp loss);

  ModelFile &file;
  const ImportOptions &given;
  const std::string name;
  Reporter reporter;
  std::vector<std::string> &objections;
  SymbolTable symbols;
  func::FuncOp forward;
  OpBuilder builder;
  const int64_t batch;
  /// Its batch is set only if the file computes one sample.
  ImportOptions options;
  /// The sizes that the model's tensors give to the file's symbols.
  std::map<std::string, int64_t> sizes;
  IRMapping mapping;
};

void LossInliner::sizeAsTensor(onnx::ValueInfoProto &input, Value tensor) {
  auto &type = *input.mutable_type()->mutable_tensor_type();
  SmallVector<int64_t> shape(shapeOf(tensor));
  const auto &dims = type.shape().dim();
  if (!shape.empty() && !dims.empty() && dims[0].dim_value() == 1 &&
      shape[0] == batch && batch > 1)
    options.batch = std::exchange(shape[0], 1);
  bool fits = !type.has_shape() || size_t(dims.size()) == shape.size();
  for (auto [dim, size] : zip(dims, shape)) {
    fits &= dim.dim_value() < 1 || dim.dim_value() == size;
    if (!dim.dim_param().empty() && dim.dim_param() != "?")
      sizes.emplace(dim.dim_param(), size);
  }
  auto spell = [](const auto &dim) {
    return dim.dim_value() > 0       ? itostr(dim.dim_value())
           : dim.dim_param().empty() ? "?"
                                     : dim.dim_param();
  };
  if (!fits)
    return reporter.error(
        "input " + quote(input.name()) + " has the shape [" +
        join(map_range(dims, spell), ", ") + "], and the model's tensor is " +
        shapeText(shapeOf(tensor)) +
        "; export the loss for that shape, with a dynamic batch");
  type.mutable_shape()->clear_dim();
  for (int64_t size : shape)
    type.mutable_shape()->add_dim()->set_dim_value(size);
}

void LossInliner::sizeTarget(onnx::ValueInfoProto &input) {
  const std::string &target = input.name();
  if (given.shapes.count(target))
    options.shapes[target] = given.shapes.at(target);
  bool isData = !given.fixedInputs.count(target);
  if (!isData)
    options.fixedInputs[target] = given.fixedInputs.at(target);
  if (!input.type().tensor_type().has_shape())
    return;
  auto &dims = *input.mutable_type()
                    ->mutable_tensor_type()
                    ->mutable_shape()
                    ->mutable_dim();
  int64_t samples = options.batch > 0 ? 1 : batch;
  for (auto [axis, dim] : enumerate(dims)) {
    if (dim.dim_value() > 0)
      continue;
    for (const std::string &key :
         {target + "[" + utostr(axis) + "]", dim.dim_param()})
      if (auto size = sizes.find(key); size != sizes.end())
        dim.set_dim_value(size->second);
    if (axis == 0 && isData && dim.dim_value() < 1)
      dim.set_dim_value(samples);
  }
  if (isData && (dims.empty() || dims[0].dim_value() != samples))
    reporter.error(
        "input " + quote(target) +
        " is no tensor of the model, and does not begin with the batch as data "
        "does; give it a dynamic batch, or a value with --set-input " +
        quote(target + "=VALUE"));
}

Value LossInliner::bind(func::FuncOp loss, BlockArgument input) {
  std::string wanted = nameOfInput(input);
  Value value = tensorOfModel(wanted);
  if (std::optional<unsigned> shared = findArgument(forward, wanted);
      !value && shared)
    value = forward.getArgument(*shared);
  RankedTensorType type = tensorType(input);
  if (!value) {
    NamedAttrList attributes(loss.getArgAttrDict(input.getArgNumber()));
    attributes.set(kBatchDimAttr, builder.getI64IntegerAttr(0));
    attributes.set(kLabelAttr, builder.getUnitAttr());
    forward.insertArgument(forward.getNumArguments(), type,
                           attributes.getDictionary(builder.getContext()),
                           forward.getLoc());
    reporter.finding(quote(name) + " takes " + quote(wanted) + " of shape " +
                     shapeText(type.getShape()) + " from the data");
    return forward.getArguments().back();
  }
  RankedTensorType found = tensorType(value);
  if (found.getShape() != type.getShape() ||
      isa<FloatType>(found.getElementType()) !=
          isa<FloatType>(type.getElementType())) {
    auto spell = [](RankedTensorType each) {
      return dataTypeName(dataTypeOf(each.getElementType())) + " of shape " +
             shapeText(each.getShape());
    };
    reporter.error("input " + quote(wanted) + " is " + spell(type) +
                   ", expected " + spell(found) +
                   " as the tensor of that name");
    return {};
  }
  return builder.createOrFold<CastOp>(value.getLoc(), type, value);
}

void LossInliner::inlineBody(ModuleOp imported, func::FuncOp loss) {
  // The trained model has no place for a tensor of the loss, so none is
  // trained.
  llvm::StringMap<StringAttr> renamed;
  for (auto each : imported.getOps<VariableOp>()) {
    if (each->hasAttr(kUnreadAttr))
      continue;
    if (each->hasAttr(kWrittenAttr) || each->hasAttr(kPackedAsAttr))
      return reporter.error("tensor " + quote(each.getSymName()) +
                            " is written or stored in 4 bits, expected plain "
                            "constants in a loss");
    VariableOp copy = each.clone();
    copy->setDiscardableAttrs(builder.getDictionaryAttr({}));
    copy.setRole(Role::constant);
    copy.setSymName(name + "/" + each.getSymName().str());
    renamed[each.getSymName()] = symbols.insert(copy, forward->getIterator());
  }
  int64_t firstStream = 0;
  for (Operation &op : forward.front())
    if (auto stream = op.getAttrOfType<IntegerAttr>("stream"))
      firstStream = std::max(firstStream, stream.getInt() + 1);
  for (Operation &op : loss.front().without_terminator()) {
    Operation *copy = builder.clone(op, mapping);
    // Exporters give the nodes of both files the same names.
    copy->setLoc(NameLoc::get(
        builder.getStringAttr(name + "/" + LayerName::of(op.getLoc()).node)));
    if (auto read = dyn_cast<ReadOp>(copy))
      read.setVariable(renamed[read.getVariable()].getValue());
    if (auto stream = op.getAttrOfType<IntegerAttr>("stream"))
      copy->setAttr("stream",
                    builder.getI64IntegerAttr(firstStream + stream.getInt()));
  }
}

void LossInliner::addMeans(func::FuncOp loss) {
  unsigned total = findResult(loss, "loss").value_or(0);
  for (auto [i, result] : enumerate(resultsOf(loss))) {
    StringRef own = resultName(loss, i), called = i == total ? name : own;
    if (findResult(forward, called))
      return reporter.error("the model or another loss has an output " +
                            quote(called) + " too; rename it");
    Location loc = NameLoc::get(builder.getStringAttr(name + "/" + own));
    Value value = mapping.lookup(result);
    RankedTensorType type = tensorType(value);
    if (!isa<FloatType>(type.getElementType())) {
      if (i == total)
        return reporter.error("output " + quote(own) +
                              " has no floating-point numbers; put the loss "
                              "first, or call it 'loss'");
      value =
          builder.create<CastOp>(loc, type.clone(builder.getF32Type()), value);
    }
    if (type.getNumElements() == 1 && batch > 1)
      value = builder.createOrFold<ReshapeOp>(
          loc, tensorType(value).clone(ArrayRef<int64_t>()), value);
    else if (type.getRank() > 0)
      value = builder.create<ReduceOp>(
          loc, ReduceKind::sum, value, to_vector(seq(type.getRank())),
          1 / double(std::max<int64_t>(type.getNumElements(), 1)));
    addResult(forward, value, called);
  }
}

LogicalResult LossInliner::run() {
  auto &inputs = *file.getModel().mutable_graph()->mutable_input();
  std::vector<std::string> ofModel;
  for (onnx::ValueInfoProto &input : inputs)
    if (Value tensor = tensorOfModel(input.name())) {
      sizeAsTensor(input, tensor);
      ofModel.push_back(quote(input.name()));
    }
  if (reporter.failed())
    return failure();
  reporter.finding(quote(name) + " takes " + join(ofModel, ", ") +
                   " from the model");
  sizes.insert(given.dims.begin(), given.dims.end());
  for (onnx::ValueInfoProto &input : inputs)
    if (!tensorOfModel(input.name()))
      sizeTarget(input);
  if (reporter.failed())
    return failure();

  options.findsWeightsByStorage = true;
  options.batchNorm = BatchNormMode::frozen;
  options.strict = given.strict;
  options.fuseRecurrent = given.fuseRecurrent;
  options.remapIndices = given.remapIndices;
  const auto &outputs = file.getModel().graph().output();
  if (!outputs.empty())
    options.lossTensors = {listsName(outputs, "loss") ? "loss"
                                                      : outputs[0].name()};
  // What the import finds is about weights, which a loss does not have.
  ImportReport ofLoss;
  Reporter errors(file.getContext(), file.getPath(), ofLoss.findings);
  OwningOpRef<ModuleOp> imported = importFile(file, options, errors, ofLoss);
  if (!imported)
    return failure();
  for (const std::string &objection : ofLoss.objections)
    objections.push_back("in the loss " + quote(name) + ", " + objection);
  auto loss = imported->lookupSymbol<func::FuncOp>("forward");
  for (BlockArgument input : loss.getArguments())
    if (!input.use_empty())
      mapping.map(input, bind(loss, input));
  if (!reporter.failed())
    inlineBody(*imported, loss);
  if (!reporter.failed())
    addMeans(loss);
  return failure(reporter.failed());
}

} // namespace

LogicalResult LossFiles::open(ImportOptions &ofModel) {
  if (options.lossTensors.empty() && options.lossFiles.empty())
    return success();
  const onnx::GraphProto &graph = model.getModel().graph();
  // Messages suggest the first names, so the last tensors come first.
  std::vector<std::string> computed;
  for (const onnx::NodeProto &node : reverse(graph.node()))
    append_range(computed, node.output());
  for (const std::string &name : options.lossTensors)
    if (!is_contained(computed, name) && !listsName(graph.node(), name)) {
      Reporter(model.getContext(), model.getPath(), report.findings)
          .error("--loss: the model computes no tensor " + quote(name) + "; " +
                 (StringRef(name).contains(',')
                      ? "give each term a --loss of its own"
                      : nearNames("tensors", name, computed)));
      return failure();
    }

  std::set<std::string> known = namesInInputs(model);
  for (const std::string &path : options.lossFiles) {
    Reporter reporter(model.getContext(), path, report.findings);
    if (Error error = ModelFile::open(path, model.getContext())
                          .moveInto(files.emplace_back())) {
      reporter.error(toString(std::move(error)));
      return failure();
    }
    ModelFile &file = *files.back();
    restoreModule(file);
    // Nothing of a loss is trained, so folded weights are no harm.
    file.restoration.lost.clear();
    file.restoration.reshaped.clear();
    onnx::GraphProto &loss = *file.getModel().mutable_graph();
    erase_if(*loss.mutable_input(), [&](const onnx::ValueInfoProto &input) {
      return listsName(loss.initializer(), input.name());
    });
    std::vector<std::string> others;
    for (const onnx::ValueInfoProto &input : loss.input()) {
      const std::string &name = input.name();
      bool isStored = listsName(graph.initializer(), name);
      if (isStored || listsName(graph.input(), name))
        sources.insert(name);
      if (is_contained(computed, name))
        ofModel.lossTensors.push_back(name);
      else if (!isStored)
        others.push_back(name);
    }
    if (others.size() == size_t(loss.input_size())) {
      reporter.error(
          "the model computes none of the inputs of this loss (" +
          quoteSome(others) + "); name one after a tensor of the model: " +
          nearNames("tensors", others.empty() ? "" : others[0], computed));
      return failure();
    }
    for (const std::string &name : namesInInputs(file))
      if (!known.count(name) && !is_contained(computed, name)) {
        ofModel.dims.erase(name);
        ofModel.shapes.erase(name);
        ofModel.fixedInputs.erase(name);
      }
  }
  return success();
}

void LossFiles::exposeSources(ImportOptions &ofModel) {
  onnx::GraphProto &graph = *model.getModel().mutable_graph();
  for (const std::string &name : sources) {
    if (!listsName(graph.output(), name))
      graph.add_output()->set_name(name);
    ofModel.lossTensors.push_back(name);
  }
}

LogicalResult LossFiles::appendTo(ModuleOp module) {
  if (files.empty())
    return success();
  std::string contents;
  for (const std::unique_ptr<ModelFile> &file : files) {
    contents += digestOfGraph(*file);
    for (const onnx::TensorProto &tensor :
         file->getModel().graph().initializer())
      contents += utohexstr(xxh3_64bits(
          expectedToStdOptional(file->getBytes(tensor)).value_or("")));
    if (failed(LossInliner(*file, module, options, report).run()))
      return failure();
  }
  addSetting(module, kLossFilesSetting,
             "a graph with the checksum " +
                 utohexstr(xxh3_64bits(contents), /*LowerCase=*/true));
  auto forward = module.lookupSymbol<func::FuncOp>("forward");
  eraseResultsIf(forward, [&](unsigned i) {
    return sources.count(resultName(forward, i).str()) > 0;
  });
  return success();
}

} // namespace partita::nn::importer
