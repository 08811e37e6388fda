//===- ArrayFiles.h - Which files hold which array --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An array is named by its file, by its directory or as a member of an archive.
// The other words of its path number its shards and name its subset.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_ARRAYFILES_H
#define PARTITA_RUNTIME_DATA_ARRAYFILES_H

#include "data/DataRequest.h"
#include "data/FileNames.h"
#include "data/Samples.h"

namespace partita {

/// The arrays at the path of a request. All functions throw `Error`.
class ArrayFiles {
public:
  /// Looks for the arrays `names`. If each of `required` has a .npy file of
  /// exactly its name, files of other formats are left alone.
  ArrayFiles(const DataRequest &request, NameList names,
             const NameList &required, NameList &notes);

  bool has(const std::string &name) const;

  /// The shards of an array in order; none if it is missing.
  ArrayShards open(const std::string &name);
  /// The same of the arrays that have none of the names and that `suits` takes.
  ArrayShards openUnnamed(const std::function<bool(const ArrayShard &)> &suits);

  /// What messages call the arrays that have none of the names.
  NameList unnamed() const;
  /// Opens one of those, without checking it.
  ArrayShard peek(const std::string &location) const;

private:
  struct FoundArray {
    std::string location, file;
    /// For the argument see NpzFile::array.
    std::function<ArrayShard(std::int64_t)> open;
    int depth;
    /// Of the array, or empty.
    std::string name = {};
    /// The other words of the path.
    NameList words = {};

    std::string subset() const;
  };
  using FoundArrays = std::vector<const FoundArray *>;

  bool hasOptionalArrayElsewhere() const;
  void addFolder(const NameList &folders);
  void addFile(const std::string &path, const NameList &folders,
               const std::string &stem);
  void add(FoundArray entry, const NameList &parts, bool onlyLastNames);
  std::string subsetOf(const FoundArrays &among) const;
  static void refuseHiddenShards(const FoundArrays &read,
                                 const FoundArrays &hidden);
  void checkNumbering(const FoundArrays &shards);
  ArrayShards openShards(FoundArrays shards, const std::string &chosenSubset);

  const DataRequest &request;
  NameList names;
  NameList &notes;
  bool isPlain = true;
  std::vector<FoundArray> entries;
  std::size_t fileCount = 0;
  std::string subset;
  /// The shards of the array that was opened last.
  FoundArrays previous;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_ARRAYFILES_H
