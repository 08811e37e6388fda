//===- ImageFolder.cpp - A directory of images per class ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ImageFolder.h"

#include "io/File.h"

#include <algorithm>

using namespace partita;

static bool isImageName(const std::string &file) {
  return isOneOf(suffixOf(file), {".jpg", ".jpeg", ".jpe", ".jfif", ".png"});
}

static bool holdsOnlyClasses(const std::string &path) {
  FolderListing listing(path);
  return listing.folders.size() > 1 &&
         std::none_of(listing.files.begin(), listing.files.end(), isImageName);
}

/// The directory of the subset to read. A lone "train" may be a class instead.
static std::string subsetFolderOf(const std::string &path, bool isHeldOut) {
  NameList folders = FolderListing(path).folders;
  std::set<std::string> subsets;
  for (const std::string &folder : folders)
    if (isSubsetName(lowerCase(folder)))
      subsets.insert(lowerCase(folder));
  if (subsets.empty())
    return path;
  std::string chosen = chooseSubset(subsets, isHeldOut, path);
  for (const std::string &folder : folders)
    if (lowerCase(folder) == chosen &&
        (subsets.size() > 1 || holdsOnlyClasses(joinPath(path, folder))))
      return joinPath(path, folder);
  return path;
}

ImageFolder::ImageFolder(const std::string &path, bool isHeldOut)
    : top(subsetFolderOf(path, isHeldOut)) {
  FolderListing listing(top);
  for (const std::string &folder : listing.folders) {
    addTree(folder, 1);
    classEnds.push_back(size());
  }
  if (starts.empty()) {
    addFiles("", listing.files);
  } else {
    classNames = listing.folders;
    for (const std::string &file : listing.files)
      skip(file);
  }
}

void ImageFolder::skip(const std::string &file) {
  if (skipped++ == 0)
    firstSkipped = joinPath(top, file);
}

void ImageFolder::addFiles(const std::string &folder, const NameList &files) {
  for (const std::string &file : files) {
    if (!isImageName(file)) {
      skip(joinPath(folder, file));
      continue;
    }
    starts.push_back(paths.size());
    paths += joinPath(folder, file) + '\0';
  }
}

void ImageFolder::addTree(const std::string &folder, int depth) {
  constexpr int kDeepest = 16;
  std::string path = joinPath(top, folder);
  if (depth > kDeepest)
    throw Error("'" + path + "' is more than " + std::to_string(kDeepest) +
                " directories deep; does a link point to its own parent?");
  FolderListing listing(path);
  addFiles(folder, listing.files);
  for (const std::string &inner : listing.folders)
    addTree(joinPath(folder, inner), depth + 1);
}

std::string ImageFolder::pathOf(std::int64_t sample) const {
  return joinPath(top, &paths[starts[sample]]);
}

std::size_t ImageFolder::classOf(std::int64_t sample) const {
  return std::upper_bound(classEnds.begin(), classEnds.end(), sample) -
         classEnds.begin();
}

NameList ImageFolder::notes() const {
  NameList notes, empty;
  if (skipped > 0)
    notes.push_back("skipped " + std::to_string(skipped) +
                    (skipped == 1 ? " file" : " files") +
                    " outside the classes or neither JPEG nor PNG, first '" +
                    firstSkipped + "'");
  for (std::size_t i = 0; i < classNames.size(); ++i)
    if (classEnds[i] == (i ? classEnds[i - 1] : 0))
      empty.push_back(classNames[i]);
  if (!empty.empty())
    notes.push_back("'" + top +
                    "' has classes without images, which keep their numbers: " +
                    quoteNames(empty));
  return notes;
}
