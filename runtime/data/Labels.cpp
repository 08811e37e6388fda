//===- Labels.cpp - Labels that are derived or ignored --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Labels.h.
//
//===----------------------------------------------------------------------===//

#include "data/Labels.h"

#include "base/Replicas.h"
#include "base/Signals.h"
#include "data/FileNames.h"
#include "data/Sequences.h"
#include "io/ArrayView.h"
#include "trace/RankLog.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <map>

using namespace partita;

namespace {

/// No token has this number.
constexpr std::int64_t kDefaultIgnoreIndex = -100;

/// Samples whose counts the ranks exchange at a time.
constexpr std::int64_t kScanChunk = 2048;

/// Labels with kIgnoredLabel in place of the ignore index, which may be a
/// class.
class IgnoringSource final : public SampleSource {
public:
  IgnoringSource(std::unique_ptr<SampleSource> labels, std::int64_t ignoreIndex)
      : labels(std::move(labels)), ignoreIndex(ignoreIndex) {}

  std::int64_t samples() const override { return labels->samples(); }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    labels->read(ids, tile, out);
    std::size_t count = ids.size();
    for (std::size_t d = 1; d < tile.size.size(); ++d)
      count *= tile.size[d];
    auto *values = reinterpret_cast<std::int64_t *>(out);
    std::replace(values, values + count, ignoreIndex, kIgnoredLabel);
  }

private:
  std::unique_ptr<SampleSource> labels;
  std::int64_t ignoreIndex;
};

/// The label of a position is the token after it. It is ignored where there is
/// none, or where that token is padding or the ignore index. An array of labels
/// replaces both the tokens and the mask, as in Hugging Face Transformers.
class NextTokenSource final : public SampleSource {
public:
  NextTokenSource(const Program &program, const DataSet &data,
                  const Input &labels, std::unique_ptr<SampleSource> labelFile,
                  std::unique_ptr<SampleSource> maskFile)
      : labels(labels), tokens(sequencesOf(program, data, program.tokenInput)),
        mask(sequencesOf(program, data, kAttentionMask)),
        ownedLabels(std::move(labelFile)), ownedMask(std::move(maskFile)),
        name("'" + program.tokenInput + "' in " + data.name) {
    if (!tokens.source || labels.tensor.dims.size() != 2)
      throw Error("program '" + program.name + "' has no sequences '" +
                  program.tokenInput + "' to take its labels from");
    if (ownedMask)
      mask = {ownedMask.get(), DType::i64};
    if (ownedLabels) {
      refuseShiftedLabels();
      tokens = {ownedLabels.get(), DType::i64};
      mask = {};
    }
    if (takesPackedRows(program))
      mask = sequencesOf(program, data, kPositions);
    const bool isMadeUp =
        data.arrays.empty() && data.fileSources.empty() && !data.dataset;
    // Another ignore index names the padding token.
    if (!mask.source && !ownedLabels && !isMadeUp &&
        labels.ignoreIndex == kDefaultIgnoreIndex)
      findUnreadMask(program, data);
  }

  std::int64_t samples() const override { return tokens.source->samples(); }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    std::int64_t begin = tile.start[1] + 1;
    std::int64_t count = std::clamp<std::int64_t>(labels.tensor.dims[1] - begin,
                                                  0, tile.size[1]);
    auto *row = reinterpret_cast<std::int64_t *>(out);
    for (std::int64_t id : ids) {
      refuseUnreadPadding(id);
      labelNextTokens(labels, tokens.read(id, begin, count),
                      mask.read(id, begin, count),
                      {row, std::size_t(tile.size[1])}, id % samples(), name);
      row += tile.size[1];
    }
  }

