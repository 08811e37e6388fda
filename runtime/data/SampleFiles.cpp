//===- SampleFiles.cpp - A directory for each input, a file for each sample ===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/SampleFiles.h"

#include "data/Geometry.h"
#include "io/File.h"

#include <algorithm>

using namespace partita;

static const auto kImageWords = {"images",  "image",  "imgs",     "img",
                                 "volumes", "volume", "imagestr", "jpegimages"};
static const auto kMaskWords = {
    "labels",  "label",       "masks",         "mask",
    "targets", "target",      "labelstr",      "seg",
    "gt",      "annotations", "segmentations", "segmentationclass"};

std::string SampleFolder::pathOf(std::int64_t sample) const {
  return joinPath(path, files[sample]);
}

/// Returns the directory in `path` of the subset to read, or `path` itself.
static std::string subsetIn(const DataRequest &request,
                            const std::string &path) {
  std::map<std::string, std::string> folders;
  std::set<std::string> subsets;
  for (const std::string &folder : FolderListing(path).folders)
    if (isSubsetName(lowerCase(folder)))
      folders[*subsets.insert(lowerCase(folder)).first] = folder;
  return subsets.empty()
             ? path
             : joinPath(
                   path,
                   folders[chooseSubset(subsets, request.isHeldOut(), path)]);
}

/// Returns the one of `folders` that has the files of an input, or "".
static std::string folderOf(const DataRequest &request, const Input &input,
                            const NameList &folders) {
  const Program &program = request.program;
  NameList names = {arrayNameOf(program, input)};
  if (auto given = request.options.arrayNames.find(names[0]);
      given != request.options.arrayNames.end())
    names = {given->second};
  else if (&input == leadingInputOf(program))
    names.insert(names.end(), kImageWords.begin(), kImageWords.end());
  else if (isTarget(program, input))
    names.insert(names.end(), kMaskWords.begin(), kMaskWords.end());
  for (const std::string &name : names)
    for (const std::string &folder : folders)
      if (lowerCase(folder) == lowerCase(name))
        return folder;
  return "";
}

static std::vector<SampleFolder> findIn(const DataRequest &request,
                                        const std::string &root) {
  const Program &program = request.program;
  NameList unused = FolderListing(root).folders;
  std::vector<SampleFolder> found;
  for (const Input &input : program.inputs) {
    if (!request.wants(input))
      continue;
    std::string name = folderOf(request, input, unused);
    if (name.empty() && !request.needs(input))
      continue;
    if (name.empty() ||
        fileExists(joinPath(root, arrayNameOf(program, input) + ".npy")))
      return {};
    unused.erase(std::find(unused.begin(), unused.end(), name));
    std::string path = subsetIn(request, joinPath(root, name));
    NameList arrays, pictures;
    for (std::string &file : FolderListing(path).files)
      if (suffixOf(file) == ".npy" || isImageName(file))
        (isImageName(file) ? pictures : arrays).push_back(std::move(file));
    if (arrays.empty() && pictures.empty())
      return {};
    bool holdsPictures = arrays.empty();
    if (holdsPictures)
      request.notePictures(path, /*isTree=*/false);
    else
      request.noteArrays(path);
    found.insert(
        &input == leadingInputOf(program) ? found.begin() : found.end(),
        {&input, path, holdsPictures ? pictures : arrays, holdsPictures});
  }
  return found;
}

std::vector<SampleFolder>
partita::findSampleFolders(const DataRequest &request) {
  if (!isFolder(request.path()))
    return {};
  std::vector<SampleFolder> found = findIn(request, request.path());
  if (found.empty())
    try {
      found = findIn(request, subsetIn(request, request.path()));
    } catch (const Error &) {
      // These directories may be classes, which only have the names of subsets.
      return {};
    }
  // The pictures of a classifier lie in the directories of their classes, which
  // may have any names.
  for (const Input &input : request.program.inputs)
    if (!found.empty() && found[0].holdsPictures &&
        isTarget(request.program, input) &&
        elementsOf(sampleDims(input.tensor.dims)) == 1)
      return {};
  return found;
}

static std::string stemOfSample(const std::string &file) {
  return file.substr(0, file.rfind('.'));
}

/// Returns the name of a file without the words that only tell its input.
static std::string caseOfSample(const SampleFolder &folder,
                                const std::string &file) {
  std::string stem = stemOfSample(file), key;
  // nnU-Net ends the name of an image in the number of its channel.
  constexpr std::string_view kChannel = "_0000";
  if (std::size_t at = stem.rfind(kChannel);
      at != std::string::npos && at + kChannel.size() == stem.size() &&
      at > 0 && std::isdigit(static_cast<unsigned char>(stem[at - 1])))
    stem.resize(at);
  for (const std::string &word : wordsOfName(stem))
    if (!isOneOf(word, kImageWords) && !isOneOf(word, kMaskWords) &&
        word != lowerCase(folder.input->tensor.name))
      key += word + " ";
  return key;
}

void partita::pairSampleFiles(std::vector<SampleFolder> &folders) {
  auto stemsOf = [](const SampleFolder &folder) {
    std::set<std::string> stems;
    for (const std::string &file : folder.files)
      stems.insert(stemOfSample(file));
    return stems;
  };
  const SampleFolder &leading = folders.front();
  bool haveEqualNames = std::all_of(folders.begin() + 1, folders.end(),
                                    [&](const SampleFolder &each) {
                                      return stemsOf(each) == stemsOf(leading);
                                    });
  std::vector<std::map<std::string, std::string>> byKey;
  for (const SampleFolder &folder : folders) {
    auto &files = byKey.emplace_back();
    for (const std::string &file : folder.files)
      if (auto [other, isNew] = files.try_emplace(
              haveEqualNames ? stemOfSample(file) : caseOfSample(folder, file),
              file);
          !isNew)
        throw Error("both '" + other->second + "' and '" + file + "' in '" +
                    folder.path +
                    "' could be the same sample; give the files "
                    "of a sample one name in all directories");
  }
  for (std::size_t i = 1; i < folders.size(); ++i)
    for (auto [own, other] :
         {std::pair<std::size_t, std::size_t>(0, i), {i, 0}})
      for (const auto &[key, file] : byKey[own])
        if (!byKey[other].count(key))
          throw Error("'" + joinPath(folders[own].path, file) +
                      "' has no file of the same name in '" +
                      folders[other].path + "'; add that, or remove this one");

  std::vector<std::pair<NameList, std::string>> order;
  for (const auto &each : byKey.front())
    order.emplace_back(wordsOfName(each.first), each.first);
  std::stable_sort(order.begin(), order.end(),
                   [](const auto &a, const auto &b) {
                     return precedesNaturally(a.first, b.first);
                   });
  for (std::size_t i = 0; i < folders.size(); ++i)
    for (std::size_t sample = 0; sample < order.size(); ++sample)
      folders[i].files[sample] = std::move(byKey[i][order[sample].second]);
}
