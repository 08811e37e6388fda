//===- AssumptionGuard.cpp - Reports broken assumptions -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/loop/AssumptionGuard.h"
#include "data/PythonDataset.h"

using namespace partita;

static std::string nameSampleOf(const DataSet &data, std::int64_t id) {
  std::int64_t sample = data.dataset ? data.dataset->placeOf(id) % data.samples
                                     : id % data.samples;
  std::string name = "sample " + std::to_string(sample) + " of " + data.name;
  for (const std::unique_ptr<SampleSource> &source : data.sources)
    if (source && !source->fileOf(sample).empty())
      return name + " ('" + source->fileOf(sample) + "')";
  return name;
}

std::string
AssumptionGuard::describe(const Program &program, const Violation &violation,
                          const DataSet &data,
                          const std::function<std::int64_t(std::int64_t)> &idAt,
                          const std::string &when) const {
  std::string culprit =
      violation.place == Violation::kWholeBatch
          ? "the batch that begins with " + nameSampleOf(data, idAt(0))
          : nameSampleOf(data, idAt(violation.place));
  return describeViolation(program, violation, culprit, when);
}
