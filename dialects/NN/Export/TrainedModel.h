//===- TrainedModel.h - A model and its trained weights ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The inputs of both formats of export.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_TRAINEDMODEL_H
#define PARTITA_DIALECTS_NN_EXPORT_TRAINEDMODEL_H

#include "dialects/NN/Import/Reporter.h"
#include "dialects/NN/Import/TensorData.h"
#include "runtime/io/SafetensorsFormat.h"
#include <deque>

namespace partita::nn::importer {

using StoredTensor = safetensors::Tensor;

/// A mapped file, into which its tensors point.
struct SafetensorsFile : safetensors::Contents {
  const StoredTensor *find(const std::string &name) const {
    auto found = tensors.find(name);
    return found == tensors.end() ? nullptr : &found->second;
  }

  std::unique_ptr<llvm::MemoryBuffer> buffer;
  /// The elements of weights that adapters were merged into.
  std::deque<std::vector<float>> merged;
};

mlir::RankedTensorType typeOf(mlir::MLIRContext *context,
                              const StoredTensor &tensor);

/// Opens `path`, or `fileName` in it if it is a directory. Null after an error.
std::unique_ptr<SafetensorsFile> openWeights(mlir::MLIRContext *context,
                                             llvm::StringRef path,
                                             llvm::StringRef fileName);

struct TrainedModel {
  /// Opens both, restores the model and merges adapters. Nothing after an
  /// error.
  static std::optional<TrainedModel> open(llvm::StringRef modelPath,
                                          llvm::StringRef weightsPath,
                                          Reporter &reporter);

  /// Whether the weights are those of the restored graph, rather than the
  /// initializers of the file.
  bool hasModuleWeights() const;

  std::unique_ptr<ModelFile> file;
  std::unique_ptr<SafetensorsFile> weights;
};

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_TRAINEDMODEL_H
