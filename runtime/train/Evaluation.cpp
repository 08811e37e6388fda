//===- Evaluation.cpp - Evaluation and prediction -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/NpyFile.h"
#include "train/Callback.h"
#include "train/Variables.h"

#include <algorithm>
#include <cmath>
#include <utility>

using namespace partita;

namespace {

class Evaluation final : public Callback {
public:
  using Callback::Callback;

  void control(std::int64_t step, StepControl &due) const override {
    // The last checkpoint has to know whether its parameters are the best.
    due.evaluates = isDue(step, options.evalEvery) ||
                    (step == plan->last && !options.keepBest.empty());
  }

  void onPause(const StepControl &due) override {
    if (!due.evaluates || run.signal)
      return;
    run.steps->dropLoader();
    run.progress->finish();
    run.withModel([this] { evaluate(); });
  }

  void onRunEnd() override {
    if (options.evaluates() && !run.signal && evaluatedStep != state.step)
      run.withModel([this] { evaluate(); });
    if (!options.predict.empty() && !run.signal)
      run.withModel([this] { predict(); });
  }

private:
  /// The most batches between two meetings of all ranks. The stages of a
  /// pipeline work on different batches only between meetings.
  std::int64_t batchesPerMeeting() const {
    constexpr std::int64_t kBatchesPerStage = 8;
    return std::max<std::int64_t>(
        1, kBatchesPerStage * std::int64_t(program.placement.size()));
  }

  /// Runs `work` on each batch of the evaluation data, and then gives `visit`
  /// the number of its samples that count. After `perMeeting` batches and after
  /// the last, all ranks call `meet`. Ends early after a signal.
  void forEachBatch(const char *phase, void (RankProgram::*work)(),
                    std::int64_t perMeeting,
                    const std::function<void(std::int64_t)> &visit,
                    const std::function<void()> &meet = {});

  /// Also saves the parameters if they are the best so far.
  void evaluate();
  void report(const Metrics::Evaluation &result);
  void predict();

  std::int64_t evaluatedStep = -1;
};

} // namespace

void Evaluation::forEachBatch(const char *phase, void (RankProgram::*work)(),
                              std::int64_t perMeeting,
                              const std::function<void(std::int64_t)> &visit,
                              const std::function<void()> &meet) {
  Rank &rank = run.rank;
  std::int64_t samples = run.job.evaluation.samples,
               batch = program.inputBatch();
  std::int64_t batches = (samples + batch - 1) / batch;
  // The last batch is filled up with samples from the beginning.
  auto idOf = [=](std::int64_t index, std::int64_t place) {
    return (index * batch + place) % samples;
  };
  std::unique_ptr<Loader> loader =
      run.steps->makeLoader(run.job.evaluation, batches, idOf);
  for (std::int64_t index = 0; index < batches && !run.signal; ++index) {
    if (loader)
      run.steps->takeInputs(*loader);
    // Random numbers depend on the place in the data only: each global batch
    // is a step of its own, of a number that training does not use.
    std::int64_t sample = index * batch;
    std::int64_t period =
        program.globalBatch % batch == 0 ? program.globalBatch : batch;
    std::int64_t step = std::exchange(rank.stepIndex, -1 - sample / period);
    rank.firstSample = sample % period;
    run.steps->issue(phase, index + 1, work);
    rank.stepIndex = step;
    rank.firstSample = 0;
    run.steps->finishStreams();
    visit(std::min(batch, samples - index * batch));
    if ((index + 1) % perMeeting != 0 && index + 1 < batches)
      continue;
    if (meet)
      meet();
    run.agree();
  }
}

void Evaluation::evaluate() {
  enum Sum {
    losses,
    positions,
    weights,
    hits,
    entropies,
    ranked,
    topKHits,
    count
  };
  double sums[count] = {};
  ScoreSums scores(program);
  auto add = [&](std::int64_t counting) {
    // Each element once, without the samples that fill the last batch up.
    auto valuesOf = [&](const std::optional<Tensor> &tensor) {
      if (!tensor || !ownsTile(program, *tensor, run.world.rank))
        return std::vector<float>();
      std::vector<float> values = run.valuesOf(*tensor);
      Tile tile = tileOf(program, *tensor, run.world.rank);
      tile.size[0] =
          std::clamp<std::int64_t>(counting - tile.start[0], 0, tile.size[0]);
      values.resize(tile.elements());
      return values;
    };
    for (float loss : valuesOf(program.evalLoss)) {
      sums[losses] += loss;
      ++sums[positions];
    }
    for (float weight : valuesOf(program.evalWeights))
      sums[weights] += weight;
    for (float hit : valuesOf(program.evalCorrect))
      sums[hits] += hit;
    for (float entropy : valuesOf(program.evalCrossEntropy))
      sums[entropies] += entropy;
    for (float place : valuesOf(program.evalLabelRank)) {
      sums[ranked] += place > 0;
      sums[topKHits] += place > 0 && place <= float(options.topK);
    }
    for (std::size_t i = 0; i < program.evalSums.size(); ++i)
      if (std::vector<float> values = valuesOf(program.evalSums[i]);
          !values.empty())
        scores.add(i, tileOf(program, program.evalSums[i], run.world.rank),
                   values);
  };
  forEachBatch("eval", &RankProgram::eval, batchesPerMeeting(), add);
  if (run.signal)
    return;
  RankLog::Doing doing(run.log, Activity::ranks);
  run.world.sum(sums, count);
  double weight =
      program.evalWeights ? sums[weights]
      : program.evalLabelRank && ignorableLabels(program)
          ? sums[ranked]
          : sums[positions] - double(run.evaluationLabels.ignored());
  double labels = program.evalLabelRank ? sums[ranked] : weight;
  if (weight == 0 && run.isFirst())
    std::fprintf(stderr,
                 "warning: all labels of %s are ignored; it has no mean loss\n",
                 run.job.evaluation.name.c_str());
  Metrics::Evaluation result;
  result.step = evaluatedStep = state.step;
  result.samples = run.job.evaluation.samples;
  result.loss = sums[losses] / weight;
  if (program.evalCorrect)
    result.accuracy = sums[hits] / labels;
  if (program.evalCrossEntropy)
    result.perplexity = std::exp(sums[entropies] / labels);
  if (options.topK > 0)
    result.topKAccuracy = sums[topKHits] / labels;
  result.scores = scores.finish(run.world, result.samples);
  if (run.isFirst())
    report(result);

  const std::string &best = options.keepBest;
  if (best.empty() || !(result.loss < state.bestEvalLoss.value_or(INFINITY)))
    return;
  run.saveParameters(best);
  state.bestEvalLoss = result.loss;
  if (run.isLoggingRank())
    std::printf("best so far         step %lld, written to '%s'\n",
                static_cast<long long>(state.step),
                joinPath(best, kParametersFile).c_str());
}

