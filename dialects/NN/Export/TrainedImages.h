//===- TrainedImages.h - The preprocessing of a result ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A run's --resize, --interpolation, --normalize and --bgr replace the model's
// own preprocessing. The result has to prepare pictures as the run's evaluation
// did.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_TRAINEDIMAGES_H
#define PARTITA_DIALECTS_NN_EXPORT_TRAINEDIMAGES_H

#include "dialects/NN/Export/TrainedModel.h"
#include "runtime/io/Json.h"

namespace partita::nn::importer {

/// Makes the run's options the defaults of further training, if `exported` has
/// such defaults or is of a pretrained model that lacks them.
void recordImageOptions(::onnx::ModelProto &exported,
                        const TrainedModel &model);

/// Writes the run's options into the settings of an image processor of
/// transformers, which are null if the source has none. Returns false if the
/// run has changed nothing.
bool adaptImageProcessor(Json &settings, const TrainedModel &model);

/// Writes them into the config.json of a model of timm.
void adaptTimmConfig(Json &config, const TrainedModel &model);

/// Reminds the user of --bgr, for which timm has no setting.
void noteColourOrder(const TrainedModel &model, Reporter &reporter);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_TRAINEDIMAGES_H
