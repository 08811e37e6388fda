//===- Identity.cpp - What tells one run from another ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/Identity.h"

#include "data/Preferences.h"
#include "data/PythonDataset.h"
#include "io/Digest.h"
#include "io/TrainingNotes.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <numeric>

using namespace partita;

/// Adds the part `tile` of `count` samples from `first` on.
static void addSamples(Digest &digest, const SampleSource &source,
                       const Tile &tile, DType type, std::int64_t first,
                       std::int64_t count) {
  constexpr std::size_t kBytesOfFile = 64 << 10;
  std::vector<std::int64_t> ids(count);
  std::iota(ids.begin(), ids.end(), first);
  try {
    if (source.fileOf(first).empty()) {
      std::vector<std::byte> bytes(count * sampleTile(tile).elements() *
                                   sizeOf(type));
      source.read(ids, tile, bytes.data());
      return digest.add(bytes.data(), bytes.size());
    }
    for (std::int64_t id : ids)
      digest.add(MappedFile(source.fileOf(id)).text().substr(0, kBytesOfFile));
  } catch (const Error &) {
    // The step that needs a bad sample reports it, and saves what came before.
    digest.add("bad sample");
  }
}

/// Reads evenly spread runs of samples, which cover all of a small data set.
static std::string digestOfSamples(const SampleSource &source,
                                   const Tensor &tensor, std::int64_t samples) {
  constexpr std::int64_t kRuns = 64, kMostBytes = 1 << 20, kMostSamples = 4096;
  std::int64_t bytes =
      std::max<std::int64_t>(1, elementsOf(sampleDims(tensor.dims)) *
                                    std::int64_t(sizeOf(tensor.type)));
  std::int64_t length =
      std::clamp<std::int64_t>(kMostBytes / bytes, 1, kMostSamples);
  std::int64_t stride = std::max(length, (samples - 1) / kRuns + 1);
  // Of a large sample, the box around its centre stands for all of it.
  constexpr std::int64_t kLargeBytes = 16 << 20, kSide = 64;
  Tile tile{Dims(tensor.dims.size(), 0), tensor.dims};
  for (std::size_t d = 1; bytes > kLargeBytes && d < tile.size.size(); ++d) {
    tile.size[d] = std::min(tile.size[d], kSide);
    tile.start[d] = (tensor.dims[d] - tile.size[d]) / 2;
  }
  Digest digest;
  digest.add(std::to_string(samples));
  for (std::int64_t first = 0; first < samples; first += stride)
    addSamples(digest, source, tile, tensor.type, first,
               std::min(length, samples - first));
  return (bytes > kLargeBytes ? RunIdentity::kOfCentres : "") + digest.str();
}

static RunIdentity::Texts digestsOfData(const Program &program,
                                        const DataSet &data) {
  RunIdentity::Texts digests;
  for (std::size_t i = 0; i < data.sources.size(); ++i)
    if (const Input &input = program.inputs[i];
        data.sources[i] && !input.onlyPredicts &&
        &input != referenceInputOf(program))
      digests[input.tensor.name] =
          data.dataset ? data.dataset->digest
          : data.isOnDisk
              ? digestOfSamples(*data.sources[i], input.tensor, data.samples)
              : "synthetic";
  return digests;
}

/// How far these reach depends on the time, so they are part of no digest.
static void addBlocks(const Program &program, const PythonDataset &dataset,
                      RunIdentity::Texts &digests) {
  const Json blocks = dataset.digestBlocks();
  for (const Input &input : program.inputs)
    if (const Json &found = memberOf(blocks, arrayNameOf(program, input));
        found.is_string() && digests.count(input.tensor.name) > 0)
      digests[RunIdentity::kBlocksOf + input.tensor.name] = found;
}

static Digest digestOfInputs(const Program &program, const DataSet &data) {
  Digest digest;
  for (const auto &each : digestsOfData(program, data))
    digest.add(each.second);
  return digest;
}

std::string partita::digestOfData(const Program &program, const DataSet &data) {
  return digestOfInputs(program, data).str();
}

std::string partita::digestOfEvaluation(const Entries &entries,
                                        const DataSet &data,
                                        const BestMetric &metric) {
  const RunIdentity::Texts settings(entries.first.settings.begin(),
                                    entries.first.settings.end());
  Digest digest = digestOfInputs(entries[data.entry], data);
  if (metric.name != "loss" || metric.isMaximized)
    digest.add(metric.name + (metric.isMaximized ? ":max" : ":min"));
  for (const char *flag :
       {"--loss", "--output", "--output-kind", "--class-axis", "--ignore-index",
        "--label-smoothing", "--class-weights", "--huber-delta", "--dpo-beta",
        kLossFilesSetting})
    if (auto found = settings.find(flag); found != settings.end())
      digest.add(found->first + found->second);
  return digest.str();
}

RunIdentity partita::identifyRun(const Entries &entries, const Options &options,
                                 ModelValues &model, const DataSet &training,
                                 const DataSet &evaluation) {
  const Program &program = entries.first;
  RunIdentity identity;
  identity.revision = RunIdentity::kRevision;
  identity.lr = options.lr;
  identity.settings = {program.settings.begin(), program.settings.end()};
  // The weights have these names, of which there may be thousands.
  identity.settings.erase(kClassNamesSetting);
  // This only repeats what the options of the loss say.
  identity.settings.erase(kScoredOutputsSetting);
  identity.startWeights = model.startDigest();
  identity.modelWeights = model.ownDigest();
  identity.data = digestsOfData(entries[training.entry], training);
  if (training.dataset && !options.ownData)
    addBlocks(entries[training.entry], *training.dataset, identity.data);
  if (options.tracksBest())
    identity.evaluation =
        digestOfEvaluation(entries, evaluation, options.bestMetric);
  return identity;
}
