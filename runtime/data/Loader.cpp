//===- Loader.cpp - Batches, read ahead -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Loader.h with two slots: one in use, one being filled.
//
//===----------------------------------------------------------------------===//

#include "data/Loader.h"

#include "base/Clock.h"
#include "base/Replicas.h"
#include "data/PythonDataset.h"

#include <algorithm>
#include <set>

using namespace partita;

/// Returns how many of `ranks` read each row of a batch that `rank` reads.
static std::map<std::int64_t, int> countReaders(const Program &program,
                                                const DataSet &data, int rank,
                                                const std::vector<int> &ranks,
                                                bool isLast) {
  auto rowsOf = [&](int reader) {
    std::set<std::int64_t> rows;
    for (std::size_t i = 0; i < program.inputs.size(); ++i) {
      const Tensor &tensor = program.inputs[i].tensor;
      if (!data.sources[i] || !hasTile(program, tensor, reader))
        continue;
      Tile tile =
          tileOf(program, isLast ? lastInput(program, i) : tensor, reader);
      for (std::int64_t row = 0; row < tile.size[0]; ++row)
        rows.insert(tile.start[0] + row);
    }
    return rows;
  };
  std::map<std::int64_t, int> readers;
  std::set<std::int64_t> own = rowsOf(rank);
  for (int reader : ranks)
    for (std::int64_t row : rowsOf(reader))
      if (own.count(row))
        ++readers[row];
  return readers;
}

void Loader::addPart(const Feed &feed, int rank, bool countsLabels) {
  Part &part = parts.emplace_back(Part{feed});
  if (!feed.data)
    return;
  const Program &program = feed.program;
  part.batches.emplace(program, rank);
  if (feed.prefetch)
    reading = Reading::ahead;
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    part.tiles.push_back(tileOf(program, program.inputs[i].tensor, rank));
    part.lastTiles.push_back(tileOf(program, lastInput(program, i), rank));
    part.sources.push_back(hasTile(program, program.inputs[i].tensor, rank)
                               ? feed.data->sources[i].get()
                               : nullptr);
  }
  part.labels = ignorableLabels(program);
  if (countsLabels && part.labels &&
      ownsTileOfReplica(program, part.labels->tensor, rank)) {
    part.counted = part.labels - program.inputs.data();
    hasTallies = true;
    stepsAhead = stepsCountedAhead(program);
  }
  const PythonDataset *dataset = feed.data->dataset.get();
  if (!dataset)
    return;
  if (!queue)
    queue = std::make_unique<SampleQueue>(*dataset);
  part.readers = countReaders(program, *feed.data, rank, dataset->localRanks,
                              /*isLast=*/false);
  part.lastReaders = countReaders(program, *feed.data, rank,
                                  dataset->localRanks, /*isLast=*/true);
  // Each worker has two samples to make.
  const std::int64_t workers = dataset->server->workers;
  const auto rows =
      std::max<std::int64_t>(std::int64_t(part.readers.size()), 1);
  part.lookahead = std::max<std::int64_t>(2, (2 * workers + rows - 1) / rows);
  // Where a worker makes a whole batch, each has one to make.
  if (dataset->jointRows > 1)
    part.lookahead =
        std::max(part.lookahead,
                 (workers + 1) * dataset->jointRows / program.inputBatch());
  // If labels are counted, a whole step must be there when it begins.
  if (const std::int64_t perStep = batchesPerStep(program, rank); part.counted)
    part.lookahead = std::max(part.lookahead, perStep) + stepsAhead * perStep;
}

Loader::Loader(const std::vector<Feed> &feeds, int rank, BatchSequence given,
               Reading reading)
    : sequence(std::move(given)), reading(reading) {
  const bool countsLabels =
      sequence.areSteps &&
      std::any_of(feeds.begin(), feeds.end(), [](const Feed &feed) {
        return feed.data && countsLabelsPerStep(feed.program, *feed.data);
      });
  for (const Feed &feed : feeds)
    addPart(feed, rank, countsLabels);
  if (this->reading == Reading::ahead)
    thread = std::thread([this] { serve(); });
}

