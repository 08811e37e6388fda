//===- LossFile.h - A loss as a second ONNX graph ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The model is imported first, and mapped over its samples if it has a fixed
// batch. A loss is then imported for the shapes that came out, and inlined into
// @forward. So it sees the whole batch, and has no say in the roles of the
// model's tensors.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IMPORT_LOSSFILE_H
#define PARTITA_DIALECTS_NN_IMPORT_LOSSFILE_H

#include "dialects/NN/Import/Importer.h"

namespace partita::nn::importer {

/// The files of ImportOptions::lossFiles. Their inputs are tensors of the model
/// by name, or else targets that the data has.
class LossFiles {
public:
  LossFiles(ModelFile &model, const ImportOptions &options,
            ImportReport &report)
      : model(model), options(options), report(report) {}

  /// Adds the computed tensors that the files read to `ofModel`, and takes out
  /// the sizes and values that only the files know.
  mlir::LogicalResult open(ImportOptions &ofModel);
  /// Makes outputs of the model's inputs and weights that the files read, until
  /// `appendTo`.
  void exposeSources(ImportOptions &ofModel);
  /// Gives @forward the targets as labels, and the mean of each output of a
  /// file as a result.
  mlir::LogicalResult appendTo(mlir::ModuleOp module);

private:
  ModelFile &model;
  const ImportOptions &options;
  ImportReport &report;
  std::vector<std::unique_ptr<ModelFile>> files;
  std::set<std::string> sources;
};

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_IMPORT_LOSSFILE_H
