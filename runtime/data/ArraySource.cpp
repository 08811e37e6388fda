//===- ArraySource.cpp - The samples of one input, from arrays ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The shards form one sequence of elements, of which each sample is a stretch.
//
//===----------------------------------------------------------------------===//

#include "data/ArraySource.h"

#include <algorithm>

using namespace partita;

namespace {

class ArraySource final : public SampleSource {
public:
  ArraySource(const DataRequest &request, const Input &input,
              const DataSet &data, std::optional<WindowRange> windows)
      : reader(request, input, data, {request.images(), request.seed},
               /*isFlat=*/windows.has_value()),
        sampleSize(elementsOf(reader.dims)), windows(windows) {}

  /// Adds what the user should know about how the shards are read to `data`.
  void open(const ArrayShards &arrays, DataSet &data);

  std::int64_t samples() const override {
    if (!windows)
      return rows;
    return std::max<std::int64_t>(rows - windows->before - windows->after, 0) /
           sampleSize;
  }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override;

  Dims extentsOf(std::int64_t sample) const override {
    return shardAt(sample * sampleSize)->extents;
  }

private:
  struct Shard : StoredSamples {
    /// Its elements in the sequence, as if all samples had the model's size.
    std::int64_t begin = 0, end = 0;
  };

  const Shard *shardAt(std::int64_t element) const {
    return &*std::partition_point(
        shards.begin(), shards.end(),
        [&](const Shard &each) { return each.end <= element; });
  }

  InputReader reader;
  const std::int64_t sampleSize;
  const std::optional<WindowRange> windows;
  std::vector<Shard> shards;
  std::int64_t rows = 0;
};

void ArraySource::open(const ArrayShards &arrays, DataSet &data) {
  std::set<std::string> said;
  std::int64_t rowSize = windows ? 1 : sampleSize;
  reader.detectMask(std::int64_t(arrays.size()),
                    [&](std::int64_t i) { return arrays[i]; });
  for (const ArrayShard &array : arrays) {
    Shard &shard = shards.emplace_back(Shard{{array}});
    for (const std::string &remark : reader.fit(shard))
      if (said.insert(remark).second)
        data.notes.push_back("'" + shard.name + "' " + remark);
    data.scalesPixels |= shard.isScaled;
    InputReader::checkAlike(shards.front(), shard);
    shard.begin = rows * rowSize;
    rows += shard.view.dims[0];
    shard.end = rows * rowSize;
  }
}

void ArraySource::read(const std::vector<std::int64_t> &ids, const Tile &tile,
                       std::byte *out) const {
  Tile part = sampleTile(tile);
  std::size_t width = sizeOf(reader.input.tensor.type);
  if (!reader.readsRuns()) {
    for (std::int64_t id : ids) {
      std::int64_t at = id % samples() * sampleSize;
      const Shard &shard = *shardAt(at);
      reader.readSample(shard, (at - shard.begin) / sampleSize, id, part, out);
      out += part.elements() * width;
    }
    return;
  }
  std::vector<std::pair<std::int64_t, std::int64_t>> runs;
  forRuns(reader.dims, part,
          [&](std::int64_t first, std::int64_t, std::int64_t count) {
            runs.emplace_back(first + (windows ? windows->before : 0), count);
          });
  for (std::int64_t id : ids)
    for (auto [first, count] : runs) {
      std::int64_t at = id % samples() * sampleSize + first, end = at + count;
      // A window may go on in the next shard.
      while (at < end) {
        const Shard &shard = *shardAt(at);
        std::int64_t size = std::min(end, shard.end) - at;
        reader.readRun(shard, at - shard.begin, size, out);
        at += size;
        out += size * width;
      }
    }
}

} // namespace

std::unique_ptr<SampleSource>
partita::makeArraySource(const DataRequest &request, const Input &input,
                         const ArrayShards &shards, DataSet &data,
                         std::optional<WindowRange> windows) {
  auto source = std::make_unique<ArraySource>(request, input, data, windows);
  source->open(shards, data);
  std::int64_t bytes = 0;
  for (const ArrayShard &shard : shards)
    bytes += std::int64_t(shard.view.bytes);
  if (std::int64_t samples = source->samples(); samples > 0 && bytes > 0)
    checkSamples(*source, input.tensor,
                 request.options.checkedBytes / (bytes / samples));
  return source;
}
