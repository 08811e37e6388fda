//===- TrainedSettings.h - What the data adds to a result -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Saved weights name the chat template, the stop tokens and the classes that
// they were trained with. These go into the files in which transformers and
// llama.cpp look for them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_TRAINEDSETTINGS_H
#define PARTITA_DIALECTS_NN_EXPORT_TRAINEDSETTINGS_H

#include "dialects/NN/Export/TrainedModel.h"
#include "dialects/NN/Import/Files/HubSource.h"
#include "runtime/io/Json.h"

namespace partita::nn::importer {

/// Writes the class names, the stop tokens and timm's preprocessing into a
/// model's config.json.
void completeConfig(Json &config, const TrainedModel &model);

/// Returns the files that replace or join those of the source, by their paths
/// in the result.
std::map<std::string, std::string> settingsFilesOf(const TrainedModel &model,
                                                   const HubSource &source);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_TRAINEDSETTINGS_H
