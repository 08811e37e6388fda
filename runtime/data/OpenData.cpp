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
#include "data/Pixels.h"
#include "data/Preferences.h"
#include "data/PythonDataset.h"
#include "data/SampleFileData.h"
#include "data/Tokens.h"
#include "data/ValidationSplit.h"
#include "io/File.h"

using namespace partita;

static DataSet emptyDataSet(const DataRequest &request) {
  DataSet data;
  data.sources.resize(request.program.inputs.size());
  data.isOnDisk = true;
  data.name = "'" + request.path() + "'";
  return data;
}

static void openFiles(const DataRequest &request, DataSet &data) {
  auto refusePictureOptions = [&] {
    if (const char *option = request.pictureOption())
      throw Error(option +
                  (" applies to JPEG and PNG files, and " + data.name) +
                  " holds arrays");
  };
  std::vector<SampleFolder> folders = findSampleFolders(request);
  FileShapes shapes = shapesOfFirstFiles(request, data, folders);
  if (!shapes.areSamples || shapes.areShards) {
    try {
      ArrayData arrays(request, data);
      const Input *pixels = imageInputOf(request.program);
      if (pixels && !arrays.has(*pixels) && isFolder(request.path()) &&
          openImages(request, data))
        return;
      refusePictureOptions();
      return arrays.open();
    } catch (const Error &) {
      // Files with one row each may have names that no shards have.
      if (!shapes.areSamples)
        throw;
      data = emptyDataSet(request);
    }
  }
  if (!folders[0].holdsPictures)
    refusePictureOptions();
  openSampleFiles(request, std::move(folders), data);
}

static DataSet openSamples(const DataRequest &request,
                           const std::shared_ptr<const SampleServer> &server) {
  if (request.path().empty())
    return makeSynthetic(request.program, request.seed);
  request.checkPadding();
  DataSet data = emptyDataSet(request);
  if (DatasetName::parse(request.path())) {
    PythonDataset::open(request, server, data);
    return data;
  }
  checkGeometry(request);
  openFiles(request, data);
  applyPixelOptions(request, data);
  describeImageOptions(request, data);
  if (const Input *labels = ignorableLabels(request.program))
    data.labelsVary =
        !spatialAxesOf(request.program, *labels).size.empty() &&
        request.images().crop.value_or(ImageOptions::Crop::center) !=
            ImageOptions::Crop::center;
  return data;
}

DataSet partita::openData(const DataRequest &request,
                          const std::shared_ptr<const SampleServer> &server) {
  DataSet data = openSamples(request, server);
  splitOff(request, data);
  addReference(request.program, data);
  return data;
}

DataSet
partita::openTrainingData(const Program &program, const DataOptions &options,
                          std::uint64_t seed,
                          const std::shared_ptr<const SampleServer> &server) {
  return openData({program, options, seed, /*trains=*/true, /*withLabels=*/true,
                   /*predicts=*/false},
                  server);
}

DataSet
partita::openEvaluationData(const Program &program, const DataOptions &options,
                            std::uint64_t seed, bool withLabels, bool predicts,
                            const std::shared_ptr<const SampleServer> &server) {
  return openData(
      {program, options, seed, /*trains=*/false, withLabels, predicts}, server);
}

std::string partita::dataHelp(const Program &program) {
  std::string text = "Files in DIR, one row per sample:\n";
  for (const Input &input : program.inputs) {
    if (isNextTokens(program, input) || &input == referenceInputOf(program))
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
  text +=
      "Or: a directory for each array, with a .npy or PNG file per sample.\n"
      "Or: FILE.py:NAME, a Dataset whose samples are tuples or dicts of "
      "these.\n";
  return text;
}
