//===- OpenData.cpp - Opens the data of a run -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/OpenData.h"

#include "data/ArrayData.h"
#include "data/ImageData.h"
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
