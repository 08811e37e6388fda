//===- ExportStateDict.cpp - Trained weights for PyTorch ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Writes each parameter and buffer under PyTorch's names. A trained tensor that
// has no place in the state dict is an error: the module would silently compute
// something else.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/ExportOnnx.h"
#include "dialects/NN/Export/ModelWriter.h"
#include "dialects/NN/Export/TrainedModel.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "dialects/NN/Import/GraphEditor.h"
#include "dialects/NN/Import/RestorePasses.h"

using namespace llvm;

namespace partita::nn {
namespace importer {
namespace {

constexpr StringLiteral kExportAdvice =
    "; use --format onnx, or train a model that was exported with "
    "partita_torch.export(model, ...)";

class StateDict {
public:
  StateDict(const TrainedModel &model, const SafetensorsFile *base,
            Reporter &reporter, ExportReport &report)
      : model(model), base(base), reporter(reporter), report(report),
        hasModuleWeights(model.hasModuleWeights()) {}

  void collect();
  void write(StringRef path);

private:
  struct Entry {
    mlir::RankedTensorType type;
    StringRef bytes;
  };

  Entry entryOf(const StoredTensor &stored) const {
    return {typeOf(reporter.getContext(), stored), stored.bytes};
  }
  static std::string asFloats(const Entry &entry) {
    mlir::Type element = entry.type.getElementType();
    return isa<mlir::FloatType>(element)
               ? convertFloats(entry.bytes, element,
                               mlir::Float32Type::get(element.getContext()))
               : "";
  }
  Entry initialValue(const onnx::TensorProto &tensor);
  std::optional<Entry> trainedValue(const onnx::TensorProto &tensor,
                                    const ModuleTensor &origin);
  void add(const onnx::TensorProto &tensor, const ModuleTensor &origin);
  void mergeRows(const std::string &name, const Entry &before,
                 const Entry &after);
  void addRestOfBase();

