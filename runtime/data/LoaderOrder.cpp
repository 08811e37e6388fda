//===- LoaderOrder.cpp - The shapes of a DataLoader -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The shape of a batch is ordered from the workers like a sample, and its slot
// then holds the entry and the number of rows.
//
//===----------------------------------------------------------------------===//

#include "data/LoaderOrder.h"

#include "data/PythonDataset.h"

#include <algorithm>
#include <cstring>
#include <mutex>

using namespace partita;

namespace {

class LoaderOrder final : public BatchOrder {
public:
  LoaderOrder(const DataSet &data, bool repeats)
      : dataset(data.dataset), batchRows(data.batchRows), repeats(repeats),
        // Where a worker makes a whole batch, each has one to make.
        lookahead(dataset->jointRows > 1 ? dataset->server->workers + 1 : 2) {}

  BatchShape shapeAt(std::int64_t epoch, std::int64_t place) override {
    const Position wanted{epoch, place};
    if (std::optional<BatchShape> shape = find(wanted))
      return *shape;
    // A rank may look up the present step while its loader waits for a later.
    const std::lock_guard<std::mutex> asking(queueMutex);
    if (std::optional<BatchShape> shape = find(wanted))
      return *shape;
    if (!queue)
      queue.emplace(*dataset);
    if (std::find(ordered.begin(), ordered.end(), wanted) == ordered.end()) {
      while (!ordered.empty())
        receive();
      order(wanted);
    }
    for (;;) {
      orderAhead();
      const bool isWanted = ordered.front() == wanted;
      if (BatchShape shape = receive(); isWanted)
        return shape;
    }
  }

  std::int64_t sampleAt(std::int64_t epoch, std::int64_t place,
                        std::int64_t row) const override {
    return (epoch * (places / batchRows) + place / batchRows)
               << PythonDataset::kRowBits |
           row;
  }

private:
  using Position = std::pair<std::int64_t, std::int64_t>;

  /// The last row of a batch stands for its shape.
  std::int64_t idOf(Position at) const {
    return sampleAt(at.first, at.second, (1 << PythonDataset::kRowBits) - 1);
  }

  std::optional<BatchShape> find(Position at) {
    const std::lock_guard<std::mutex> lock(knownMutex);
    auto found = std::find_if(known.rbegin(), known.rend(),
                              [&](auto &each) { return each.first == at; });
    return found == known.rend() ? std::nullopt : std::optional(found->second);
  }

  void order(Position at) {
    queue->order({idOf(at)});
    ordered.push_back(at);
  }

  void orderAhead() {
    while (ordered.size() <= lookahead) {
      const auto [epoch, place] = ordered.back();
      const bool isLast = place + stride >= places;
      if (isLast && !repeats)
        return;
      order(isLast ? Position{epoch + 1, 0} : Position{epoch, place + stride});
    }
  }

  BatchShape receive() {
    // Loaders and ranks look at steps that lie close together.
    constexpr std::size_t kMostKnown = 256;
    const Position at = ordered.front();
    ordered.pop_front();
    BatchShape shape;
    try {
      queue->receive();
      std::int64_t words[2];
      std::memcpy(words, queue->slotOf(idOf(at)), sizeof(words));
      shape = {std::size_t(words[0]), words[1]};
    } catch (const Error &error) {
      shape.error = error.what();
      shape.cause = causeOf(error);
    }
    queue->release();
    const std::lock_guard<std::mutex> lock(knownMutex);
    if (known.size() == kMostKnown)
      known.pop_front();
    known.emplace_back(at, shape);
    return shape;
  }

  const std::shared_ptr<PythonDataset> dataset;
  const std::int64_t batchRows;
  const bool repeats;
  const std::size_t lookahead;
  std::mutex queueMutex, knownMutex;
  std::optional<SampleQueue> queue;
  std::deque<Position> ordered;
  std::deque<std::pair<Position, BatchShape>> known;
};

} // namespace

std::shared_ptr<BatchOrder> partita::makeLoaderOrder(const DataSet &data,
                                                     bool repeats) {
  auto order = std::make_shared<LoaderOrder>(data, repeats);
  order->places = data.samples;
  order->stride = data.dataset->stepRows;
  order->samples = data.dataset->allRows;
  return order;
}
