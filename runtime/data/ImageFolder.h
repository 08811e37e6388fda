//===- ImageFolder.h - A directory of images per class ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Classes and samples are in the order of torchvision's ImageFolder.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_IMAGEFOLDER_H
#define PARTITA_RUNTIME_DATA_IMAGEFOLDER_H

#include "data/FileNames.h"

#include <cstdint>

namespace partita {

/// The index of an image tree: the name of each file and eight bytes.
class ImageFolder {
public:
  /// Lists `path` or, if it has a directory per subset, one of these; see
  /// chooseSubset. Images beside the classes count only if these have none.
  /// With `trustsClasses`, directories that look like mistakes are classes as
  /// they stand. Throws `Error` if pictures would be left out.
  ImageFolder(const std::string &path, bool isHeldOut, bool trustsClasses);

  const std::string &root() const { return top; }
  /// Empty if the images are in the root itself.
  const NameList &classes() const { return classNames; }
  std::int64_t size() const { return std::int64_t(starts.size()); }
  std::string pathOf(std::int64_t sample) const;
  std::size_t classOf(std::int64_t sample) const;

  /// Says what was left out, and which classes are empty.
  NameList notes() const;

private:
  void addFiles(const std::string &folder, const NameList &files);
  void addTree(const std::string &folder, int depth);
  void skip(const std::string &file);

  std::string top;
  NameList classNames;
  /// The sample after the last of each class.
  std::vector<std::int64_t> classEnds;
  /// Paths below the root, each ended by a zero, and where they start.
  std::string paths;
  std::vector<std::size_t> starts;
  std::int64_t skipped = 0;
  std::string firstSkipped;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_IMAGEFOLDER_H
