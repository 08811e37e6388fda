//===- TrainedModel.cpp - A model and its trained weights -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements TrainedModel.h.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/TrainedModel.h"
#include "dialects/NN/Export/MergeAdapters.h"
#include "dialects/NN/IR/NNDialect.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Path.h"

using namespace llvm;

namespace partita::nn::importer {

mlir::RankedTensorType typeOf(mlir::MLIRContext *context,
                              const StoredTensor &tensor) {
  for (int dataType = 0; dataType <= onnx::TensorProto::DataType_MAX;
       ++dataType)
    if (mlir::Type type = storedTypeOf(context, dataType);
        type && safetensorsType(type) == tensor.type)
      return mlir::RankedTensorType::get(tensor.shape, type);
  llvm_unreachable("the reader refuses other types");
}

std::unique_ptr<SafetensorsFile>
openWeights(mlir::MLIRContext *context, StringRef path, StringRef fileName) {
  SmallString<128> full(path);
  if (sys::fs::is_directory(full))
    sys::path::append(full, fileName);
  auto where = mlir::FileLineColLoc::get(context, full, 0, 0);
  auto buffer = MemoryBuffer::getFile(full, /*IsText=*/false,
                                      /*RequiresNullTerminator=*/false);
  if (!buffer) {
    mlir::emitError(where) << "cannot be read: " << buffer.getError().message();
    return nullptr;
  }
  auto file = std::make_unique<SafetensorsFile>();
  file->buffer = std::move(*buffer);
  std::string fault = safetensors::read(file->buffer->getBuffer(), *file);
  if (fault.empty())
    return file;
  mlir::emitError(where) << "is no safetensors file: " << fault;
  return nullptr;
}

std::optional<TrainedModel> TrainedModel::open(StringRef modelPath,
                                               StringRef weightsPath,
                                               Reporter &reporter) {
  TrainedModel model;
  if (Error error = ModelFile::open(modelPath, reporter.getContext())
                        .moveInto(model.file)) {
    reporter.error(toString(std::move(error)));
    return std::nullopt;
  }
  model.weights =
      openWeights(reporter.getContext(), weightsPath, "parameters.safetensors");
  if (!model.weights)
    return std::nullopt;
  reporter.getContext()->loadDialect<NNDialect>();
  restoreModule(*model.file);
  mergeAdapters(*model.weights, *model.file, reporter);
  if (reporter.failed())
    return std::nullopt;
  return model;
}

bool TrainedModel::hasModuleWeights() const {
  return weights->metadata["names"] == "module" ||
         any_of(file->restoration.tensors, [&](const auto &entry) {
           return entry.second.isNew && weights->find(entry.first);
         });
}

} // namespace partita::nn::importer
