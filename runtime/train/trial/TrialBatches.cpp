//===- TrialBatches.cpp - Scores the model on chosen samples --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/trial/TrialBatches.h"

#include "data/Pixels.h"
#include "data/SampleOrder.h"
#include "text/EvalSums.h"
#include "train/loop/ForwardBatches.h"
#include "train/state/Variables.h"

#include <algorithm>

using namespace partita;

/// Rank 0 keeps at most so many labels, or values of one output.
static constexpr std::int64_t kMostKeptElements = 1 << 25;

namespace {

/// Reads the chosen samples of one input, each in its own pixel format.
class TrialSource final : public SampleSource {
public:
  TrialSource(const Program &program, const DataSet &data, std::size_t input,
              TrialBatches::Samples chosen)
      : data(data), source(*data.sources[input]),
        tensor(program.inputs[input].tensor),
        convertsPixels(holdsPixels(program, program.inputs[input])),
        chosen(std::move(chosen)),
        order(/*seed=*/0, /*epoch=*/0, data.samples, /*shuffle=*/true) {}

  std::int64_t samples() const override { return std::int64_t(chosen.size()); }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    const std::size_t bytes = sampleTile(tile).elements() * sizeOf(tensor.type);
    for (const std::int64_t id : ids) {
      const auto [place, format] = chosen[id % samples()];
      try {
        if (format && convertsPixels)
          readPixels(source, tensor, data.pixels, *format, {order.at(place)},
                     tile, out);
        else
          source.read({order.at(place)}, tile, out);
      } catch (const Error &) {
        // The step that needs a bad sample reports it, and saves the run.
        std::fill_n(out, bytes, std::byte{0});
      }
      out += bytes;
    }
  }

private:
  const DataSet &data;
  const SampleSource &source;
  const Tensor &tensor;
  const bool convertsPixels;
  const TrialBatches::Samples chosen;
  const SampleOrder order;
};

} // namespace

static std::int64_t sampleSizeOf(const Tensor &tensor) {
  return std::max<std::int64_t>(elementsOf(sampleDims(tensor.dims)), 1);
}

static Rows asRows(const std::vector<std::byte> &bytes, const Tensor &tensor) {
  const std::vector<float> values = floatsOf(bytes, tensor.type);
  Rows rows;
  for (auto row = values.begin(); row != values.end();
       row += sampleSizeOf(tensor))
    rows.emplace_back(row, row + sampleSizeOf(tensor));
  return rows;
}

/// Replaces the input's ignore index by -1. The labels of a term in a sum of
/// losses still hold the user's value.
static Rows markIgnored(Rows labels, const Input &input) {
  if (input.ignoreIndex)
    for (std::vector<float> &row : labels)
      std::replace(row.begin(), row.end(), float(*input.ignoreIndex), -1.0f);
  return labels;
}

static const Tensor *findTensor(const std::vector<Tensor> &tensors,
                                const std::string &name) {
  const auto found =
      std::find_if(tensors.begin(), tensors.end(),
                   [&](const Tensor &each) { return each.name == name; });
  return found == tensors.end() ? nullptr : &*found;
}

/// Returns the result of an evaluation with the losses of `output`, or null.
static const Tensor *lossesOf(const ScoredOutput &output,
                              const Program &program) {
  if (!output.metric.empty())
    return findTensor(program.evalSums, sums::kMetric + output.metric);
  // Unlike the loss, the cross-entropy is neither smoothed nor weighted.
  const std::optional<Tensor> &losses =
      program.evalCrossEntropy ? program.evalCrossEntropy : program.evalLoss;
  return losses ? &*losses : nullptr;
}

/// Returns the result that counts the right answers of `output`, or null.
static const Tensor *hitsOf(const ScoredOutput &output,
                            const Program &program) {
  if (!output.metric.empty())
    return findTensor(program.evalSums, sums::kMetric + output.accuracy);
  return program.evalCorrect ? &*program.evalCorrect : nullptr;
}

Measurement Measurement::part(std::size_t first, std::size_t count) const {
  Measurement some;
  for (std::size_t i = first; i < std::min(first + count, losses.means.size());
       ++i) {
    some.losses.add(losses.means[i], losses.weights[i]);
    if (!hits.empty())
      some.hits.push_back(hits[i]);
  }
  return some;
}