private:
  void findUnreadMask(const Program &program, const DataSet &data) {
    for (const Input &input : program.inputs)
      for (const std::string &word : wordsOfName(input.tensor.name))
        if (isOneOf(word, {"mask", "masks"}) &&
            input.tensor.dims == labels.tensor.dims) {
          unreadName = input.tensor.name;
          unreadMask = sequencesOf(program, data, unreadName);
        }
  }

  /// Throws `Error` if a mask of another name hides some tokens of a sample.
  /// Models disagree on whether 0 or 1 marks the padding, so it cannot be used.
  void refuseUnreadPadding(std::int64_t id) const {
    const std::vector<double> row =
        unreadMask.read(id, 0, labels.tensor.dims[1]);
    if (std::adjacent_find(row.begin(), row.end(), std::not_equal_to()) !=
        row.end())
      throw Error("'" + unreadName + "' masks a part of sample " +
                  std::to_string(id % samples()) + " of " + name +
                  ", which --loss causal_lm would learn all the same; compile "
                  "with the padding token as --ignore-index, or add an array "
                  "'" +
                  kAttentionMask +
                  "' that is 0 at padding and 1 at the tokens to learn");
  }

  /// Throws `Error` if the labels of the first samples are the next tokens
  /// already, since a second shift would train on the wrong ones.
  void refuseShiftedLabels() const {
    constexpr std::int64_t kProbes = 64, kFewestDifferences = 8;
    std::int64_t length = labels.tensor.dims[1], differences = 0;
    for (std::int64_t id = 0; id < std::min(samples(), kProbes); ++id) {
      std::vector<double> given =
          Sequences{ownedLabels.get()}.read(id, 0, length);
      std::vector<double> text = tokens.read(id, 0, length);
      for (std::int64_t i = 0; i + 1 < length; ++i) {
        if (std::llrint(given[i]) == labels.ignoreIndex)
          continue;
        if (given[i] != text[i + 1])
          return;
        differences += given[i] != text[i];
      }
    }
    if (differences >= kFewestDifferences)
      throw Error("the labels beside " + name +
                  " are shifted already, and --loss causal_lm would shift them "
                  "again; save them at the positions of their tokens, or "
                  "compile with --loss cross_entropy --class-axis -1");
  }

  const Input &labels;
  Sequences tokens, mask;
  std::unique_ptr<SampleSource> ownedLabels, ownedMask;
  std::string name;
  /// The model's mask if the loss knows nothing of padding, and its name.
  Sequences unreadMask;
  std::string unreadName;
};

} // namespace

bool partita::namesTargets(const std::string &name) {
  for (const std::string &word : wordsOfName(name))
    if (isOneOf(word, {"label", "labels", "target", "targets", "y"}))
      return true;
  return false;
}

bool partita::isTarget(const Program &program, const Input &input) {
  for (const Input &other : program.inputs)
    if (other.isLabel)
      return input.isLabel;
  return namesTargets(input.tensor.name) || input.ignoreIndex.has_value();
}

void partita::prepareLabels(const Program &program, DataSet &data,
                            std::unique_ptr<SampleSource> mask) {
  const Input *labels = ignorableLabels(program);
  if (!labels)
    return;
  auto &source = data.sources[labels - program.inputs.data()];
  if (isNextTokens(program, *labels))
    source = std::make_unique<NextTokenSource>(
        program, data, *labels, std::move(source), std::move(mask));
  else
    source = std::make_unique<IgnoringSource>(std::move(source),
                                              *labels->ignoreIndex);
}

bool partita::isSortedByLabel(const Program &program, const DataSet &data) {
  constexpr std::int64_t kProbes = 8192;
  // With fewer changes of class to be expected, any order may be chance.
  constexpr double kFewestChanges = 12;
  auto labels = std::find_if(
      program.inputs.begin(), program.inputs.end(), [&](const Input &input) {
        return isTarget(program, input) && !input.tensor.dims.empty() &&
               (input.tensor.type == DType::i64 || isBinaryTarget(input)) &&
               elementsOf(sampleDims(input.tensor.dims)) == 1;
      });
  if (labels == program.inputs.end() || data.dataset)
    return false;
  const Tensor &tensor = labels->tensor;
  std::vector<std::int64_t> ids(std::min(data.samples, kProbes));
  auto probes = std::int64_t(ids.size());
  for (std::int64_t i = 0; i < probes; ++i)
    ids[i] = static_cast<std::int64_t>(double(i) * double(data.samples) /
                                       double(probes));
  std::vector<std::byte> bytes(probes * sizeOf(tensor.type));
  try {
    data.sources[labels - program.inputs.begin()]->read(
        ids, {Dims(tensor.dims.size(), 0), tensor.dims}, bytes.data());
  } catch (const Error &) {
    // The step that meets the bad label reports it.
    return false;
  }
  std::vector<double> classes(probes);
  ArrayView{tensor.type, {probes}, bytes.data()}.read(
      0, classes.size(), DType::f64,
      reinterpret_cast<std::byte *>(classes.data()));
  std::map<std::int64_t, double> sizes;
  double changes = 0, byChance = 0;
  for (std::int64_t i = 0; i < probes; ++i) {
    ++sizes[std::llrint(classes[i])];
    changes += i > 0 && std::llrint(classes[i]) != std::llrint(classes[i - 1]);
  }
  for (auto [label, size] : sizes)
    byChance += size * (1 - size / double(probes));
  return byChance >= kFewestChanges && changes < byChance / 3;
}

