//===- OpenData.h - Opens the data of a run ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These functions find out what kind of data the options name, check it, and
// throw `Error` for what is missing or does not fit.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_OPENDATA_H
#define PARTITA_RUNTIME_DATA_OPENDATA_H

#include "data/DataRequest.h"

namespace partita {

class SampleServer;

/// Opens the data for one program; see EntryData.h for several.
DataSet openData(const DataRequest &request,
                 const std::shared_ptr<const SampleServer> &server);

/// Inputs that only predictions read may be missing. Only a Dataset needs the
/// `server`.
DataSet
openTrainingData(const Program &program, const DataOptions &options,
                 std::uint64_t seed,
                 const std::shared_ptr<const SampleServer> &server = nullptr);

/// Opens --eval-data, or else the training data, without augmentation.
DataSet
openEvaluationData(const Program &program, const DataOptions &options,
                   std::uint64_t seed, bool withLabels, bool predicts,
                   const std::shared_ptr<const SampleServer> &server = nullptr);

/// What --help says about the program's files.
std::string dataHelp(const Program &program);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_OPENDATA_H
