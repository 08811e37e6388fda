//===- ImageFolder.cpp - A directory of images per class ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ImageFolder.h"

#include "data/ClassNames.h"
#include "io/File.h"

#include <algorithm>

using namespace partita;

static bool listsPictures(const FolderListing &listing) {
  return std::any_of(listing.files.begin(), listing.files.end(),
                     [](const std::string &file) {
                       return isImageName(file) || isOtherPictureName(file);
                     });
}

static bool holdsOnlyClasses(const std::string &path) {
  FolderListing listing(path);
  return listing.folders.size() > 1 && !listsPictures(listing);
}

/// Links may form a circle, so directories are searched only this deep.
constexpr int kDeepestImageFolder = 16;

static bool holdsImages(const std::string &path, int depth = 1) {
  FolderListing listing(path);
  return listsPictures(listing) ||
         (depth < kDeepestImageFolder &&
          std::any_of(
              listing.folders.begin(), listing.folders.end(),
              [&](const std::string &folder) {
                return holdsImages(joinPath(path, folder), depth + 1);
              }));
}

/// True if two of the directories have a subdirectory of the same name.
static bool shareClasses(const std::string &path, const NameList &folders) {
  std::set<std::string> classes;
  for (const std::string &folder : folders)
    for (const std::string &name :
         FolderListing(joinPath(path, folder)).folders)
      if (!classes.insert(name).second)
        return true;
  return false;
}

/// Returns the directory to read. "train" and "test" may name subsets or
/// classes. Beside other directories of images they are subsets only if they
/// have classes in common.
static std::string subsetFolderOf(const std::string &path, bool isHeldOut,
                                  bool trustsClasses) {
  NameList named, others;
  std::set<std::string> subsets;
  for (const std::string &folder : FolderListing(path).folders) {
    bool isNamed = isSubsetName(lowerCase(folder));
    (isNamed ? named : others).push_back(folder);
    if (isNamed)
      subsets.insert(lowerCase(folder));
  }
  if (subsets.empty())
    return path;
  std::erase_if(others, [&](const std::string &folder) {
    return !holdsImages(joinPath(path, folder));
  });
  if (!others.empty() && !shareClasses(path, named)) {
    for (const std::string &folder : named)
      if (!trustsClasses && holdsOnlyClasses(joinPath(path, folder)))
        throw Error(
            "'" + joinPath(path, folder) +
            "' may be a subset, or one class beside " + quoteNames(others) +
            "; if its directories are the classes, name it as the data, "
            "and else pass --class-order sorted");
    return path;
  }
  std::string chosen = chooseSubset(subsets, isHeldOut, path);
  for (const std::string &folder : named) {
    std::string subset = joinPath(path, folder);
    if (lowerCase(folder) != chosen ||
        (subsets.size() == 1 && !holdsOnlyClasses(subset)))
      continue;
    if (!others.empty() && !isHeldOut)
      throw Error("'" + subset + "' is a subset, so the images in " +
                  quoteNames(others) +
                  " would be left out; move them into it, or name it as the "
                  "data to train on it alone");
    return subset;
  }
  return path;
}

ImageFolder::ImageFolder(const std::string &path, bool isHeldOut,
                         bool trustsClasses)
    : top(subsetFolderOf(path, isHeldOut, trustsClasses)) {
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
  if (NameList twins = findTwoSpellings(classNames);
      !twins.empty() && !trustsClasses)
    throw Error("'" + top + "' has the classes " + quoteNames(twins) +
                ", which are two spellings of one name; merge the directories, "
                "or keep them apart with --class-order sorted");
}

void ImageFolder::skip(const std::string &file) {
  if (skipped++ == 0)
    firstSkipped = joinPath(top, file);
}

void ImageFolder::addFiles(const std::string &folder, const NameList &files) {
  refuseOtherPictures(joinPath(top, folder), files);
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
  std::string path = joinPath(top, folder);
  if (depth > kDeepestImageFolder)
    throw Error("'" + path + "' is more than " +
                std::to_string(kDeepestImageFolder) +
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
