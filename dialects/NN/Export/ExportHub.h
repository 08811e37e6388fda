//===- ExportHub.h - Trained weights for transformers and PEFT --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_EXPORTHUB_H
#define PARTITA_DIALECTS_NN_EXPORT_EXPORTHUB_H

#include "dialects/NN/Export/ExportOnnx.h"

namespace partita::nn {

/// Where an export goes. With both folders it is an adapter if PEFT can hold
/// what was trained, and otherwise the whole model.
struct HubTargets {
  /// The folder that `PeftModel.from_pretrained` loads, or empty.
  std::string adapter;
  /// The folder that `from_pretrained` loads, or empty.
  std::string model;
  /// A file of the whole model is larger only if one tensor is.
  int64_t shardBytes = 5'000'000'000;
  /// This applies to the whole model. An adapter is always in f32.
  TrainedType type = TrainedType::exact;
};

struct HubReport : ExportReport {
  /// The folder that was written. It is empty if both were offered for a model
  /// that did not come from the Hub.
  std::string written;
};

/// Writes the weights of `exportTrained` in one of these forms. Fails after
/// diagnostics, and leaves the folder as it was then.
llvm::LogicalResult exportForHub(mlir::MLIRContext &context,
                                 llvm::StringRef modelPath,
                                 llvm::StringRef weightsPath,
                                 const HubTargets &targets, HubReport &report);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_EXPORT_EXPORTHUB_H
