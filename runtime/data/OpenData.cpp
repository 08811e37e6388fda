//===- OpenData.cpp - Opens the data of a run -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/OpenData.h"

#include "data/ArrayData.h"
#include "data/ArraySource.h"
#include "data/ImageData.h"
#include "data/Tokens.h"
#include "io/File.h"

using namespace partita;

/// An option that would change the samples if they were images, or null.
static const char *imageOptionOf(const DataRequest &request) {
  const ImageOptions &images = request.options.images;
  if (!images.mean.empty())
    return "--normalize";
  if (!images.resize.empty())
    return "--resize";
  if (images.interpolation)
    return "--interpolation";
  if (request.trains && images.crop != ImageOptions::Crop::center)
    return "--crop";
  return request.trains && images.flip ? "--flip" : nullptr;
}

static DataSet openData(const DataRequest &request) {
  if (request.path().empty())
    return makeSynthetic(request.program, request.seed);
  if (const ImageOptions &images = request.options.images;
      images.pad > 0 && images.crop != ImageOptions::Crop::random)
    throw Error("--pad needs --crop random");
  DataSet data;
  data.sources.resize(request.program.inputs.size());
  data.isOnDisk = true;
  data.name = "'" + request.path() + "'";
  ArrayData arrays(request, data);
  const Input *pixels = imageInputOf(request.program);
  if (pixels && !arrays.has(*pixels) && isFolder(request.path()) &&
      openImages(request, data))
    return data;
  arrays.open();
  if (const char *option = imageOptionOf(request))
    throw Error(option + (" applies to JPEG and PNG files, and " + data.name) +
                " holds arrays");
  return data;
}

DataSet partita::openTrainingData(const Program &program,
                                  const DataOptions &options,
                                  std::uint64_t seed) {
  return openData({program, options, seed, /*trains=*/true, /*withLabels=*/true,
                   /*predicts=*/false});
}

DataSet partita::openEvaluationData(const Program &program,
                                    const DataOptions &options,
                                    std::uint64_t seed, bool withLabels,
                                    bool predicts) {
  return openData(
      {program, options, seed, /*trains=*/false, withLabels, predicts});
}

std::string partita::dataHelp(const Program &program) {
  std::string text = "Files in DIR, one row per sample:\n";
  for (const Input &input : program.inputs) {
    if (isNextTokens(program, input))
      continue;
    text += "  " + arrayNameOf(program, input) + ".npy  " +
            describeSamples(input.tensor);
    if (scalesBytes(program, input))
      text += " (u8 is divided by 255)";
    if (input.limit > 0)
      text += ", values 0 to " + std::to_string(input.limit - 1);
    if (input.ignoreIndex)
      text += ", " + std::to_string(*input.ignoreIndex) + " is ignored";
    text += "\n";
  }
  if (!program.tokenInput.empty())
    text +=
        "An optional labels.npy, shaped as the tokens, leaves positions out "
        "of the loss.\n";
  text += "Other numeric types are converted. The arrays may also be members "
          "of .npz or\n"
          ".safetensors files, and in numbered shards (NAME-0.npy, NAME-1.npy, "
          "...).\n";
  if (tokenInputOf(program))
    text += "Or: a flat file of tokens (.npy or raw .bin), which is cut into "
            "windows.\n";
  if (imageInputOf(program))
    text +=
        "Or: JPEG and PNG files in a directory per class (DIR/cat/1.jpg).\n";
  if (!program.imageOptions.empty())
    text +=
        "For these, the model's defaults are " + program.imageOptions + "\n";
  return text;
}
