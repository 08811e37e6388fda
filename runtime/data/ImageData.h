//===- ImageData.h - A data set of image files ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_IMAGEDATA_H
#define PARTITA_RUNTIME_DATA_IMAGEDATA_H

#include "data/DataRequest.h"

namespace partita {

/// Fills `data` from an image tree; false if the directory has no images.
/// Throws `Error` if they do not suit the program.
bool openImages(const DataRequest &request, DataSet &data);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_IMAGEDATA_H
