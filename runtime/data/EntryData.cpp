//===- EntryData.cpp - Data for several shapes ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/EntryData.h"
#include "data/LoaderOrder.h"

#include "data/OpenData.h"
#include "data/PythonDataset.h"
#include "data/SampleOrder.h"
#include "io/File.h"

#include <algorithm>

using namespace partita;

namespace {

/// The samples of one shape.
struct Bucket {
  std::int64_t samples = 0;
  /// The first entry takes whole batches, and the others may take the rest.
  std::vector<BatchShape> entries;

  std::int64_t batch() const { return entries.front().rows; }
  const BatchShape *entryFor(std::int64_t rows) const {
    auto found = std::find_if(
        entries.begin(), entries.end(),
        [rows](const BatchShape &each) { return each.rows == rows; });
    return found == entries.end() ? nullptr : &*found;
  }
};

class BucketOrder final : public BatchOrder {
public:
  BucketOrder(std::vector<Bucket> given, const DataRequest &request)
      : buckets(std::move(given)), seed(request.seed), trains(request.trains),
        shuffles(request.trains && request.options.shuffle) {
    for (const Bucket &bucket : buckets) {
      const std::int64_t batches = countBatches(bucket, bucket.samples);
      ends.push_back((ends.empty() ? 0 : ends.back()) + batches);
      samples += bucket.samples;
      leftOut +=
          std::max<std::int64_t>(bucket.samples - batches * bucket.batch(), 0);
    }
    stride = buckets.front().batch();
    places = buckets.size() == 1 ? samples : ends.back() * stride;
  }

  BatchShape shapeAt(std::int64_t epoch, std::int64_t place) override {
    const auto [bucket, first] = locate(epoch, place);
    const std::int64_t rows = std::min(bucket.batch(), bucket.samples - first);
    // Only evaluation has batches without an entry, and fills them up.
    const BatchShape *exact = bucket.entryFor(rows);
    return exact ? *exact : BatchShape{bucket.entries.front().entry, rows};
  }

  std::int64_t sampleAt(std::int64_t epoch, std::int64_t place,
                        std::int64_t row) const override {
    const auto [bucket, first] = locate(epoch, place);
    return epoch * bucket.samples +
           SampleOrder(seed, epoch, bucket.samples, shuffles).at(first + row);
  }

  std::int64_t batchesFrom(std::int64_t place) const override {
    if (buckets.size() > 1)
      return BatchOrder::batchesFrom(place);
    return countBatches(buckets.front(),
                        std::max<std::int64_t>(samples - place, 0));
  }

private:
  std::int64_t countBatches(const Bucket &bucket, std::int64_t left) const {
    const std::int64_t rest = left % bucket.batch();
    return left / bucket.batch() +
           (rest > 0 && (!trains || bucket.entryFor(rest)) ? 1 : 0);
  }

  /// Returns the bucket of a batch, and the batch's place in its order.
  std::pair<const Bucket &, std::int64_t> locate(std::int64_t epoch,
                                                 std::int64_t place) const {
    if (buckets.size() == 1)
      return {buckets.front(), place};
    const std::int64_t batch =
        SampleOrder(seed, epoch, ends.back(), shuffles).at(place / stride);
    const auto end = std::upper_bound(ends.begin(), ends.end(), batch);
    const Bucket &bucket = buckets[end - ends.begin()];
    const std::int64_t before = end == ends.begin() ? 0 : *(end - 1);
    return {bucket, (batch - before) * bucket.batch()};
  }

  const std::vector<Bucket> buckets;
  const std::uint64_t seed;
  const bool trains, shuffles;
  /// Each bucket's batches end at this number, before they are shuffled.
  std::vector<std::int64_t> ends;
};

/// These entries take the same samples, and the first has the largest batch.
struct Shape {
  std::string name;
  std::vector<std::size_t> entries;
};

} // namespace

static std::vector<Shape> shapesFor(const Entries &entries, bool forTraining) {
  std::vector<std::size_t> chosen = entries.select(forTraining);
  // Shapes that were compiled for evaluation take the place of the others.
  if (!entries.trains(chosen.front()))
    chosen.erase(
        std::find_if(chosen.begin(), chosen.end(),
                     [&](std::size_t entry) { return entries.trains(entry); }),
        chosen.end());
  std::vector<Shape> shapes;
  for (const std::size_t entry : chosen) {
    auto shape = std::find_if(shapes.begin(), shapes.end(), [&](auto &each) {
      return each.name == entries.nameOf(entry);
    });
    if (shape == shapes.end())
      shapes.push_back({entries.nameOf(entry), {entry}});
    else
      shape->entries.push_back(entry);
  }
  for (Shape &shape : shapes)
    std::stable_sort(shape.entries.begin(), shape.entries.end(),
                     [&](std::size_t a, std::size_t b) {
                       return entries[a].globalBatch > entries[b].globalBatch;
                     });
  return shapes;
}