static void printByClass(const char *name, const std::vector<double> &scores) {
  constexpr std::size_t kMostPrinted = 16;
  if (scores.empty())
    return;
  std::printf("\n%-20s%.4f", name, Scores::meanOf(scores));
  if (scores.size() == 1)
    return;
  std::printf(", without class 0 %.4f; by class",
              Scores::meanOf(scores, /*first=*/1));
  for (std::size_t c = 0; c < std::min(scores.size(), kMostPrinted); ++c)
    if (std::isnan(scores[c]))
      std::printf(" -");
    else
      std::printf(" %.4f", scores[c]);
  if (scores.size() > kMostPrinted)
    std::printf(" and %zu more in the metrics", scores.size() - kMostPrinted);
}

void Evaluation::report(const Metrics::Evaluation &result) {
  run.metrics->evaluation(result);
  if (!run.isLoggingRank())
    return;
  std::printf("evaluation          loss %.6g", result.loss);
  if (result.accuracy)
    std::printf(", accuracy %.2f %%", 100 * *result.accuracy);
  if (result.topKAccuracy)
    std::printf(", top-%lld %.2f %%", static_cast<long long>(options.topK),
                100 * *result.topKAccuracy);
  for (const auto &[name, value] : result.scores.own)
    std::printf(", %s %.6g", name.c_str(), value);
  std::printf(" on %lld samples of %s", static_cast<long long>(result.samples),
              run.job.evaluation.name.c_str());
  if (options.evalEvery > 0)
    std::printf(" after step %lld", static_cast<long long>(result.step));
  printByClass("Dice", result.scores.dice);
  printByClass("IoU", result.scores.iou);
  // It is a figure of sequences, which people do not ask of other labels.
  if (result.perplexity && program.evalLoss && result.scores.dice.empty() &&
      program.evalLoss->dims.size() > 1)
    std::printf("\nperplexity          %.6g", *result.perplexity);
  std::printf("\n");
  std::fflush(stdout);
}

void Evaluation::predict() {
  const std::string &target = options.predict;
  std::vector<std::unique_ptr<NpyWriter>> writers;
  if (run.isFirst()) {
    bool oneFile = options.predictsToFile();
    for (const Tensor &tensor : program.predictions) {
      Dims dims = tensor.dims;
      dims[0] = run.job.evaluation.samples;
      writers.push_back(std::make_unique<NpyWriter>(
          oneFile ? target : joinPath(target, fileNameOf(tensor.name) + ".npy"),
          tensor.type, dims));
    }
  }
  // A rank keeps its parts of the predictions until the next meeting.
  struct Part {
    std::size_t prediction;
    Range counted;
    std::vector<std::byte> bytes;
  };
  std::vector<Part> parts;
  auto keep = [&](std::int64_t counting) {
    for (std::size_t i = 0; i < program.predictions.size(); ++i) {
      const Tensor &tensor = program.predictions[i];
      Range counted{0, counting * elementsOf(sampleDims(tensor.dims))};
      Part &part = parts.emplace_back(Part{i, counted, {}});
      if (tensor.hostBuffer < 0)
        part.bytes = copyOwnedPart(program, tensor, counted, run.rank);
      else
        part.bytes = keepOwnedPart(
            program, tensor, counted, run.world.rank,
            std::exchange(run.rank.hostBuffers[tensor.hostBuffer], {}));
    }
  };
  auto write = [&] {
    for (const Part &part : std::exchange(parts, {})) {
      RankLog::Doing doing(run.log, Activity::ranks);
      std::vector<std::byte> whole =
          gatherParts(program, program.predictions[part.prediction],
                      part.counted, part.bytes, run.world);
      if (run.isFirst())
        writers[part.prediction]->append(whole.data(), whole.size());
    }
  };
  constexpr std::int64_t kMostKeptBytes = 64 << 20;
  std::int64_t bytes = 1;
  for (const Tensor &tensor : program.predictions)
    bytes += elementsOf(tensor.dims) * std::int64_t(sizeOf(tensor.type));
  forEachBatch(
      "predict", &RankProgram::predict,
      std::clamp<std::int64_t>(kMostKeptBytes / bytes, 1, batchesPerMeeting()),
      keep, write);
  if (run.signal || !run.isFirst())
    return;
  for (auto &writer : writers)
    writer->commit();
  if (run.isLoggingRank())
    std::printf("predictions         %lld samples written to '%s'\n",
                static_cast<long long>(run.job.evaluation.samples),
                target.c_str());
}

std::unique_ptr<Callback> partita::makeEvaluation(RankContext &run) {
  return std::make_unique<Evaluation>(run);
}
