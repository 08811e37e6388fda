//===- SampleFileData.h - A data set with a file for each sample -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_SAMPLEFILEDATA_H
#define PARTITA_RUNTIME_DATA_SAMPLEFILEDATA_H

#include "data/SampleFiles.h"

namespace partita {

/// What the first files of some folders can be.
struct FileShapes {
  bool areSamples, areShards;
};
FileShapes shapesOfFirstFiles(const DataRequest &request, const DataSet &data,
                              const std::vector<SampleFolder> &folders);

/// Fills `data`. Throws `Error` if the files do not suit the program.
void openSampleFiles(const DataRequest &request,
                     std::vector<SampleFolder> folders, DataSet &data);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_SAMPLEFILEDATA_H