bool partita::countsLabelsPerStep(const Program &program, const DataSet &data) {
  constexpr std::int64_t kMostScannedLabels = 1 << 18;
  const Input *labels = ignorableLabels(program);
  if (labels && data.order)
    return true;
  return labels && data.isOnDisk &&
         (data.labelsVary ||
          elementsOf(sampleDims(labels->tensor.dims)) > kMostScannedLabels);
}

std::int64_t partita::stepsCountedAtOnce(const Program &program) {
  // The samples of a Dataset wait in memory for twice as long.
  constexpr std::int64_t kMost = 8;
  return program.gossip ? std::min(stepsBetweenMixes(program), kMost) : 0;
}

int LabelCounts::scan(const Program &program, const DataSet &data,
                      std::int64_t places, const Order &order, World &world,
                      RankLog &log) {
  const Input *labels = ignorableLabels(program);
  if (!labels || places == 0)
    return 0;
  const SampleSource &source = *data.sources[labels - program.inputs.data()];
  Tile sample{Dims(labels->tensor.dims.size(), 0), labels->tensor.dims};
  sample.size[0] = 1;
  perSample = sample.elements();
  std::vector<std::int64_t> row(perSample);
  auto weigh = [&](std::int64_t place) {
    RankLog::Doing doing(log, Activity::data);
    source.read({order(place)}, sample,
                reinterpret_cast<std::byte *>(row.data()));
    return weightOfLabels(program, row);
  };
  firstWeight = weigh(0);
  weightOf.clear();
  double ignoredLabels = 0;
  for (std::int64_t begin = 0; begin < places; begin += kScanChunk) {
    std::int64_t size = std::min(kScanChunk, places - begin);
    std::vector<double> weights(size);
    bool differs = false;
    for (std::int64_t i = size * world.rank / world.size;
         i < size * (world.rank + 1) / world.size; ++i) {
      weights[i] = weigh(begin + i);
      differs |= weights[i] != firstWeight;
      ignoredLabels +=
          double(std::count(row.begin(), row.end(), kIgnoredLabel));
    }
    RankLog::Doing doing(log, Activity::ranks);
    std::int64_t agreed[] = {SignalWatch::pending(), differs};
    world.maximum(agreed, 2);
    auto [signal, anyDiffers] = agreed;
    if (signal)
      return static_cast<int>(signal);
    if (!anyDiffers)
      continue;
    world.sum(weights.data(), static_cast<int>(size));
    weightOf.resize(data.samples, firstWeight);
    for (std::int64_t i = 0; i < size; ++i)
      weightOf[order(begin + i) % data.samples] = weights[i];
  }
  RankLog::Doing doing(log, Activity::ranks);
  world.sum(&ignoredLabels, 1);
  total = static_cast<std::int64_t>(ignoredLabels);
  return 0;
}

double LabelCounts::countedShare(std::int64_t batch, const Order &order) const {
  double weight = 0;
  for (std::int64_t place = 0; place < batch; ++place)
    weight += weightOf.empty() ? firstWeight
                               : weightOf[order(place) % weightOf.size()];
  return weight / double(batch * perSample);
}