Loader::Loader(
    const Program &program, const DataSet &data, int rank, std::int64_t batches,
    const std::function<std::int64_t(std::int64_t, std::int64_t)> &idOf,
    Prefetch *prefetch, Reading reading)
    : Loader({{program, &data, prefetch}}, rank,
             {batches, [](std::int64_t) { return BatchGroup(); },
              [idOf](std::int64_t group, const BatchGroup &, std::int64_t,
                     std::int64_t place) { return idOf(group, place); }},
             reading) {}

Loader::~Loader() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    closing = true;
  }
  changed.notify_all();
  if (queue)
    queue->interrupt();
  if (thread.joinable())
    thread.join();
}

const Batch &Loader::next() {
  std::unique_lock<std::mutex> lock(mutex);
  // The batch handed out before may be overwritten from now on.
  ++taken;
  changed.notify_all();
  if (ready < taken && !failure) {
    auto start = std::chrono::steady_clock::now();
    changed.wait(lock, [this] { return ready >= taken || failure; });
    waited += secondsSince(start);
  }
  if (ready < taken)
    std::rethrow_exception(failure);
  return slots[(taken - 1) % 2];
}

LabelTally Loader::tallyOfStep(std::int64_t step) {
  if (!hasTallies)
    return {};
  auto start = std::chrono::steady_clock::now();
  std::unique_lock<std::mutex> lock(mutex);
  changed.wait(lock, [&] { return stepsCounted > step || failure; });
  waited += secondsSince(start);
  tallies.erase(tallies.begin(), tallies.lower_bound(step - stepsAhead));
  return tallies[step];
}

void Loader::takeTo(const std::vector<std::byte *> &places) {
  if (reading == Reading::whenTaken) {
    if (reach(unread))
      read(places);
    return;
  }
  const Batch &batch = next();
  for (std::size_t i = 0; i < places.size(); ++i)
    std::copy(batch.inputs[i].begin(), batch.inputs[i].end(), places[i]);
}

void Loader::deliver(Stream &compute) {
  const Batch &batch = next();
  batch.prefetch->deliver(batch.slot, compute);
  noteDelivery();
}

void Loader::takeStep(StepPrefetch &from, int slot, Stream &compute) {
  from.beginStep(slot, compute, [this] { next(); });
  noteDelivery();
  // The stream has measured how much of this wait the device was idle.
  waited = 0;
}

void Loader::noteDelivery() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    delivered = taken;
  }
  changed.notify_all();
}

bool Loader::await(const std::int64_t &count, std::int64_t least) {
  std::unique_lock<std::mutex> lock(mutex);
  changed.wait(lock, [&] { return closing || count >= least; });
  return !closing;
}

bool Loader::reach(Cursor &at) const {
  for (; at.group < sequence.groups; ++at.group, at.batch = 0) {
    if (!at.shape)
      at.shape = sequence.groupAt(at.group);
    if (!at.shape->error.empty() ||
        (partAt(at).data && at.batch < at.shape->batches))
      return true;
    at.shape.reset();
  }
  return false;
}

void Loader::serve() {
  if (queue)
    queue->serveThisThread();
  // The slot held number index - 2, and is free once number index - 1 has been
  // taken.
  for (std::int64_t index = 0; await(taken, index); ++index) {
    std::exception_ptr caught;
    try {
      if (!fill(index))
        return;
    } catch (...) {
      caught = std::current_exception();
    }
    {
      std::lock_guard<std::mutex> lock(mutex);
      failure = caught;
      if (!caught)
        ready = index + 1;
    }
    changed.notify_all();
    if (caught)
      return;
  }
}

bool Loader::fill(std::int64_t index) {
  const bool isLeft = reach(unread);
  while (hasTallies && stepsCounted < sequence.groups &&
         stepsCounted <= unread.group + stepsAhead)
    countLabels();
  if (!isLeft)
    return false;
  const Part &part = partAt(unread);
  Batch &batch = slots[index % 2];
  batch.prefetch = part.prefetch;
  batch.slot = static_cast<int>(
      (part.readsWholeSteps ? sequence.firstSlot + unread.group : index) % 2);
  if (part.prefetch)
    part.prefetch->awaitSlot(batch.slot);
  const std::size_t inputs = part.tiles.size();
  batch.inputs.resize(inputs);
  std::vector<std::byte *> places(inputs);
  do {
    const std::size_t first = part.readsWholeSteps ? unread.batch * inputs : 0;
    for (std::size_t i = 0; i < inputs; ++i) {
      batch.inputs[i].resize(
          part.sources[i] && !part.prefetch
              ? part.tiles[i].elements() *
                    sizeOf(part.program.inputs[i].tensor.type)
              : 0);
      places[i] = part.prefetch ? part.prefetch->host(batch.slot, first + i)
                                : batch.inputs[i].data();
    }
    read(places);
  } while (part.readsWholeSteps && unread.batch < unread.shape->batches);
  if (!part.prefetch || part.readsWholeSteps)
    return true;
  // One batch at a time waits on the device.
  if (!await(delivered, index))
    return false;
  part.prefetch->send(batch.slot);
  return true;
}

