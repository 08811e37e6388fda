//===- Description.h - What a data folder says about its samples -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_DESCRIPTION_H
#define PARTITA_RUNTIME_DATA_DESCRIPTION_H

#include "data/DataRequest.h"

namespace partita {

/// Fills `data.description` from the files that `partita-torch tokenize` writes
/// beside the arrays, one of which is `arrayFile`.
void readDescription(const DataRequest &request, const std::string &arrayFile,
                     DataSet &data);

/// Throws `Error` if the data and the model both name their tokenizers, and
/// these have different vocabularies.
void checkTokenizer(const DataRequest &request, const std::string &arrayFile);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_DESCRIPTION_H
