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

#include "dialects/NN/Export/MergeAdapters.h"
#include "dialects/NN/Export/OutputStream.h"
#include "dialects/NN/Export/StateDict.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "dialects/NN/Import/Files/AbsentTensors.h"
#include "dialects/NN/Import/Files/FourBitTensors.h"
#include "dialects/NN/Import/Restoration/GraphEditor.h"
#include "dialects/NN/Import/Restoration/RestorePasses.h"
#include "runtime/io/TrainingNotes.h"

using namespace llvm;

namespace partita::nn {
namespace importer {
namespace {

constexpr StringLiteral kExportAdvice =
    "; use --format onnx, or train a model that was exported with "
    "partita_torch.export(model, ...)";

class StateDict {
public:
  StateDict(TrainedModel &model, const SafetensorsFile *base,
            Reporter &reporter, ExportReport &report)
      : model(model), base(base), reporter(reporter), report(report),
        hasModuleWeights(model.hasModuleWeights()) {}

  StateEntries collect();

private:
  StateEntry entryOf(const StoredTensor &stored) const {
    return {typeOf(reporter.getContext(), stored), stored.bytes,
            /*adapter=*/nullptr, /*writtenAs=*/{}, stored.fourBit};
  }
  static std::string asFloats(const StateEntry &entry) {
    mlir::Type element = entry.type.getElementType();
    if (entry.adapter)
      return mergeAdapter(element.getContext(), *entry.adapter);
    return isa<mlir::FloatType>(element)
               ? convertFloats(entry.bytes, element,
                               mlir::Float32Type::get(element.getContext()))
               : "";
  }
  StateEntry initialValue(const onnx::TensorProto &tensor);
  /// Returns `entry` with the adapter of `name`, if there is one.
  StateEntry adapted(StateEntry entry, const std::string &name) const;
  std::optional<StateEntry> trainedValue(const onnx::TensorProto &tensor,
                                         const ModuleTensor &origin);
  void add(const onnx::TensorProto &tensor, const ModuleTensor &origin);
  void mergeRows(const std::string &name, const StateEntry &before,
                 const StateEntry &after);
  void addRestOfBase();

