//===- EntryData.cpp - Data for several shapes ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/EntryData.h"
#include "data/LoaderOrder.h"

#include "data/EntryShapes.h"
#include "data/OpenData.h"
#include "data/PythonDataset.h"
#include "data/SampleOrder.h"
#include "io/File.h"

#include <nlohmann/json.hpp>

#include <algorithm>

using namespace partita;

namespace {

/// The samples of one shape.
struct Bucket {
  std::int64_t samples = 0;
  BatchSizes sizes;
};

class BucketOrder final : public BatchOrder {
public:
  BucketOrder(std::vector<Bucket> given, const DataRequest &request)
      : buckets(std::move(given)), seed(request.seed),
        shuffles(request.trains && request.options.shuffle) {
    for (const Bucket &bucket : buckets)
      samples += bucket.samples;
    stride = buckets.front().sizes.batch();
    follow(RestRule::kept);
  }

  void follow(RestRule rule) override {
    ends.clear();
    leftOut = 0;
    for (const auto &[count, sizes] : buckets) {
      const std::int64_t batches = sizes.countBatches(count, rule);
      ends.push_back((ends.empty() ? 0 : ends.back()) + batches);
      leftOut += std::max<std::int64_t>(count - batches * sizes.batch(), 0);
    }
    places = ends.back() * stride;
  }

  BatchShape shapeAt(std::int64_t epoch, std::int64_t place) override {
    const auto [bucket, first] = locate(epoch, place);
    return bucket.sizes.shapeFor(bucket.samples - first);
  }

  std::int64_t sampleAt(std::int64_t epoch, std::int64_t place,
                        std::int64_t row) const override {
    const auto [bucket, first] = locate(epoch, place);
    return epoch * bucket.samples +
           SampleOrder(seed, epoch, bucket.samples, shuffles)
               .at(first + row % (bucket.samples - first));
  }

private:
  /// Returns the bucket of a batch, and the batch's place in its order.
  std::pair<const Bucket &, std::int64_t> locate(std::int64_t epoch,
                                                 std::int64_t place) const {
    const std::int64_t batch =
        SampleOrder(seed, epoch, ends.back(), shuffles).at(place / stride);
    const auto end = std::upper_bound(ends.begin(), ends.end(), batch);
    const Bucket &bucket = buckets[end - ends.begin()];
    const std::int64_t before = end == ends.begin() ? 0 : *(end - 1);
    return {bucket, (batch - before) * bucket.sizes.batch()};
  }

  const std::vector<Bucket> buckets;
  const std::uint64_t seed;
  const bool shuffles;
  /// Each bucket's batches end at this number, before they are shuffled.
  std::vector<std::int64_t> ends;
};

/// These entries take the same samples, and the first has the largest batch.
struct Shape {
  std::string name;
  std::vector<std::size_t> entries;
};

} // namespace

/// Adds the entries that take only the short last batch of a shape.
static void addRests(const Entries &entries, bool forTraining, Shape &shape) {
  for (const std::size_t entry : entries.select(forTraining))
    if (entry > 0 && takesOnlyRest(entries[entry]) &&
        entries.nameOf(entry) == shape.name)
      shape.entries.push_back(entry);
}

static std::vector<Shape> shapesFor(const Entries &entries, bool forTraining) {
  std::vector<std::size_t> chosen = selectShapes(entries, forTraining);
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
  for (Shape &shape : shapes) {
    std::stable_sort(shape.entries.begin(), shape.entries.end(),
                     [&](std::size_t a, std::size_t b) {
                       return entries[a].globalBatch > entries[b].globalBatch;
                     });
    addRests(entries, forTraining, shape);
  }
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
    if (data.dataset->choosesEntries()) {
      data.order = makeLoaderOrder(data, /*repeats=*/request.trains);
      return data;
    }
    if (data.batchRows > 0) {
      // The workers have chosen the one entry that takes a DataLoader's rows.
      shapes = {{entries.nameOf(data.entry), {data.entry}}};
      addRests(entries, request.trains, shapes.front());
    } else {
      shapes = shapesFor(entries, request.trains);
    }
    if (request.trains && shapes.size() > 1)
      throw Error(data.name + " is a Dataset, whose samples have one shape, "
                              "and the program trains on several; give a "
                              "DataLoader, whose batches choose among them");
    shapes.resize(1);
  } else {
    shapes = shapesFor(entries, request.trains);
    hasFolders =
        countShapes(entries) > 1 && findFolders(entries, request, shapes);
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
      if (part.reference && parts.size() > 1)
        addReference(program, part, parts.front().reference);
      part.options = options;
      // Made-up samples are as many as some batches of each entry take.
      if (bucket.sizes.all.empty())
        bucket.samples = part.samples;
      bucket.sizes.all.push_back(
          {entry, request.trains ? program.globalBatch : program.inputBatch(),
           takesOnlyRest(program)});
    }
  }
  DataSet data = std::move(parts.front());
  if (data.batchRows > 0)
    data.missingRows =
        Json::parse(data.dataset->introduction()).value("missing_rows", 0);
  // The DataLoader of training may be evaluated too.
  if (!request.trains)
    data.samples -= std::exchange(data.missingRows, 0);
  if (hasFolders && parts.size() > 1)
    data.name = "'" + request.path() + "'";
  for (auto part = parts.begin() + 1; part != parts.end(); ++part) {
    for (const std::string &note : part->notes)
      if (std::count(data.notes.begin(), data.notes.end(), note) == 0)
        data.notes.push_back(note);
    // Folders of images number their classes by the names that they have.
    if (part->description != data.description)
      throw Error(part->name + " has other classes than the other folders of " +
                  data.name + "; give each shape a folder for every class");
    data.others.push_back(std::move(*part));
  }
  if (buckets.size() == 1)
    data.sizes = std::move(buckets.front().sizes);
  else
    data.order = std::make_shared<BucketOrder>(std::move(buckets), request);
  return data;
}