Dims Loader::idsOf(const Cursor &at, const Tile &tile) const {
  Dims ids(tile.size[0]);
  for (std::int64_t row = 0; row < tile.size[0]; ++row)
    ids[row] =
        sequence.idOf(at.group, *at.shape, at.batch, tile.start[0] + row);
  return ids;
}

void Loader::ignoreFilling(const Cursor &at, const Tile &tile,
                           std::int64_t *labels) const {
  const Part &part = partAt(at);
  const std::int64_t rows = at.shape->rows;
  if (!sequence.areSteps || rows == 0 || rows >= part.program.globalBatch)
    return;
  const std::int64_t counted = std::clamp<std::int64_t>(
      rows - part.batches->firstSample(at.batch) - tile.start[0], 0,
      tile.size[0]);
  // Kernels take -1 for a label that is ignored.
  std::fill(labels + counted * sampleTile(tile).elements(),
            labels + tile.elements(), -1);
}

void Loader::orderNext() {
  Dims ids;
  std::vector<int> counts;
  const Part &part = partAt(unordered);
  for (auto [row, count] :
       endsStep(unordered) ? part.lastReaders : part.readers) {
    ids.push_back(
        sequence.idOf(unordered.group, *unordered.shape, unordered.batch, row));
    counts.push_back(count);
  }
  queue->order(std::move(ids), counts);
  unordered.advance();
}

void Loader::orderAhead(std::int64_t least) {
  const std::int64_t end =
      std::max(least, unread.count + partAt(unread).lookahead);
  while (unordered.count < end && reach(unordered) &&
         unordered.shape->error.empty())
    orderNext();
}

void Loader::awaitSamples(const Cursor &at) {
  if (!at.shape->error.empty())
    throw CausedError(at.shape->error, at.shape->cause);
  for (; queue && received <= at.count; ++received) {
    orderAhead(at.count + 1);
    queue->receive();
  }
}

void Loader::countLabels() {
  LabelTally sum;
  std::vector<std::int64_t> labels;
  // A look at the next step would wait for its batch to be made.
  for (bool goesOn = reach(uncounted) && uncounted.group == stepsCounted;
       goesOn; goesOn = uncounted.batch < uncounted.shape->batches) {
    awaitSamples(uncounted);
    if (const Part &part = partAt(uncounted); part.counted) {
      const Tile &tile = tileAt(uncounted, *part.counted);
      labels.resize(tile.elements());
      part.sources[*part.counted]->read(
          idsOf(uncounted, tile), tile,
          reinterpret_cast<std::byte *>(labels.data()));
      ignoreFilling(uncounted, tile, labels.data());
      sum.weight += weightOfLabels(part.program, labels);
      sum.labels += double(labels.size());
    }
    uncounted.advance();
  }
  {
    std::lock_guard<std::mutex> lock(mutex);
    tallies[stepsCounted++] = sum;
  }
  changed.notify_all();
}

void Loader::read(const std::vector<std::byte *> &places) {
  awaitSamples(unread);
  // Inputs that are cut alike have the same samples.
  Dims ids;
  std::int64_t first = -1;
  const Part &part = partAt(unread);
  for (std::size_t i = 0; i < part.tiles.size(); ++i) {
    if (!part.sources[i])
      continue;
    const Tile &tile = tileAt(unread, i);
    if (std::exchange(first, tile.start[0]) != tile.start[0] ||
        std::int64_t(ids.size()) != tile.size[0])
      ids = idsOf(unread, tile);
    part.sources[i]->read(ids, tile, places[i]);
    if (&part.program.inputs[i] == part.labels)
      ignoreFilling(unread, tile, reinterpret_cast<std::int64_t *>(places[i]));
  }
  unread.advance();
  if (!queue)
    return;
  queue->release();
  orderAhead();
}