void Measurement::append(const Measurement &more) {
  hits.insert(hits.end(), more.hits.begin(), more.hits.end());
  losses.append(more.losses);
  labels.insert(labels.end(), more.labels.begin(), more.labels.end());
}

TrialBatches::TrialBatches(RankContext &run, std::vector<ScoredOutput> outputs)
    : outputs(std::move(outputs)), data(run.job.training),
      program(run.job.entries[data.entry]), run(run) {}

TrialBatches::Samples TrialBatches::samplesFrom(std::int64_t first,
                                                std::int64_t count,
                                                const PixelFormat *format) {
  Samples samples;
  for (std::int64_t place = first; place < first + count; ++place)
    samples.push_back({place, format});
  return samples;
}

bool TrialBatches::isPossible() const {
  const Entries &entries = run.job.entries;
  for (const std::size_t entry : entries.select(/*forTraining=*/true))
    for (const ScoredOutput &output : outputs)
      if (!lossesOf(output, entries[entry]))
        return false;
  // Under --own-data, a site's labels must not be sent to rank 0.
  return !outputs.empty() && !run.job.options.ownData &&
         limit(program.inputBatch()) > 0;
}

std::int64_t TrialBatches::limit(std::int64_t wanted) const {
  for (const ScoredOutput &output : outputs) {
    const Tensor &labels = program.inputs[output.labelsIn(program)].tensor;
    wanted = std::min(wanted, kMostKeptElements / sampleSizeOf(labels));
  }
  return std::min(wanted, data.samples);
}

DataSet TrialBatches::viewOf(const Samples &samples) const {
  DataSet view;
  view.samples = std::int64_t(samples.size());
  view.entry = data.entry;
  view.name = data.name;
  view.isOnDisk = data.isOnDisk;
  view.sources.resize(data.sources.size());
  for (std::size_t i = 0; i < data.sources.size(); ++i)
    if (data.sources[i])
      view.sources[i] =
          std::make_unique<TrialSource>(program, data, i, samples);
  return view;
}

void TrialBatches::forEach(const Samples &samples, bool predicts,
                           const std::function<void(std::int64_t)> &visit) {
  const DataSet view = choosesSamples() ? viewOf(samples) : DataSet();
  const DataSet &source = choosesSamples() ? view : data;
  auto left = std::int64_t(samples.size());
  const std::int64_t batch =
      source.order ? source.order->stride : program.inputBatch();
  forEachBatch(
      run, source, predicts ? "predict" : "eval",
      predicts ? &RankProgram::predict : &RankProgram::eval, /*perMeeting=*/1,
      [&](std::int64_t counting) {
        counting = std::min(counting, left);
        left -= counting;
        const RankLog::Doing doing(run.log, Activity::ranks);
        if (counting > 0)
          visit(counting);
      },
      /*meet=*/{}, /*mostBatches=*/(left + batch - 1) / batch);
}

Rows TrialBatches::gatherRows(const Tensor &tensor, std::int64_t counting) {
  const Program &entry = run.current();
  const Range counted{0, counting * sampleSizeOf(tensor)};
  std::vector<std::byte> part =
      takePrediction(entry, tensor, counted, run.rank, /*keepsBuffer=*/true);
  return asRows(gatherParts(entry, tensor, counted, std::move(part), run.world),
                tensor);
}

std::vector<double> TrialBatches::sumRows(const Tensor &tensor,
                                          std::int64_t counting) {
  std::vector<double> sums(counting);
  const std::vector<float> values = countedValuesOf(run, tensor, counting);
  if (!values.empty()) {
    const Tile tile = tileOf(run.current(), tensor, run.world.rank);
    const auto width = std::size_t(sampleTile(tile).elements());
    for (std::size_t i = 0; i < values.size(); ++i)
      sums[tile.start[0] + i / width] += values[i];
  }
  run.world.sum(sums.data(), int(counting));
  return sums;
}

