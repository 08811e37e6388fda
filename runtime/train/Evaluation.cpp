//===- Evaluation.cpp - Evaluation and prediction -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The parts of RankRun that run the model without training it.
//
//===----------------------------------------------------------------------===//

#include "io/NpyFile.h"
#include "train/RankRun.h"

#include <algorithm>
#include <cmath>
#include <utility>

using namespace partita;

void RankRun::forEvaluationBatches(
    const std::function<void(std::int64_t)> &issueBatch,
    const std::function<void(std::int64_t, std::int64_t)> &visit) {
  std::int64_t samples = job.evaluation.samples, batch = program.inputBatch();
  std::int64_t batches = (samples + batch - 1) / batch;
  // The last batch is filled up with samples from the beginning.
  auto idOf = [=](std::int64_t index, std::int64_t place) {
    return (index * batch + place) % samples;
  };
  std::optional<Loader> loader;
  if (!serves())
    loader.emplace(program, job.evaluation, world.rank, batches, idOf,
                   prefetch.get(), readingOf(job.evaluation));
  for (std::int64_t index = 0; index < batches && !signal; ++index) {
    if (loader)
      takeInputs(*loader);
    // Random numbers depend on the place in the data only: each global batch
    // is a step of its own, of a number that training does not use.
    std::int64_t sample = index * batch;
    std::int64_t period =
        program.globalBatch % batch == 0 ? program.globalBatch : batch;
    std::int64_t step = std::exchange(rank.stepIndex, -1 - sample / period);
    rank.firstSample = sample % period;
    issueBatch(index + 1);
    rank.stepIndex = step;
    rank.firstSample = 0;
    finishStreams();
    visit(index, std::min(batch, samples - index * batch));
    signal = agreeOnSignal();
  }
}

void RankRun::evaluate() {
  measureConsensus();
  withModel([this] { evaluateModel(); });
}

void RankRun::evaluateModel() {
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
  forEvaluationBatches(
      [&](std::int64_t number) { issue("eval", number, &RankProgram::eval); },
      [&](std::int64_t, std::int64_t counting) {
        // Each element once, without the samples that fill the last batch up.
        auto valuesOf = [&](const std::optional<Tensor> &tensor) {
          if (!tensor || !ownsTile(program, *tensor, world.rank))
            return std::vector<float>();
          std::vector<float> values = tileValues(*tensor);
          Tile tile = tileOf(program, *tensor, world.rank);
          tile.size[0] = std::clamp<std::int64_t>(counting - tile.start[0], 0,
                                                  tile.size[0]);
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
          sums[topKHits] += place > 0 && place <= float(job.options.topK);
        }
      });
  if (signal)
    return;
  RankLog::Doing doing(log, Activity::ranks);
  world.sum(sums, count);
  double weight = program.evalWeights
                      ? sums[weights]
                      : sums[positions] - double(evaluationLabels.ignored());
  double labels = program.evalLabelRank ? sums[ranked] : weight;
  if (weight == 0 && first())
    std::fprintf(stderr,
                 "warning: all labels of %s are ignored; it has no mean loss\n",
                 job.evaluation.name.c_str());
  Metrics::Evaluation result;
  result.step = evaluatedStep = state.step;
  result.samples = job.evaluation.samples;
  result.loss = sums[losses] / weight;
  if (program.evalCorrect)
    result.accuracy = sums[hits] / labels;
  if (program.evalCrossEntropy)
    result.perplexity = std::exp(sums[entropies] / labels);
  if (job.options.topK > 0)
    result.topKAccuracy = sums[topKHits] / labels;
  if (first())
    reportEvaluation(result);

  const std::string &best = job.options.keepBest;
  if (best.empty() || !(result.loss < state.bestEvalLoss.value_or(INFINITY)))
    return;
  saveParameters(best);
  state.bestEvalLoss = result.loss;
  if (talks())
    std::printf("best so far         step %lld, written to '%s'\n",
                static_cast<long long>(state.step),
                joinPath(best, kParametersFile).c_str());
}

void RankRun::reportEvaluation(const Metrics::Evaluation &result) {
  metrics->evaluation(result);
  if (!talks())
    return;
  std::printf("evaluation          loss %.6g", result.loss);
  if (result.accuracy)
    std::printf(", accuracy %.2f %%", 100 * *result.accuracy);
  if (result.topKAccuracy)
    std::printf(", top-%lld %.2f %%", static_cast<long long>(job.options.topK),
                100 * *result.topKAccuracy);
  std::printf(" on %lld samples of %s", static_cast<long long>(result.samples),
              job.evaluation.name.c_str());
  if (job.options.evalEvery > 0)
    std::printf(" after step %lld", static_cast<long long>(result.step));
  // It is a figure of sequences; of one label per sample, people do not ask it.
  if (result.perplexity && program.evalLoss &&
      program.evalLoss->dims.size() > 1)
    std::printf("\nperplexity          %.6g", *result.perplexity);
  std::printf("\n");
  std::fflush(stdout);
}

void RankRun::predict() {
  const std::string &target = job.options.predict;
  std::vector<std::unique_ptr<NpyWriter>> writers;
  if (first()) {
    bool oneFile = job.options.predictsToFile();
    for (const Tensor &tensor : program.predictions) {
      Dims dims = tensor.dims;
      dims[0] = job.evaluation.samples;
      writers.push_back(std::make_unique<NpyWriter>(
          oneFile ? target : joinPath(target, fileNameOf(tensor.name) + ".npy"),
          tensor.type, dims));
    }
  }
  forEvaluationBatches(
      [&](std::int64_t number) {
        issue("predict", number, &RankProgram::predict);
      },
      [&](std::int64_t, std::int64_t counting) {
        for (std::size_t i = 0; i < program.predictions.size(); ++i) {
          RankLog::Doing doing(log, Activity::ranks);
          std::vector<std::byte> whole = gatherTensor(
              program, program.predictions[i], world, *device, arena.data());
          if (first())
            writers[i]->append(whole.data(),
                               whole.size() / program.inputBatch() * counting);
        }
      });
  if (signal || !first())
    return;
  for (auto &writer : writers)
    writer->commit();
  if (talks())
    std::printf("predictions         %lld samples written to '%s'\n",
                static_cast<long long>(job.evaluation.samples), target.c_str());
}
