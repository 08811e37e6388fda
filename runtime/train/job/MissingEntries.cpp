//===- MissingEntries.cpp - Short batches that need an entry --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/MissingEntries.h"

#include "io/Settings.h"
#include "io/ShortBatches.h"
#include "train/job/Vote.h"

#include <algorithm>
#include <set>

using namespace partita;

namespace {

struct MissingEntry {
  bool trains = true;
  /// The batch has `rows` samples, and this entry takes `batch`.
  std::size_t entry = 0;
  std::int64_t rows = 0, batch = 0;
};

} // namespace

static void findInTraining(const Job &job, std::vector<MissingEntry> &missing) {
  for (const BatchShape &shape : job.plan->lastBatches())
    if (const Program &entry = job.entries[shape.entry];
        shape.rows < entry.globalBatch &&
        settingOf(entry, kIgnoresRowsSetting).empty())
      missing.push_back({true, shape.entry, shape.rows, entry.globalBatch});
}

/// True if what the run asks of a sample depends on the others in its batch.
static bool mixesSamples(const Options &options, const Program &entry) {
  auto has = [&](const char *name) { return !settingOf(entry, name).empty(); };
  return (options.evaluates() &&
          (has(kMixedEvaluationSetting) || has(kLossOfBatchesSetting))) ||
         ((!options.predict.empty() || options.asksForMetrics) &&
          has(kMixedPredictionSetting));
}

static void findInEvaluation(const Job &job,
                             std::vector<MissingEntry> &missing) {
  const DataSet &data = job.evaluation;
  if (!mixesSamples(job.options, job.entries[data.entry]))
    return;
  auto check = [&](const BatchShape &shape) {
    const std::int64_t batch = job.entries[shape.entry].inputBatch();
    if (shape.error.empty() && shape.rows % batch != 0)
      missing.push_back({false, shape.entry, shape.rows % batch, batch});
  };
  if (const OwnData *own = job.ownersOf(data)) {
    const std::int64_t batches = own->batchesOfPass(&OwnData::Owner::rows);
    for (const OwnData::Owner &owner : own->owners)
      if (const auto rows = batches * std::int64_t(owner.rows.size());
          owner.samples != rows)
        throw AgreedError(
            "the evaluation works across the samples of a batch, and " +
            data.name + " has " + std::to_string(owner.samples) + " on " +
            owner.host + ", expected " + std::to_string(rows) +
            "; --own-data needs the same number of whole batches at each site");
  } else if (data.order) {
    for (std::int64_t i = 0; i < data.order->batchesFrom(0); ++i)
      check(data.order->shapeAt(/*epoch=*/0, i * data.order->stride));
  } else {
    check(data.sizes.shapeFor(data.samples % data.sizes.batch()));
  }
}

static std::string describeMissing(const Job &job,
                                   const MissingEntry &missing) {
  const std::string rows = std::to_string(missing.rows),
                    batch = std::to_string(missing.batch),
                    shape = job.entries.nameOf(missing.entry);
  const std::string text =
      "the last batch of " +
      (missing.trains ? job.training : job.evaluation).name + " has " + rows +
      " of " + batch + " samples, and copies that fill it up would change ";
  const std::string flag =
      (job.entries.trains(missing.entry) ? "--entry batch="
                                         : "--eval-entry batch=") +
      rows + (shape.empty() ? "" : " for the shape " + shape);
  return missing.trains ? text + "what is learnt; compile with " + flag +
                              ", or leave that batch out with --drop-last"
                        : text + "its results; compile with " + flag +
                              ", or evaluate a multiple of " + batch;
}

void partita::requireEntries(Job &job) {
  std::vector<MissingEntry> missing;
  if (job.plan)
    findInTraining(job, missing);
  if (!job.evaluation.sources.empty())
    findInEvaluation(job, missing);
  if (missing.empty())
    return;
  std::set<std::string> lines;
  for (const MissingEntry &each : missing) {
    // The workers of such a DataLoader choose only among the given entries.
    const DataSet &data = each.trains ? job.training : job.evaluation;
    if (!job.options.asksForEntries || (data.order && data.batchRows > 0))
      throw AgreedError(describeMissing(job, each));
    lines.insert((each.trains ? "train " : "eval ") +
                 std::to_string(each.rows) + " " +
                 job.entries.nameOf(each.entry) + "\n");
  }
  for (const std::string &line : lines)
    job.findings["entries"] += line;
  throw AgreedError(describeMissing(job, missing.front()), Cause::pause);
}
