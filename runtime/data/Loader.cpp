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
#include "base/StepBatches.h"

#include <algorithm>

using namespace partita;

Loader::Loader(const Program &program, const DataSet &data, int rank,
               std::int64_t batches,
               std::function<std::int64_t(std::int64_t, std::int64_t)> idOf,
               Prefetch *prefetch, Reading reading, BatchGrouping grouping)
    : batches(batches), idOf(std::move(idOf)), prefetch(prefetch),
      reading(prefetch ? Reading::ahead : reading), grouping(grouping) {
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
  if (this->reading == Reading::ahead)
    thread = std::thread([this] { serve(); });
}

Loader::~Loader() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    closing = true;
  }
  changed.notify_all();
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
  for (std::int64_t index = 0; index < batches / perSlot; ++index) {
    // The slot held number index - 2, and is free once number index - 1 has
    // been taken.
    if (!await(taken, index))
      return;
    std::exception_ptr caught;
    try {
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

void Loader::read(std::int64_t index, const std::vector<std::byte *> &places) {
  // Inputs that are cut alike have the same samples.
  std::vector<std::int64_t> rows;
  std::int64_t begin = -1, end = -1;
  for (std::size_t i = 0; i < tiles.size(); ++i) {
    if (!sources[i])
      continue;
    bool endsStep = grouping.perStep > 0 && (index + 1) % grouping.perStep == 0;
    const Tile &tile = endsStep ? lastTiles[i] : tiles[i];
    std::int64_t first = tile.start[0], last = first + tile.size[0];
    if (first != begin || last != end) {
      rows.clear();
      for (std::int64_t place = first; place < last; ++place)
        rows.push_back(idOf(index, place));
      begin = first;
      end = last;
    }
    sources[i]->read(rows, tile, places[i]);
  }
}