/// The leading file of several has no name, as no size was given for it.
static std::string folderOf(const Entries &entries, const Shape &shape,
                            const DataRequest &request) {
  return joinPath(request.path(),
                  shape.name.empty() ? entries.first.name : shape.name);
}

/// Leaves in `shapes` those that have data. Returns true if each has a folder.
static bool findFolders(const Entries &entries, const DataRequest &request,
                        std::vector<Shape> &shapes) {
  if (request.path().empty())
    return false;
  std::vector<Shape> found;
  std::string missing;
  for (const Shape &shape : shapes)
    if (std::string folder = folderOf(entries, shape, request);
        isFolder(folder))
      found.push_back(shape);
    else
      missing += (missing.empty() ? "'" : ", '") + folder + "'";
  if (request.trains && shapes.size() > 1 && !missing.empty())
    throw Error("the program trains on " + std::to_string(shapes.size()) +
                " shapes, and lacks the data " + missing +
                "; give each shape a folder, or give a DataLoader as "
                "FILE.py:NAME");
  if (found.empty()) {
    shapes.resize(1);
    return false;
  }
  shapes = std::move(found);
  return true;
}

DataSet
partita::openForEntries(const Entries &entries, const DataRequest &request,
                        const std::shared_ptr<const SampleServer> &server) {
  std::vector<Shape> shapes;
  bool hasFolders = false;
  if (DatasetName::parse(request.path())) {
    DataSet data = PythonDataset::openForEntries(entries, request, server);
    if (data.dataset->choosesEntries())
      data.order = makeLoaderOrder(data, /*repeats=*/request.trains);
    if (data.batchRows > 0)
      return data;
    shapes = shapesFor(entries, request.trains);
    if (request.trains && shapes.size() > 1)
      throw Error(data.name + " is a Dataset, whose samples have one shape, "
                              "and the program trains on several; give a "
                              "DataLoader, whose batches choose among them");
    shapes.resize(1);
  } else {
    shapes = shapesFor(entries, request.trains);
    hasFolders = entries.size() > 1 && findFolders(entries, request, shapes);
  }

  std::vector<DataSet> parts;
  std::vector<Bucket> buckets;
  for (const Shape &shape : shapes) {
    std::shared_ptr<DataOptions> options;
    if (hasFolders) {
      options = std::make_shared<DataOptions>(request.options);
      (request.isHeldOut() ? options->evalPath : options->path) =
          folderOf(entries, shape, request);
    }
    Bucket &bucket = buckets.emplace_back();
    for (const std::size_t entry : shape.entries) {
      const Program &program = entries[entry];
      DataSet &part = parts.emplace_back(
          openData({program, options ? *options : request.options, request.seed,
                    request.trains, request.withLabels, request.predicts},
                   server));
      part.entry = entry;
      part.options = options;
      // Made-up samples are as many as some batches of each entry take.
      if (bucket.entries.empty())
        bucket.samples = part.samples;
      bucket.entries.push_back(
          {entry, request.trains ? program.globalBatch : program.inputBatch()});
    }
  }
  DataSet data = std::move(parts.front());
  if (parts.size() == 1)
    return data;
  if (hasFolders)
    data.name = "'" + request.path() + "'";
  for (auto part = parts.begin() + 1; part != parts.end(); ++part) {
    for (auto texts : {&DataSet::notes, &DataSet::warnings})
      for (const std::string &text : (*part).*texts)
        if (std::count((data.*texts).begin(), (data.*texts).end(), text) == 0)
          (data.*texts).push_back(text);
    // Folders of images number their classes by the names that they have.
    if (part->description != data.description)
      throw Error(part->name + " has other classes than the other folders of " +
                  data.name + "; give each shape a folder for every class");
    data.others.push_back(std::move(*part));
  }
  data.order = std::make_shared<BucketOrder>(std::move(buckets), request);
  return data;
}