Measurement TrialBatches::measureBatch(const ScoredOutput &output,
                                       std::int64_t counting) {
  const Program &entry = run.current();
  const Input &labels = entry.inputs[output.labelsIn(entry)];
  const Tensor &losses = *lossesOf(output, entry);
  const std::vector<double> totals = sumRows(losses, counting);
  std::vector<double> divisors(counting, double(sampleSizeOf(losses)));
  if (const Tensor *own =
          findTensor(entry.evalSums, sums::kDivisor + output.metric))
    divisors = sumRows(*own, counting);
  const bool hasIgnoredPositions =
      output.kind == LossKind::crossEntropy && output.metric.empty();
  Measurement found{{},
                    markIgnored(gatherRows(labels.tensor, counting), labels)};
  if (const Tensor *hits = hitsOf(output, entry))
    found.hits = sumRows(*hits, counting);
  for (std::size_t i = 0; i < found.labels.size(); ++i) {
    const double count = countLabels(output.kind, found.labels[i]);
    found.losses.add(totals[i] / (hasIgnoredPositions ? count : divisors[i]),
                     count);
  }
  return found;
}

Measurements TrialBatches::measure(const Samples &samples) {
  Measurements all(outputs.size());
  forEach(samples, /*predicts=*/false, [&](std::int64_t counting) {
    for (std::size_t i = 0; i < outputs.size(); ++i)
      all[i].append(measureBatch(outputs[i], counting));
  });
  return all;
}

Dims TrialBatches::shapeOf(const ScoredOutput &output) const {
  const Tensor *tensor = findTensor(program.predictions, output.name);
  return tensor ? sampleDims(tensor->dims) : Dims();
}

Rows TrialBatches::predict(const ScoredOutput &output, std::int64_t count) {
  Rows rows;
  const Tensor *tensor = findTensor(program.predictions, output.name);
  // Even one batch of a language model's logits would exceed the limit.
  if (!tensor || (data.order && !choosesSamples()) ||
      elementsOf(tensor->dims) > kMostKeptElements)
    return rows;
  const Samples samples = samplesFrom(
      0, std::min(count, kMostKeptElements / sampleSizeOf(*tensor)));
  // If the data lacks an input that only prediction needs, the model would read
  // stale bytes of the arena.
  for (std::size_t i = 0; i < program.inputs.size(); ++i)
    if (program.inputs[i].onlyPredicts && !data.sources[i])
      return rows;
  forEach(samples, /*predicts=*/true, [&](std::int64_t counting) {
    for (std::vector<float> &row : gatherRows(*tensor, counting))
      rows.push_back(std::move(row));
    run.rank.hostBuffers.clear();
  });
  return rows;
}

Rows TrialBatches::read(std::size_t input, const Samples &samples) const {
  Rows rows;
  if (!choosesSamples() || !data.sources[input])
    return rows;
  const Tensor &tensor = program.inputs[input].tensor;
  const TrialSource source(program, data, input, samples);
  std::vector<std::byte> bytes(sampleSizeOf(tensor) * sizeOf(tensor.type));
  for (std::int64_t id = 0; id < source.samples(); ++id) {
    source.read({id}, {Dims(tensor.dims.size(), 0), tensor.dims}, bytes.data());
    rows.push_back(floatsOf(bytes, tensor.type));
  }
  return rows;
}

Rows TrialBatches::readManyLabels(const ScoredOutput &output) const {
  // Reading so many takes a fraction of a second.
  constexpr std::int64_t kMostSamples = 1024, kMostElements = 1 << 22;
  const std::size_t index = output.labelsIn(program);
  const Input &input = program.inputs[index];
  const std::int64_t count = std::min(
      {data.samples, kMostSamples, kMostElements / sampleSizeOf(input.tensor)});
  return markIgnored(read(index, samplesFrom(0, count)), input);
}

Rows TrialBatches::readStoredPixels() const {
  constexpr std::int64_t kMostSamples = 4;
  const Input *input = pixelInputOf(program);
  if (!input)
    return {};
  const PixelFormat stored;
  const std::int64_t count =
      std::min({data.samples, kMostSamples,
                kMostKeptElements / sampleSizeOf(input->tensor)});
  return read(input - program.inputs.data(), samplesFrom(0, count, &stored));
}
