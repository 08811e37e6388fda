//===- SampleFiles.h - A directory for each input, a file for each sample -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_SAMPLEFILES_H
#define PARTITA_RUNTIME_DATA_SAMPLEFILES_H

#include "data/DataRequest.h"
#include "data/FileNames.h"

namespace partita {

/// The .npy files or the pictures of one input.
struct SampleFolder {
  const Input *input;
  std::string path;
  NameList files;
  bool holdsPictures;

  std::string pathOf(std::int64_t sample) const;
};

/// Returns a folder for each input that the request needs, the leading one
/// first, or none if the data is not laid out so.
std::vector<SampleFolder> findSampleFolders(const DataRequest &request);

/// Orders the files of all folders alike, by their names. Throws `Error` for
/// one that has no partner.
void pairSampleFiles(std::vector<SampleFolder> &folders);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_SAMPLEFILES_H
