//===- Evaluation.cpp - Evaluation and prediction -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/NpyFile.h"
#include "train/job/Identity.h"
#include "train/loop/Callback.h"
#include "train/loop/CallerLink.h"
#include "train/loop/ForwardBatches.h"
#include "train/metrics/BeforeAndAfter.h"
#include "train/state/Variables.h"
#include "train/trial/RandomWeights.h"

#include <algorithm>
#include <cmath>
#include <utility>

using namespace partita;

namespace {

class Evaluation final : public Callback {
public:
  using Callback::Callback;

  void onTrainBegin() override;

  void control(std::int64_t step, StepControl &due) const override {
    due.evaluates =
        isRegular(step) || (step == plan->last && evaluatesBeforeSaving());
  }

  void onStepEnd(StepResult &) override {
    // A signal may prevent an evaluation whose result somebody acts on.
    state.owesEvaluation = isRegular(state.step) &&
                           (options.asksForMetrics || options.showsState() ||
                            options.schedule.followsPlateaus());
  }

  void onPause(const StepControl &due) override {
    if (!due.evaluates || run.signal)
      return;
    run.steps->dropLoader();
    run.progress->finish();
    run.withModel([this] {
      try {
        evaluate();
      } catch (const BrokenAssumption &error) {
        // As a fault of the next step, it ends the run with this step saved.
        run.fault.note(state.step + 1, Fault::assumption, error.what());
      } catch (const CallerError &error) {
        noteCallerError(run, error);
      }
    });
  }

  void onEndedByCaller() override {
    StepControl due;
    due.evaluates = evaluatedStep != state.step && evaluatesBeforeSaving();
    onPause(due);
  }

  void onTrainEnd() override {
    if (run.stopsEarly() && run.isLoggingRank())
      std::printf("stopped early       after step %lld: no better %s in %lld "
                  "evaluation(s) since step %lld\n",
                  static_cast<long long>(state.step),
                  options.bestMetric.name.c_str(),
                  static_cast<long long>(state.staleEvaluations),
                  static_cast<long long>(state.bestStep));
  }

  void onRunEnd() override {
    if (options.evaluates() && !run.signal && evaluatedStep != state.step)
      run.withModel([this] { evaluate(); });
    compareWithFirst();
    if (options.predict.empty() || run.signal)
      return;
    run.withModel(
        [this] { predict(options.predict, options.predictsToFile()); });
    if (run.isLoggingRank() && !run.signal)
      std::printf("predictions         %lld samples written to '%s'\n",
                  static_cast<long long>(run.job.evaluation.allSamples()),
                  options.predict.c_str());
  }

private:
  /// The last checkpoint has to know whether its parameters are the best.
  bool evaluatesBeforeSaving() const {
    return !options.keepBest.empty() || options.asksForMetrics;
  }

  /// True if --eval-every asks for an evaluation after a step.
  bool isRegular(std::int64_t step) const {
    if (!options.evalsEachEpoch)
      return isDue(step, options.evalEvery);
    return plan && plan->endsEpoch(step);
  }

  /// Returns the entry of the first batch, which has the results of all.
  const Program &evaluator() const {
    const DataSet &data = run.job.evaluation;
    return run.job
        .entries[data.order ? data.order->shapeAt(0, 0).entry : data.entry];
  }
  /// Throws `Error` unless the current entry `isAlike` that one.
  void requireAlike(bool isAlike, const std::string &what) const {
    if (!isAlike)
      throw AgreedError("the batches of " + run.job.evaluation.name +
                        " differ in " + what + "; give them one shape");
  }

  /// Returns the program's own figures. They are void after a signal.
  EvaluationResult measure();
  void evaluate();
  void compareWithFirst() const;
  /// Saves the parameters if they are the best so far, and otherwise counts
  /// towards early stopping.
  void compareWithBest(const EvaluationResult &result);
  void report(const EvaluationResult &result);
  /// Lets the caller score all predictions.
  void addCallersMetrics(EvaluationResult &result);
  void predict(const std::string &target, bool oneFile);

  std::int64_t evaluatedStep = -1;
  /// These are the last and the best evaluation that this process has made.
  std::optional<EvaluationSummary> last, best;
};

} // namespace

static EvaluationSummary summaryOf(const EvaluationResult &result) {
  EvaluationSummary summary;
  summary.loss = result.loss;
  summary.accuracy = result.accuracy;
  summary.labels = result.labels;
  // A loss of terms has its accuracy among the model's own metrics.
  for (const auto &[name, value] : result.scores.own)
    if (name == "accuracy" && result.scores.sumOfTerms) {
      summary.accuracy = value;
      summary.labels = double(result.samples);
    }
  if (!result.scores.dice.empty())
    summary.dice = Scores::meanOf(result.scores.dice);
  for (std::optional<double> *score : {&summary.accuracy, &summary.dice})
    if (std::isnan(score->value_or(0)))
      score->reset();
  return summary;
}

