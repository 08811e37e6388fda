//===- DataListing.cpp - Where a run's data lie ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/DataListing.h"

#include "io/File.h"
#include "io/Json.h"

#include <nlohmann/json.hpp>

using namespace partita;

std::string partita::listData(const Entries &entries, const Options &options) {
  DataPlaces places;
  DataOptions data = options.data;
  data.places = &places;
  data.checkedBytes = 0;
  auto open = [&](bool trains, bool withLabels, bool predicts) {
    const DataRequest request{entries.first, data,       options.seed,
                              trains,        withLabels, predicts};
    if (isFolder(request.path()))
      openForEntries(entries, request, /*server=*/nullptr);
  };
  if (options.trains())
    open(/*trains=*/true, /*withLabels=*/true, /*predicts=*/false);
  if (options.evaluates() || !options.predict.empty()) {
    if (options.choosesBlindly() && options.predict.empty())
      data.evalPath = data.path;
    open(/*trains=*/false, options.evaluates(),
         !options.predict.empty() || options.asksForMetrics);
  }
  return dumpJson({{"files", places.files},
                   {"folders", places.folders},
                   {"trees", places.trees}});
}
