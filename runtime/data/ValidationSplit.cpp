//===- ValidationSplit.cpp - Samples that are held out --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The samples are cut into blocks of equal size, and one of each block is held
// out. So data that is sorted by class keeps its proportions.
//
//===----------------------------------------------------------------------===//

#include "data/ValidationSplit.h"

#include "data/SampleOrder.h"

#include <cmath>

using namespace partita;

namespace {

struct Holdout {
  std::int64_t samples, heldOut;

  std::int64_t startOf(std::int64_t block) const {
    return std::int64_t(static_cast<__int128_t>(block) * samples / heldOut);
  }

  /// The choice does not depend on --seed, so that runs can be compared.
  std::int64_t heldOutSample(std::int64_t block) const {
    std::int64_t start = startOf(block);
    return start + SampleOrder(/*seed=*/0, /*epoch=*/block,
                               startOf(block + 1) - start, /*shuffle=*/true)
                       .at(0);
  }

  std::int64_t trainingSample(std::int64_t index) const {
    // This searches for the number of held-out samples that precede it.
    std::int64_t low = 0, high = heldOut;
    while (low < high) {
      std::int64_t middle = low + (high - low) / 2;
      if (heldOutSample(middle) - middle <= index)
        low = middle + 1;
      else
        high = middle;
    }
    return index + low;
  }
};

class SubsetSource final : public SampleSource {
public:
  SubsetSource(std::unique_ptr<SampleSource> whole, Holdout split, bool trains)
      : whole(std::move(whole)), split(split), trains(trains) {}

  std::int64_t samples() const override {
    return trains ? split.samples - split.heldOut : split.heldOut;
  }
  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    std::vector<std::int64_t> inWhole;
    inWhole.reserve(ids.size());
    for (std::int64_t id : ids)
      inWhole.push_back(id / samples() * split.samples +
                        sampleOf(id % samples()));
    whole->read(inWhole, tile, out);
  }
  std::string fileOf(std::int64_t sample) const override {
    return whole->fileOf(sampleOf(sample));
  }
  Dims extentsOf(std::int64_t sample) const override {
    return whole->extentsOf(sampleOf(sample));
  }

private:
  std::int64_t sampleOf(std::int64_t index) const {
    return trains ? split.trainingSample(index) : split.heldOutSample(index);
  }

  const std::unique_ptr<SampleSource> whole;
  const Holdout split;
  const bool trains;
};

} // namespace

void partita::splitOff(const DataRequest &request, DataSet &data) {
  double share = request.options.validationSplit;
  if (share == 0 || request.isHeldOut())
    return;
  Holdout split{
      data.samples,
      std::max<std::int64_t>(1, std::llround(share * double(data.samples)))};
  if (split.heldOut >= split.samples)
    throw Error("--validation-split leaves none of the " +
                std::to_string(data.samples) + " samples of " + data.name +
                " to train on; give a smaller share");
  for (std::unique_ptr<SampleSource> &source : data.sources)
    if (source)
      source = std::make_unique<SubsetSource>(std::move(source), split,
                                              request.trains);
  data.samples = request.trains ? split.samples - split.heldOut : split.heldOut;
  data.name =
      (request.trains ? "the training split of " : "the validation split of ") +
      data.name;
}