void Evaluation::onTrainBegin() {
  const std::vector<ScoredOutput> outputs = scoredOutputsOf(program);
  if (!options.evaluates() || plan->first == plan->last || run.signal ||
      !triesModel(run) || outputs.empty())
    return;
  EvaluationSummary first;
  try {
    first = summaryOf(measure());
  } catch (const BrokenAssumption &) {
    // A regular evaluation reports it, after the steps before it are saved.
    return;
  }
  if (run.signal || !run.isFirst() || !std::isfinite(first.loss))
    return;
  first.isClassifier = std::any_of(outputs.begin(), outputs.end(),
                                   std::mem_fn(&ScoredOutput::classifies));
  first.digest = digestOfEvaluation(run.job.entries, run.job.evaluation);
  state.firstEvaluation = first;
}

void Evaluation::compareWithFirst() const {
  const DataSet &data = run.job.evaluation;
  const std::optional<EvaluationSummary> &first = state.firstEvaluation;
  // If an earlier start has found the best step, it has compared that too.
  const bool takesBest = !options.keepBest.empty() && (best || state.bestValue);
  const std::optional<EvaluationSummary> &result = takesBest ? best : last;
  if (!first || !result || !run.isFirst() || run.signal ||
      first->digest != digestOfEvaluation(run.job.entries, data))
    return;
  reportChange(*first, *result, data.name,
               takesBest ? "of the best step " + std::to_string(state.bestStep)
                         : "after step " + std::to_string(state.step),
               options.quiet);
}

