//===- MergeAdapters.h - LoRA adapters into their weights -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_MERGEADAPTERS_H
#define PARTITA_DIALECTS_NN_EXPORT_MERGEADAPTERS_H

#include "dialects/NN/Export/TrainedModel.h"

namespace partita::nn::importer {

/// Removes the adapters from `model.weights` and puts them into
/// `model.adapters`.
void takeAdapters(TrainedModel &model, Reporter &reporter);

/// Returns the adapted weight as f32.
std::string mergeAdapter(mlir::MLIRContext *context, const Adapter &adapter);

/// Tells the user how many adapters an export has merged, if any.
void noteMerge(const TrainedModel &model, Reporter &reporter);

/// Makes the adapters of 4-bit matrices a part of the model.
void attachAdapters(TrainedModel &model, Reporter &reporter);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_MERGEADAPTERS_H
