//===- ImageData.cpp - A data set of image files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ImageData.h"

#include "data/ClassNumbering.h"
#include "data/ImageSource.h"
#include "decode/ImageFile.h"
#include "io/ArrayView.h"
#include "io/File.h"
#include "io/Json.h"
#include "io/TrainingNotes.h"

#include <nlohmann/json.hpp>

#include <algorithm>

using namespace partita;

namespace {

class ClassSource final : public SampleSource {
public:
  ClassSource(std::shared_ptr<const ImageFolder> folder,
              std::vector<std::int64_t> numbers, DType type)
      : folder(std::move(folder)), numbers(std::move(numbers)), type(type) {}

  std::int64_t samples() const override { return folder->size(); }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    std::vector<std::int64_t> labels;
    for (std::int64_t id : ids)
      labels.push_back(numbers[folder->classOf(id % samples())]);
    viewOf(labels).read(0, labels.size() * sampleTile(tile).elements(), type,
                        out);
  }

private:
  std::shared_ptr<const ImageFolder> folder;
  /// The label of each of the folder's classes.
  std::vector<std::int64_t> numbers;
  DType type;
};

/// The tree that was trained on, for held-out images, which may lack classes.
std::optional<ImageFolder> trainingTreeOf(const DataRequest &request) {
  if (request.isHeldOut())
    for (const std::string &path : {request.options.path, request.path()})
      if (isFolder(path))
        if (ImageFolder tree(path, /*isHeldOut=*/false,
                             request.options.sortsClasses);
            !tree.classes().empty()) {
          request.notePictures(tree.root(), /*isTree=*/true);
          return tree;
        }
  return std::nullopt;
}

std::vector<std::int64_t> numberClasses(const DataRequest &request,
                                        const Input &labels,
                                        const ImageFolder &folder,
                                        DataSet &data) {
  if (folder.classes().empty())
    throw Error("the images of '" + folder.root() +
                "' have no labels, expected a directory for each class");
  std::optional<ImageFolder> training = trainingTreeOf(request);
  const ImageFolder &numbered = training ? *training : folder;
  ClassNumbering numbering(request, labels, numbered);
  if (numbered.root() == folder.root()) {
    if (numbering.dependsOnMissingClasses() && labels.limit > 0 &&
        request.isHeldOut() && request.options.path.empty())
      throw Error(numbering.describe() + ", so their numbers are unknown; name "
                                         "the training images with --data");
    // Several terms of a loss may take the classes.
    if (data.description.count(kClassesNote) == 0)
      numbering.explain(data);
  }
  data.description[kClassesNote] = dumpJson(numbering.names());
  return numbering.labelsOf(folder);
}

/// True if an input takes the class of an image. Of several terms of a loss,
/// only those can that have the same classes.
bool takesClass(const Program &program, const Input &input) {
  return isTarget(program, input) &&
         elementsOf(sampleDims(input.tensor.dims)) == 1 &&
         std::none_of(program.inputs.data(), &input, [&](const Input &other) {
           return other.isLabel && (other.tensor.type != input.tensor.type ||
                                    (other.limit != input.limit &&
                                     other.limit > 0 && input.limit > 0));
         });
}

/// Hosts compare these, since an empty directory changes the labels of the
/// later classes but the path of no image.
ArrayShards labelsOfDirectories(const ImageFolder &folder,
                                const std::vector<std::int64_t> &numbers) {
  ArrayShards labels;
  for (std::size_t i = 0; i < numbers.size(); ++i) {
    auto label = std::make_shared<std::vector<std::int64_t>>(1, numbers[i]);
    labels.push_back(
        {joinPath(folder.root(), folder.classes()[i]), viewOf(*label), label});
  }
  return labels;
}

void checkImages(const ImageFolder &folder, std::int64_t budget) {
  constexpr std::int64_t kPage = 4096;
  for (std::int64_t i = 0; i < std::min(folder.size(), budget / kPage); ++i)
    checkImageSignature(folder.pathOf(i));
  for (std::int64_t i = 0; i < folder.size() && budget > 0; ++i) {
    Image image = readImage(folder.pathOf(i), 3);
    budget -= kPage + image.height * image.width * image.channels;
  }
}

} // namespace

bool partita::openImages(const DataRequest &request, DataSet &data) {
  const Program &program = request.program;
  auto folder = std::make_shared<const ImageFolder>(
      request.path(), request.isHeldOut(), request.options.sortsClasses);
  if (folder->size() == 0)
    return false;
  request.notePictures(folder->root(), /*isTree=*/true);
  data.samples = folder->size();
  data.name = "'" + folder->root() + "'";
  data.notes = folder->notes();
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    const Input &input = program.inputs[i];
    const Tensor &tensor = input.tensor;
    if (!request.needs(input))
      continue;
    if (&input == imageInputOf(program)) {
      const ImageOptions images =
          withModelDefaults(program, request.images(), data.notes);
      data.sources[i] =
          makeImageSource(request, input, data,
                          {images, request.seed,
                           /*resizes=*/true},
                          folder->size(), [folder](std::int64_t sample) {
                            return folder->pathOf(sample);
                          });
      data.pixels = {images.pixels.mean, images.pixels.deviation};
      data.scalesPixels = isFloating(tensor.type);
      data.fileSources.push_back(data.sources[i].get());
      data.notes.push_back(
          data.name + " has " + std::to_string(data.samples) + " images" +
          (isFloating(tensor.type)
               ? ", whose pixels are scaled to the range from 0 to 1"
               : ""));
    } else if (takesClass(program, input)) {
      std::vector<std::int64_t> numbers =
          numberClasses(request, input, *folder, data);
      data.arrays.push_back(labelsOfDirectories(*folder, numbers));
      data.sources[i] =
          std::make_unique<ClassSource>(folder, numbers, tensor.type);
    } else {
      throw Error(
          data.name +
          " holds images and their classes, but the model also needs '" +
          arrayNameOf(program, input) + "', " + describeSamples(tensor) +
          "; save the data as arrays, or in the directories 'images' and '" +
          arrayNameOf(program, input) + "' with a file for each sample");
    }
  }
  checkImages(*folder, request.options.checkedBytes);
  if (request.withLabels)
    prepareLabels(program, data);
  return true;
}
