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
#include "base/StepBatches.h"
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

Loader::Loader(const Program &program, const DataSet &data, int rank,
               std::int64_t batches,
               std::function<std::int64_t(std::int64_t, std::int64_t)> idOf,
               Prefetch *prefetch, Reading reading, BatchGrouping grouping)
    : program(program), batches(batches), idOf(std::move(idOf)),
      prefetch(prefetch), reading(prefetch ? Reading::ahead : reading),
      grouping(grouping) {
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    tiles.push_back(tileOf(program, program.inputs[i].tensor, rank));
    lastTiles.push_back(tileOf(program, lastInput(program, i), rank));
    sources.push_back(hasTile(program, program.inputs[i].tensor, rank)
                          ? data.sources[i].get()
                          : nullptr);
  }
  for (Batch &slot : slots) {
    slot.inputs.resize(tiles.size());
    for (std::size_t i = 0; i < tiles.size(); ++i)
      if (sources[i] && !prefetch && reading == Reading::ahead)
        slot.inputs[i].resize(tiles[i].elements() *
                              sizeOf(program.inputs[i].tensor.type));
  }
  if (grouping.perStep > 0 && countsLabelsPerStep(program, data))
    if (const Input *labels = ignorableLabels(program);
        ownsTileOfReplica(program, labels->tensor, rank))
      counted = labels - program.inputs.data();
  if (counted)
    stepsAhead = stepsCountedAhead(program);
  if (const PythonDataset *dataset = data.dataset.get()) {
    queue = std::make_unique<SampleQueue>(*dataset);
    readers = countReaders(program, data, rank, dataset->localRanks,
                           /*isLast=*/false);
    lastReaders =
        countReaders(program, data, rank, dataset->localRanks, /*isLast=*/true);
    // Each worker has two samples to make. If labels are counted, a whole step
    // must be there when it begins.
    std::int64_t rows = std::max<std::int64_t>(std::int64_t(readers.size()), 1);
    lookahead = std::max<std::int64_t>(
        {2, (2 * dataset->server->workers + rows - 1) / rows,
         counted ? grouping.perStep : 0});
    // Where a worker makes a whole batch, each has one to make.
    if (dataset->jointRows > 1)
      lookahead =
          std::max(lookahead, (dataset->server->workers + 1) *
                                  dataset->jointRows / program.inputBatch());
    lookahead += stepsAhead * grouping.perStep;
  }
  if (this->reading == Reading::ahead)
    thread = std::thread([this] { serve(); });
}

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
  return slots[slotOf(taken - 1)];
}

LabelTally Loader::tallyOfStep(std::int64_t step) {
  if (!counted)
    return {};
  auto start = std::chrono::steady_clock::now();
  std::unique_lock<std::mutex> lock(mutex);
  changed.wait(lock, [&] { return stepsCounted > step || failure; });
  waited += secondsSince(start);
  tallies.erase(tallies.begin(), tallies.lower_bound(step - stepsAhead));
  return tallies[step];
}

void Loader::takeTo(const std::vector<std::byte *> &places) {
  if (reading == Reading::whenTaken)
    return read(taken++, places);
  const Batch &batch = next();
  for (std::size_t i = 0; i < places.size(); ++i)
    std::copy(batch.inputs[i].begin(), batch.inputs[i].end(), places[i]);
}

void Loader::deliver(Stream &compute) {
  next();
  prefetch->deliver(slotOf(taken - 1), compute);
  {
    std::lock_guard<std::mutex> lock(mutex);
    delivered = taken;
  }
  changed.notify_all();
}

void Loader::takeStep(StepPrefetch &from, Stream &compute) {
  from.beginStep(slotOf(taken), compute, [this] { next(); });
  // The stream has measured how much of this wait the device was idle.
  waited = 0;
}

bool Loader::await(const std::int64_t &count, std::int64_t least) {
  std::unique_lock<std::mutex> lock(mutex);
  changed.wait(lock, [&] { return closing || count >= least; });
  return !closing;
}

void Loader::serve() {
  std::int64_t perSlot = grouping.readsWholeSteps ? grouping.perStep : 1;
  if (queue)
    queue->serveThisThread();
  for (std::int64_t index = 0; index < batches / perSlot; ++index) {
    // The slot held number index - 2, and is free once number index - 1 has
    // been taken.
    if (!await(taken, index))
      return;
    std::exception_ptr caught;
    try {
      while (counted && stepsCounted * grouping.perStep < batches &&
             stepsCounted <= index * perSlot / grouping.perStep + stepsAhead)
        countLabels(stepsCounted * grouping.perStep);
      int slot = slotOf(index);
      if (prefetch)
        prefetch->awaitSlot(slot);
      for (std::int64_t batch = 0; batch < perSlot; ++batch)
        read(index * perSlot + batch, placesIn(slot, batch));
      if (prefetch && !grouping.readsWholeSteps) {
        // One batch at a time waits on the device.
        if (!await(delivered, index))
          return;
        prefetch->send(slot);
      }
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

std::vector<std::byte *> Loader::placesIn(int slot, std::int64_t batch) {
  std::vector<std::byte *> places;
  for (std::size_t i = 0; i < tiles.size(); ++i)
    places.push_back(prefetch ? prefetch->host(slot, batch * tiles.size() + i)
                              : slots[slot].inputs[i].data());
  return places;
}

Dims Loader::idsOf(std::int64_t index, const Tile &tile) const {
  Dims ids(tile.size[0]);
  for (std::int64_t row = 0; row < tile.size[0]; ++row)
    ids[row] = idOf(index, tile.start[0] + row);
  return ids;
}

void Loader::orderAhead() {
  for (; ordered < std::min(batches, released + lookahead); ++ordered) {
    Dims ids;
    std::vector<int> counts;
    for (auto [row, count] : endsStep(ordered) ? lastReaders : readers) {
      ids.push_back(idOf(ordered, row));
      counts.push_back(count);
    }
    queue->order(std::move(ids), counts);
  }
}

void Loader::awaitSamples(std::int64_t end) {
  for (; queue && received < end; ++received) {
    orderAhead();
    queue->receive();
  }
}

void Loader::countLabels(std::int64_t first) {
  LabelTally sum;
  std::vector<std::int64_t> labels;
  for (std::int64_t index = first; index < first + grouping.perStep; ++index) {
    awaitSamples(index + 1);
    const Tile &tile = tileIn(index, *counted);
    labels.resize(tile.elements());
    sources[*counted]->read(idsOf(index, tile), tile,
                            reinterpret_cast<std::byte *>(labels.data()));
    sum.weight += weightOfLabels(program, labels);
    sum.labels += double(labels.size());
  }
  {
    std::lock_guard<std::mutex> lock(mutex);
    tallies[stepsCounted++] = sum;
  }
  changed.notify_all();
}

void Loader::read(std::int64_t index, const std::vector<std::byte *> &places) {
  awaitSamples(index + 1);
  // Inputs that are cut alike have the same samples.
  Dims ids;
  std::int64_t first = -1;
  for (std::size_t i = 0; i < tiles.size(); ++i) {
    if (!sources[i])
      continue;
    const Tile &tile = tileIn(index, i);
    if (std::exchange(first, tile.start[0]) != tile.start[0] ||
        std::int64_t(ids.size()) != tile.size[0])
      ids = idsOf(index, tile);
    sources[i]->read(ids, tile, places[i]);
  }
  if (!queue)
    return;
  queue->release();
  ++released;
  orderAhead();
}
