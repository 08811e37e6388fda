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

/// Adds each adapter to its weight, which becomes float32, and removes it.
void mergeAdapters(SafetensorsFile &weights, const ModelFile &model,
                   Reporter &reporter);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_MERGEADAPTERS_H