  TrainedModel &model;
  const SafetensorsFile *base;
  Reporter &reporter;
  ExportReport &report;
  bool hasModuleWeights;
  StateEntries entries;
  StringSet<> used;
};

StateEntry StateDict::initialValue(const onnx::TensorProto &tensor) {
  std::optional<StoredTensor> stored = model.initialValue(tensor, reporter);
  return stored ? entryOf(*stored) : StateEntry();
}

StateEntry StateDict::adapted(StateEntry entry, const std::string &name) const {
  auto found = model.adapters.find(name);
  if (found == model.adapters.end())
    return entry;
  return {entry.type.clone(mlir::Float32Type::get(reporter.getContext())),
          {},
          &found->second};
}

std::optional<StateEntry>
StateDict::trainedValue(const onnx::TensorProto &tensor,
                        const ModuleTensor &origin) {
  bool hasOnnxForm = !hasModuleWeights && origin.isNew && origin.isView;
  const std::string &name =
      hasOnnxForm ? origin.sources.front() : tensor.name();
  const StoredTensor *stored = model.weights->find(name);
  if (!stored)
    return std::nullopt;
  used.insert(name);
  StateEntry entry = entryOf(*stored);
  if (hasOnnxForm && entry.type.getNumElements() ==
                         mlir::ShapedType::getNumElements(dimsOf(tensor))) {
    entry.type = entry.type.clone(dimsOf(tensor));
    if (model.file->isTransposed(tensor))
      entry.bytes = model.owned.emplace_back(
          transposeBytes(entry.bytes, tensor.dims(1),
                         entry.bytes.size() / entry.type.getNumElements()));
  }
  bool wantsFloats = isa_and_present<mlir::FloatType>(
      storedTypeOf(reporter.getContext(), tensor.data_type()));
  if (entry.type.getShape() != dimsOf(tensor) ||
      isa<mlir::FloatType>(entry.type.getElementType()) != wantsFloats)
    reporter.error("weight " + quote(name) + " is " + stored->type +
                   " of shape " + shapeText(stored->shape) + ", expected " +
                   (wantsFloats ? "floats" : "integers") + " of shape " +
                   shapeText(dimsOf(tensor)) +
                   "; were the weights trained from this model?");
  ++report.replaced;
  return adapted(entry, name);
}

/// Finds each row in the base by the values that it had before training.
void StateDict::mergeRows(const std::string &name, const StateEntry &before,
                          const StateEntry &after) {
  const StoredTensor *stored = base->find(name);
  if (!stored)
    return reporter.error(
        "--base has no tensor " + quote(name) +
        "; expected the state dict that the model was exported from");
  StateEntry &entry = entries.try_emplace(name, entryOf(*stored)).first->second;
  std::string &merged = model.owned.emplace_back(asFloats(entry));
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
  std::optional<StateEntry> trained = trainedValue(tensor, origin);
  StateEntry entry =
      trained && origin.rowsOf.empty() ? *trained : initialValue(tensor);
  if (reporter.failed())
    return;
  if (!origin.rowsOf.empty()) {
    if (trained && base)
      mergeRows(origin.rowsOf, entry, *trained);
    else if (trained && asFloats(*trained) != asFloats(entry))
      reporter.error(
          "the model holds only some rows of " + quote(origin.rowsOf) +
          ", which were trained; merge them into the original state dict with "
          "--format torch --base FILE, or use --format onnx");
    return;
  }
  // A folded reshape does not tell the shape it started from.
  if (const StoredTensor *stored = base ? base->find(tensor.name()) : nullptr)
    if (mlir::ShapedType::getNumElements(stored->shape) ==
        entry.type.getNumElements())
      entry.type = entry.type.clone(stored->shape);
  entry.isComplex = origin.isComplex && entry.type.getRank() > 0 &&
                    entry.type.getShape().back() == 2;
  if (entry.isComplex)
    entry.writtenAs = mlir::Float32Type::get(reporter.getContext());
  entries[tensor.name()] = entry;
  for (const std::string &name : origin.ties)
    entries[name] = adapted(entry, name);
}

void StateDict::addRestOfBase() {
  for (const auto &[name, stored] : base->tensors) {
    if (entries.count(name))
      continue;
    StateEntry entry = entryOf(stored);
    // A further name of a tied tensor would undo its training when loaded.
    for (const auto &[other, origin] : model.file->restoration.tensors)
      if (const StoredTensor *twin = base->find(other);
          !origin.ties.empty() && twin && entries.count(other) &&
          twin->bytes == stored.bytes)
        entry = entries[other];
    entries[name] = entry;
  }
}

StateEntries StateDict::collect() {
  const Restoration &restored = model.file->restoration;
  if (restored.lost.count(kFoldedBatchNorm.str())) {
    reporter.error("the export " + kFoldedBatchNorm +
                   ", so the weights do not fit the PyTorch module" +
                   kExportAdvice);
    return {};
  }
  for (const onnx::TensorProto &tensor :
       model.file->getModel().graph().initializer())
    if (const ModuleTensor *origin = restored.find(tensor.name()))
      add(tensor, *origin);
    else if (!restored.isFromPyTorch && model.weights->find(tensor.name()))
      add(tensor, {});
    // A folded weight that was saved but never trained needs no place.
    else if (const StoredTensor *stored = model.weights->find(tensor.name());
             stored && model.adapters.count(tensor.name()) == 0 &&
             (isAbsent(tensor) ||
              StringRef(stored->bytes) == initialValue(tensor).bytes))
      used.insert(tensor.name());
  // A step may write a buffer that is not persistent, which state dicts lack.
  for (const auto &[name, stored] : model.weights->tensors)
    if (!used.contains(name) && !restored.isWritten(name)) {
      reporter.error(
          "the trained tensor " + quote(name) +
          " is no parameter or buffer of the model's PyTorch module" +
          kExportAdvice);
      return {};
    }
  if (report.replaced == 0)
    reporter.error("the weights file has no tensor of the model");
  if (base)
    addRestOfBase();
  return std::move(entries);
}

} // namespace

StateEntries collectStateDict(TrainedModel &model, const SafetensorsFile *base,
                              Reporter &reporter, ExportReport &report) {
  return StateDict(model, base, reporter, report).collect();
}

void StateEntry::write(raw_ostream &os) const {
  std::string made;
  if (adapter)
    made = mergeAdapter(type.getContext(), *adapter);
  else if (fourBit)
    made = fourBit->decodeAll();
  StringRef elements = adapter || fourBit ? StringRef(made) : bytes;
  if (writtenType() == type)
    os << elements;
  else
    os << convertFloats(elements, type.getElementType(), writtenAs);
}

bool StateEntry::fits(mlir::Type narrow) const {
  mlir::Type own = type.getElementType();
  if (adapter)
    return narrow.getIntOrFloatBitWidth() >= 32;
  if (fourBit || own == narrow ||
      own.getIntOrFloatBitWidth() < narrow.getIntOrFloatBitWidth())
    return true;
  // A trained tensor usually fails in its first piece.
  constexpr size_t kPiece = 1 << 20;
  for (size_t at = 0; at < bytes.size(); at += kPiece)
    if (StringRef piece = bytes.substr(at, kPiece);
        convertFloats(convertFloats(piece, own, narrow), narrow, own) != piece)
      return false;
  return true;
}

Error writeStateDict(const StateEntries &entries, const TrainedModel &model,
                     StringRef path) {
  std::vector<StoredTensor> tensors;
  for (const auto &[name, entry] : entries)
    tensors.push_back(
        {name,
         entry.isComplex
             ? "C64"
             : safetensorsType(entry.writtenType().getElementType()),
         entry.type.getShape().drop_back(entry.isComplex)});
  // Widest first, so that every tensor is aligned.
  llvm::stable_sort(tensors, [&](const auto &a, const auto &b) {
    auto widthOf = [&](const StateEntry &entry) {
      return entry.writtenType().getElementTypeBitWidth() << entry.isComplex;
    };
    return widthOf(entries.at(a.name)) > widthOf(entries.at(b.name));
  });
  safetensors::Metadata notes = {{"format", "pt"}, {"producer", "partita"}};
  if (std::string step = model.step(); !step.empty())
    notes[kStepNote] = step;
  return writeComplete(path, [&](raw_ostream &os) {
    os << safetensors::header(tensors, notes);
    for (const StoredTensor &tensor : tensors)
      entries.at(tensor.name).write(os);
  });
}

} // namespace importer

LogicalResult exportStateDict(mlir::MLIRContext &context, StringRef modelPath,
                              StringRef weightsPath, StringRef basePath,
                              StringRef outPath, bool unties,
                              ExportReport &report) {
  using namespace importer;
  report = ExportReport();
  std::unique_ptr<SafetensorsFile> base;
  if (!basePath.empty() &&
      !(base = openWeights(&context, basePath, "model.safetensors")))
    return failure();
  auto write = [&](TrainedModel &model, Reporter &reporter) -> Error {
    StateEntries entries =
        collectStateDict(model, base.get(), reporter, report);
    if (reporter.failed())
      return Error::success();
    if (std::string head = model.untiedHead(); !head.empty() && !unties)
      return createStringError(
          quote(head) +
          " has an adapter that its tied table lacks, so a module that ties "
          "them cannot hold the result; use --format peft or hf, or pass "
          "--untie "
          "and load the state dict into a module with "
          "tie_word_embeddings=False");
    noteMerge(model, reporter);
    return writeStateDict(entries, model, outPath);
  };
  return withTrainedModel(context, modelPath, weightsPath, report.findings,
                          write);
}

} // namespace partita::nn