EvaluationResult Evaluation::measure() {
  enum Sum {
    losses,
    positions,
    weights,
    hits,
    entropies,
    ranked,
    topKHits,
    ignored,
    count
  };
  double sums[count] = {};
  const Program &program = evaluator();
  ScoreSums scores(program);
  auto add = [&, &first = program](std::int64_t counting) {
    const Program &program = run.current();
    requireAlike(program.evalSums.size() == first.evalSums.size() &&
                     bool(program.evalCorrect) == bool(first.evalCorrect),
                 "their metrics");
    auto valuesOf = [&](const std::optional<Tensor> &tensor) {
      return tensor ? countedValuesOf(run, *tensor, counting)
                    : std::vector<float>();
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
  forEachBatch(run, run.job.evaluation, "eval", &RankProgram::eval,
               batchesPerMeeting(program), add);
  if (run.signal)
    return {};
  RankLog::Doing doing(run.log, Activity::ranks);
  const OwnData *own = run.job.ownersOf(run.job.evaluation);
  if (run.world.rank == (own ? own->own().ranks.front() : 0))
    sums[ignored] = double(run.ignoredInEvaluation);
  run.world.sum(sums, count);
  double weight = program.evalWeights ? sums[weights]
                  : program.evalLabelRank && ignorableLabels(program)
                      ? sums[ranked]
                      : sums[positions] - sums[ignored];
  double labels = program.evalLabelRank ? sums[ranked] : weight;
  EvaluationResult result;
  result.step = state.step;
  result.labels = labels;
  result.samples = own ? own->totalSamples() : run.job.evaluation.allSamples();
  result.loss = sums[losses] / weight;
  if (program.evalCorrect)
    result.accuracy = sums[hits] / labels;
  if (program.evalCrossEntropy)
    result.perplexity = std::exp(sums[entropies] / labels);
  if (options.topK > 0)
    result.topKAccuracy = sums[topKHits] / labels;
  result.scores = scores.finish(run.world, result.samples);
  result.loss = result.scores.sumOfTerms.value_or(result.loss);
  return result;
}

void Evaluation::evaluate() {
  EvaluationResult result = measure();
  if (run.signal)
    return;
  evaluatedStep = state.step;
  last = summaryOf(result);
  const RankLog::Doing doing(run.log, Activity::ranks);
  if (options.asksForMetrics)
    addCallersMetrics(result);
  if (run.signal)
    return;
  if (run.isFirst())
    report(result);
  if (options.tracksBest())
    compareWithBest(result);
  const LrSchedule &schedule = options.schedule;
  if (std::exchange(state.owesEvaluation, false) && schedule.followsPlateaus())
    schedule.observe(schedule.metric.valueIn(result), state.plateau);
}

void Evaluation::addCallersMetrics(EvaluationResult &result) {
  predict(options.callbackFolder, /*oneFile=*/false);
  if (run.signal)
    return;
  std::vector<std::string> names;
  for (const auto &metric : askCaller(run, "metrics")) {
    names.push_back(metric.first);
    // The caller's definition of a figure replaces the program's.
    auto &own = result.scores.own;
    std::erase_if(own,
                  [&](const auto &each) { return each.first == metric.first; });
    own.push_back(metric);
    if (metric.first == "accuracy")
      result.accuracy.reset();
    else if (metric.first == "perplexity")
      result.perplexity.reset();
    else if (metric.first == "dice" || metric.first == "iou")
      (metric.first == "dice" ? result.scores.dice : result.scores.iou).clear();
  }
  if (std::string problem = checkMetricNames(options, evaluator(), names);
      !problem.empty() && !run.signal)
    throw CallerError(problem);
}

void Evaluation::compareWithBest(const EvaluationResult &result) {
  const BestMetric &metric = options.bestMetric;
  double value = metric.valueIn(result);
  if (!metric.improves(value, state.bestValue)) {
    // A run that is continued must stop where an unbroken one would.
    state.staleEvaluations +=
        state.owesEvaluation ||
        (plan && state.step > plan->first && isRegular(state.step));
    return;
  }
  best = last;
  state.bestValue = value;
  state.bestStep = state.step;
  state.staleEvaluations = 0;
  if (options.keepBest.empty())
    return;
  run.saveParameters(options.keepBest);
  if (run.isLoggingRank())
    std::printf("best so far         step %lld, written to '%s'\n",
                static_cast<long long>(state.step),
                joinPath(options.keepBest, kParametersFile).c_str());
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

void Evaluation::report(const EvaluationResult &result) {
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
  if (options.evaluatesRegularly())
    std::printf(" after step %lld", static_cast<long long>(result.step));
  printByClass("Dice", result.scores.dice);
  printByClass("IoU", result.scores.iou);
  // It is a figure of sequences, which people do not ask of other labels.
  if (const std::optional<Tensor> &losses = evaluator().evalLoss;
      result.perplexity && losses && result.scores.dice.empty() &&
      losses->dims.size() > 1 && elementsOf(losses->dims) > losses->dims[0])
    std::printf("\nperplexity          %.6g", *result.perplexity);
  std::printf("\n");
  std::fflush(stdout);
}

void Evaluation::predict(const std::string &target, bool oneFile) {
  const Program &program = evaluator();
  std::vector<std::unique_ptr<NpyWriter>> writers;
  if (run.isFirst()) {
    for (const Tensor &tensor : program.predictions) {
      Dims dims = tensor.dims;
      dims[0] = run.job.evaluation.allSamples();
      writers.push_back(std::make_unique<NpyWriter>(
          oneFile ? target : joinPath(target, fileNameOf(tensor.name) + ".npy"),
          tensor.type, dims));
    }
  }
  // A rank keeps its parts of the predictions until the next meeting.
  struct Part {
    const Program &entry;
    std::size_t prediction;
    Range counted;
    std::vector<std::byte> bytes;
  };
  std::vector<Part> parts;
  auto keep = [&, &first = program](std::int64_t counting) {
    const Program &program = run.current();
    for (std::size_t i = 0; i < program.predictions.size(); ++i) {
      const Tensor &tensor = program.predictions[i];
      requireAlike(i < first.predictions.size() &&
                       sampleDims(tensor.dims) ==
                           sampleDims(first.predictions[i].dims),
                   "the shape of the prediction '" + tensor.name +
                       "', which is one array");
      Range counted{0, counting * elementsOf(sampleDims(tensor.dims))};
      parts.push_back(Part{program, i, counted,
                           takePrediction(program, tensor, counted, run.rank)});
    }
  };
  auto write = [&] {
    for (Part &part : std::exchange(parts, {})) {
      RankLog::Doing doing(run.log, Activity::ranks);
      std::vector<std::byte> whole =
          gatherParts(part.entry, part.entry.predictions[part.prediction],
                      part.counted, std::move(part.bytes), run.world);
      if (run.isFirst())
        writers[part.prediction]->append(whole.data(), whole.size());
    }
  };
  constexpr std::int64_t kMostKeptBytes = 64 << 20;
  std::int64_t bytes = 1;
  for (const Tensor &tensor : program.predictions)
    bytes += elementsOf(tensor.dims) * std::int64_t(sizeOf(tensor.type));
  forEachBatch(run, run.job.evaluation, "predict", &RankProgram::predict,
               std::clamp<std::int64_t>(kMostKeptBytes / bytes, 1,
                                        batchesPerMeeting(program)),
               keep, write);
  if (run.signal || !run.isFirst())
    return;
  for (auto &writer : writers)
    writer->commit();
}

std::unique_ptr<Callback> partita::makeEvaluation(RankContext &run) {
  return std::make_unique<Evaluation>(run);
}