  const TrainedModel &model;
  const SafetensorsFile *base;
  Reporter &reporter;
  ExportReport &report;
  bool hasModuleWeights;
  std::map<std::string, Entry> entries;
  StringSet<> used;
  std::deque<std::string> owned;
};

StateDict::Entry StateDict::initialValue(const onnx::TensorProto &tensor) {
  if (Error error =
          model.file->getBytes(tensor).moveInto(owned.emplace_back())) {
    reporter.error("tensor " + quote(tensor.name()) + ": " +
                   toString(std::move(error)));
    return {};
  }
  return {mlir::RankedTensorType::get(
              dimsOf(tensor),
              storedTypeOf(reporter.getContext(), tensor.data_type())),
          owned.back()};
}

std::optional<StateDict::Entry>
StateDict::trainedValue(const onnx::TensorProto &tensor,
                        const ModuleTensor &origin) {
  bool hasOnnxForm = !hasModuleWeights && origin.isNew && origin.isView;
  const std::string &name =
      hasOnnxForm ? origin.sources.front() : tensor.name();
  const StoredTensor *stored = model.weights->find(name);
  if (!stored)
    return std::nullopt;
  used.insert(name);
  Entry entry = entryOf(*stored);
  if (hasOnnxForm && entry.type.getNumElements() ==
                         mlir::ShapedType::getNumElements(dimsOf(tensor))) {
    entry.type = entry.type.clone(dimsOf(tensor));
    if (model.file->isTransposed(tensor))
      entry.bytes = owned.emplace_back(
          transposeBytes(entry.bytes, tensor.dims(1),
                         entry.bytes.size() / entry.type.getNumElements()));
  }
  if (entry.type.getShape() != dimsOf(tensor) ||
      !isa<mlir::FloatType>(entry.type.getElementType()))
    reporter.error("weight " + quote(name) + " is " + stored->type +
                   " of shape " + shapeText(stored->shape) +
                   ", expected floats of shape " + shapeText(dimsOf(tensor)) +
                   "; were the weights trained from this model?");
  ++report.replaced;
  return entry;
}

/// Finds each row in the base by the values that it had before training.
void StateDict::mergeRows(const std::string &name, const Entry &before,
                          const Entry &after) {
  const StoredTensor *stored = base->find(name);
  if (!stored)
    return reporter.error(
        "--base has no tensor " + quote(name) +
        "; expected the state dict that the model was exported from");
  Entry &entry = entries.try_emplace(name, entryOf(*stored)).first->second;
  std::string &merged = owned.emplace_back(asFloats(entry));
  std::string table = asFloats(entryOf(*stored)), from = asFloats(before),
              to = asFloats(after);
  size_t width = before.type.getShape().back() * sizeof(float);
  for (size_t row = 0; row < from.size(); row += width) {
    size_t at = table.find(&from[row], 0, width);
    if (at == std::string::npos ||
        at != table.rfind(&from[row], std::string::npos, width))
      return reporter.error("the rows that the export kept of " + quote(name) +
                            " are not in --base exactly once" + kExportAdvice);
    merged.replace(at, width, to, row, width);
  }
  entry = {entry.type.clone(mlir::Float32Type::get(reporter.getContext())),
           merged};
}

void StateDict::add(const onnx::TensorProto &tensor,
                    const ModuleTensor &origin) {
  std::optional<Entry> trained = trainedValue(tensor, origin);
  Entry entry =
      trained && origin.rowsOf.empty() ? *trained : initialValue(tensor);
  if (reporter.failed())
    return;
  if (!origin.rowsOf.empty()) {
    if (trained && base)
      mergeRows(origin.rowsOf, entry, *trained);
    else if (trained)
      mlir::emitWarning(reporter.getFileLoc())
          << quote(origin.rowsOf)
          << " was trained but is left out: the model holds only some of its "
             "rows; pass the original state dict with --base to merge them";
    return;
  }
  // A folded reshape does not tell the shape it started from.
  if (const StoredTensor *stored = base ? base->find(tensor.name()) : nullptr)
    if (mlir::ShapedType::getNumElements(stored->shape) ==
        entry.type.getNumElements())
      entry.type = entry.type.clone(stored->shape);
  entries[tensor.name()] = entry;
  for (const std::string &name : origin.ties)
    entries[name] = entry;
}

void StateDict::addRestOfBase() {
  for (const auto &[name, stored] : base->tensors) {
    if (entries.count(name))
      continue;
    Entry entry = entryOf(stored);
    // A further name of a tied tensor would undo its training when loaded.
    for (const auto &[other, origin] : model.file->restoration.tensors)
      if (const StoredTensor *twin = base->find(other);
          !origin.ties.empty() && twin && entries.count(other) &&
          twin->bytes == stored.bytes)
        entry = entries[other];
    entries[name] = entry;
  }
}

void StateDict::collect() {
  const Restoration &restored = model.file->restoration;
  if (restored.lost.count(kFoldedBatchNorm.str()))
    return reporter.error("the export " + kFoldedBatchNorm +
                          ", so the weights do not fit the PyTorch module" +
                          kExportAdvice);
  for (const onnx::TensorProto &tensor :
       model.file->getModel().graph().initializer())
    if (const ModuleTensor *origin = restored.find(tensor.name()))
      add(tensor, *origin);
    else if (!restored.isFromPyTorch && model.weights->find(tensor.name()))
      add(tensor, {});
  for (const auto &[name, stored] : model.weights->tensors)
    if (!used.contains(name))
      return reporter.error(
          "the trained tensor " + quote(name) +
          " is no parameter or buffer of the model's PyTorch module" +
          kExportAdvice);
  if (report.replaced == 0)
    reporter.error("the weights file has no tensor of the model");
  if (base)
    addRestOfBase();
}

void StateDict::write(StringRef path) {
  std::vector<StoredTensor> tensors;
  for (const auto &[name, entry] : entries)
    tensors.push_back({name, safetensorsType(entry.type.getElementType()),
                       entry.type.getShape(), entry.bytes});
  // Widest first, so that every tensor is aligned.
  llvm::stable_sort(tensors, [&](const auto &a, const auto &b) {
    return entries[a.name].type.getElementTypeBitWidth() >
           entries[b.name].type.getElementTypeBitWidth();
  });
  Error error = writeComplete(path, [&](raw_ostream &os) {
    os << safetensors::header(tensors, {{"format", "pt"}});
    for (const auto &tensor : tensors)
      os << tensor.bytes;
  });
  if (error)
    reporter.error(toString(std::move(error)));
}

} // namespace
} // namespace importer

LogicalResult exportStateDict(mlir::MLIRContext &context, StringRef modelPath,
                              StringRef weightsPath, StringRef basePath,
                              StringRef outPath, ExportReport &report) {
  using namespace importer;
  report = ExportReport();
  Reporter reporter(&context, modelPath, report.findings);
  std::optional<TrainedModel> model =
      TrainedModel::open(modelPath, weightsPath, reporter);
  std::unique_ptr<SafetensorsFile> base;
  if (!model ||
      (!basePath.empty() &&
       !(base = openWeights(&context, basePath, "model.safetensors"))))
    return failure();
  StateDict dict(*model, base.get(), reporter, report);
  dict.collect();
  if (!reporter.failed())
    dict.write(outPath);
  return failure(reporter.failed());
}

} // namespace partita::nn
