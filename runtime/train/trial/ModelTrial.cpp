//===- ModelTrial.cpp - Tries a pretrained model before it is tuned -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Training lowers the loss even if the data or the loss does not suit the
// model, and then destroys what the model knew. The mistake shows only at the
// start, where a pretrained model should beat a constant answer: the class
// frequencies or the mean label, whatever the input. So --try-first evaluates
// the model before the first step. This trial has two parts.
//
// The first look evaluates at most three batches. The first of them usually
// shows that the model beats the constant. The others then try the usual pixel
// formats on a few samples each, since a wrong format may only weaken the
// model. If the model does not beat the constant, or another format is clearly
// better, the closer look follows. It evaluates 64 samples, tries every pixel
// format and loss that TrialCauses.h lists. It stops the run if one of them
// measurably helps. A model that merely loses to the constant may be meant to
// learn something new, and is trained.
//
// For example, a model that expects pixels up to 255 gets them up to 1. Its
// loss on the first batches is 13, and the frequencies of its three classes
// give 1.1. The closer look finds 0.001 with --normalize 0..255, and names that
// flag.
//
//===----------------------------------------------------------------------===//

#include "train/loop/Callback.h"
#include "train/loop/ForwardBatches.h"
#include "train/metrics/BeforeAndAfter.h"
#include "train/trial/RandomWeights.h"
#include "train/trial/TrialCauses.h"

#include <algorithm>
#include <cmath>
#include <numeric>
#include <sstream>

using namespace partita;

namespace {

constexpr std::int64_t kBatchesOfFirstLook = 3, kSamplesOfCloserLook = 64;
/// Two losses differ clearly if they differ by more than this fraction.
constexpr double kClearShare = 0.1;

/// Flags that have lowered the loss of an output.
struct Remedy {
  /// The model's loss with these flags, divided by that of a constant answer.
  double share;
  std::string text;
};

/// What the trial knows of one output. Only rank 0 fills it.
struct Findings {
  /// The model's results on the samples evaluated so far, with the run's own
  /// flags.
  Measurement seen;
  /// The losses of a constant answer on the same samples.
  SampleLosses constant;
  /// The labels of more samples, which improve the estimate of the constant.
  Rows furtherLabels;
  std::vector<Remedy> remedies;

  /// True if the model is no better than the constant. It is false if the
  /// constant's loss is 0, since labels that are all ignored or all equal tell
  /// nothing.
  bool losesToConstant() const {
    return constant.mean() > 0 && seen.losses.mean() >= constant.mean();
  }
  /// True if `other` is a clearly better measurement of the first samples.
  bool isImprovedBy(const Measurement &other) const {
    const double gainedHits =
        std::inner_product(other.hits.begin(), other.hits.end(),
                           seen.hits.begin(), 0.0, std::plus(), std::minus());
    // Larger pixel values may lower a classifier's loss merely by making it
    // more confident of the same answers.
    const bool isOnlySurer =
        !other.hits.empty() && !losesToConstant() && gainedHits <= 0;
    const double before = seen.part(0, other.losses.means.size()).losses.mean(),
                 after = other.losses.mean();
    // If the model's loss comes from a few large errors, the test against that
    // loss finds no significance. It is then enough that `other` has more right
    // answers and significantly beats the constant.
    const bool savesAnswers =
        losesToConstant() && gainedHits > 0 &&
        surelyExceeds(constant, other.losses, constant.mean());
    return !isOnlySurer && after < constant.mean() &&
           after < (1 - kClearShare) * before &&
           (savesAnswers ||
            surelyExceeds(seen.losses, other.losses, constant.mean()));
  }
};

class ModelTrial final : public Callback {
public:
  using Callback::Callback;

  void onTrainBegin() override;
  void onRunEnd() override;

private:
  /// Rank 0 calls `holds` for each output. Returns on all ranks whether it was
  /// true for any.
  bool holdsForSome(const std::function<bool(std::size_t output)> &holds);
  /// Evaluates more samples, until the findings cover the first `count`.
  void see(std::int64_t count);
  /// Returns true if something seems wrong.
  bool lookFirst();
  /// True if one of the usual pixel formats is clearly better. Evaluates at
  /// most `spareSamples` samples in all.
  bool findsBetterPixels(std::int64_t spareSamples);
  /// Throws `AgreedError` if a flag helps.
  void lookCloser();
  void tryPixels();
  void tryLosses();
  std::string describeLosses(std::size_t output) const;
  /// Returns the flags that help an output, with their losses.
  std::string describeRemedies(std::size_t output);
  /// Puts the losses into the status of the run.
  void recordFigures();
  /// Returns the outputs to try, and makes their findings.
  std::vector<ScoredOutput> chooseOutputs();

  /// This is null if there is no trial.
  std::unique_ptr<TrialBatches> batches;
  std::int64_t seenSamples = 0;
  /// Has an element for each output.
  std::vector<Findings> findings;
};

} // namespace

static std::string textOf(double loss) {
  std::ostringstream text;
  text.precision(3);
  text << loss;
  return text.str();
}

bool ModelTrial::holdsForSome(const std::function<bool(std::size_t)> &holds) {
  std::int64_t found = 0;
  for (std::size_t i = 0; i < findings.size() && run.isFirst() && !run.signal;
       ++i)
    found |= holds(i) ? 1 : 0;
  const RankLog::Doing doing(run.log, Activity::ranks);
  run.world.maximum(&found, 1);
  return found != 0 && !run.signal;
}

void ModelTrial::see(std::int64_t count) {
  count = batches->limit(count);
  if (count <= seenSamples)
    return;
  const std::int64_t first = batches->choosesSamples() ? seenSamples : 0;
  const Measurements more =
      batches->measure(TrialBatches::samplesFrom(first, count - first));
  seenSamples = count;
  for (std::size_t i = 0; i < findings.size(); ++i) {
    const ScoredOutput &output = batches->outputs[i];
    Findings &own = findings[i];
    if (first == 0)
      own.seen = {};
    own.seen.append(more[i]);
    own.constant = lossesOfConstant(output.kind, output.huberDelta,
                                    own.seen.labels, own.furtherLabels);
  }
}

bool ModelTrial::lookFirst() {
  const std::int64_t batch = batches->program.inputBatch();
  // A run without an evaluation keeps one of the three batches for the
  // comparison in `onRunEnd`.
  const std::int64_t most =
      (kBatchesOfFirstLook - (options.evaluates() ? 0 : 1)) * batch;
  see(batches->choosesSamples() ? batch : most);
  if (!holdsForSome([this](std::size_t i) {
        const Findings &own = findings[i];
        return own.losesToConstant() ||
               !surelyExceeds(own.constant, own.seen.losses,
                              own.constant.mean());
      }))
    return findsBetterPixels(most - batch);
  see(most);
  return holdsForSome(
      [this](std::size_t i) { return findings[i].losesToConstant(); });
}

bool ModelTrial::findsBetterPixels(std::int64_t spareSamples) {
  std::vector<PixelRemedy> usual = listPixelRemedies(run, *batches);
  std::erase_if(usual, [](const auto &each) { return !each.isUsual; });
  // Fewer samples than these would differ by chance too often.
  constexpr std::int64_t kLeastSamples = 4;
  const std::int64_t each =
      usual.empty()
          ? 0
          : std::min(seenSamples, spareSamples / std::int64_t(usual.size()));
  if (each < kLeastSamples)
    return false;
  TrialBatches::Samples samples;
  for (const PixelRemedy &remedy : usual)
    for (const auto sample : TrialBatches::samplesFrom(0, each, &remedy.format))
      samples.push_back(sample);
  const Measurements tried = batches->measure(samples);
  return holdsForSome([&](std::size_t i) {
    for (std::size_t first = 0; first < samples.size(); first += each)
      if (findings[i].isImprovedBy(tried[i].part(first, each)))
        return true;
    return false;
  });
}

void ModelTrial::tryPixels() {
  for (const PixelRemedy &remedy : listPixelRemedies(run, *batches)) {
    const Measurements tried = batches->measure(
        TrialBatches::samplesFrom(0, seenSamples, &remedy.format));
    for (std::size_t i = 0; i < findings.size() && !run.signal; ++i)
      if (const double loss = tried[i].losses.mean();
          findings[i].isImprovedBy(tried[i]) &&
          // Smaller pixels also bring a model that knows nothing down to the
          // loss of the constant.
          surelyExceeds(findings[i].constant, tried[i].losses,
                        findings[i].constant.mean()))
        findings[i].remedies.push_back(
            {loss / findings[i].constant.mean(),
             textOf(loss) + " with " + remedy.flags});
  }
}

void ModelTrial::tryLosses() {
  for (std::size_t i = 0; i < findings.size(); ++i) {
    Findings &own = findings[i];
    if (!holdsForSome([&](std::size_t) { return own.losesToConstant(); }))
      continue;
    const ScoredOutput &output = batches->outputs[i];
    const Rows scores = batches->predict(output, seenSamples);
    if (scores.empty() || run.signal)
      continue;
    const Dims dims = batches->shapeOf(output);
    for (const auto &[flags, model, constant] : listLossRemedies(
             output, dims, scores, own.seen.labels, own.furtherLabels))
      if (model.mean() < constant.mean() &&
          surelyExceeds(constant, model, constant.mean()))
        own.remedies.push_back({model.mean() / constant.mean(),
                                textOf(model.mean()) + " against " +
                                    textOf(constant.mean()) + " with " +
                                    flags});
  }
}

void ModelTrial::lookCloser() {
  see(kSamplesOfCloserLook);
  tryPixels();
  tryLosses();
  std::string causes;
  for (std::size_t i = 0; i < findings.size() && run.isFirst() && !run.signal;
       ++i)
    if (!findings[i].remedies.empty())
      causes += describeLosses(i) + describeRemedies(i) + "; ";
  const RankLog::Doing doing(run.log, Activity::ranks);
  causes = agreeOnText(run.world, causes);
  if (causes.empty())
    return;
  if (run.isFirst()) {
    recordFigures();
    run.job.findings["fit"] = "doubtful";
  }
  throw AgreedError("the data or the loss does not suit the model: on " +
                    std::to_string(seenSamples) + " samples of " +
                    batches->data.name + ", " + causes +
                    "change that, or pass --try-first off if the run is right");
}

std::string ModelTrial::describeLosses(std::size_t output) const {
  const ScoredOutput &scored = batches->outputs[output];
  return "the " + scored.kindName + " of '" + scored.name + "' is " +
         textOf(findings[output].seen.losses.mean()) + ", against " +
         textOf(findings[output].constant.mean()) + " for a constant answer";
}

std::string ModelTrial::describeRemedies(std::size_t output) {
  std::vector<Remedy> &remedies = findings[output].remedies;
  constexpr std::size_t kMostNamed = 3;
  // Of remedies that are about as good, the one with the fewest flags leads.
  std::stable_sort(remedies.begin(), remedies.end(),
                   [](const Remedy &a, const Remedy &b) {
                     return std::floor(a.share / kClearShare) <
                            std::floor(b.share / kClearShare);
                   });
  std::string text;
  for (std::size_t i = 0; i < std::min(remedies.size(), kMostNamed); ++i)
    text += (i == 0 ? "; it is " : ", or ") + remedies[i].text;
  return text;
}

void ModelTrial::recordFigures() {
  std::string text = "on " + std::to_string(seenSamples) + " samples";
  for (std::size_t i = 0; i < findings.size(); ++i)
    text += (i == 0 ? ", " : "; ") + describeLosses(i);
  run.job.findings["tried"] = text;
}

std::vector<ScoredOutput> ModelTrial::chooseOutputs() {
  std::vector<ScoredOutput> outputs;
  for (ScoredOutput &output : scoredOutputsOf(program)) {
    if (output.kind == LossKind::own)
      continue;
    if (options.tryFirst != "all" && hasUntrainedHead(run, output))
      continue;
    outputs.push_back(std::move(output));
    findings.emplace_back();
  }
  return outputs;
}

void ModelTrial::onTrainBegin() {
  if (!triesModel(run))
    return;
  batches = std::make_unique<TrialBatches>(run, chooseOutputs());
  if (!batches->isPossible())
    return batches.reset();
  for (std::size_t i = 0; i < findings.size() && run.isFirst(); ++i)
    findings[i].furtherLabels = batches->readManyLabels(batches->outputs[i]);
  try {
    if (options.tryFirst == "all" || lookFirst())
      lookCloser();
  } catch (const BrokenAssumption &) {
    // The step that takes such a sample reports it, and saves the run.
    return batches.reset();
  }
  if (!run.isFirst() || run.signal)
    return;
  recordFigures();
  run.job.findings["fit"] = "plausible";
  for (Findings &own : findings)
    own.furtherLabels = own.seen.labels = {};
}

/// Evaluates the trial's first batch again, and reports its loss before and
/// after training. A run with an evaluation reports that instead.
void ModelTrial::onRunEnd() {
  if (!batches || options.evaluates() || run.signal || state.step == 0)
    return;
  const std::int64_t count = batches->limit(batches->program.inputBatch());
  Measurements now;
  run.withModel([&] {
    try {
      now = batches->measure(TrialBatches::samplesFrom(0, count));
    } catch (const BrokenAssumption &) {
      // The run itself has succeeded, and only this comparison is lost.
      now.clear();
    }
  });
  if (!run.isFirst() || run.signal || now.empty())
    return;
  const std::map<std::string, double> weights = termWeightsOf(program);
  EvaluationSummary before, after;
  for (std::size_t i = 0; i < findings.size(); ++i) {
    const ScoredOutput &output = batches->outputs[i];
    const double weight = output.metric.empty() ? 1 : weights.at(output.metric);
    before.loss += weight * findings[i].seen.part(0, count).losses.mean();
    after.loss += weight * now[i].losses.mean();
    before.isClassifier |= output.classifies();
  }
  reportChange(before, after, std::to_string(count) + " training samples",
               "after step " + std::to_string(state.step), options.quiet);
}

std::unique_ptr<Callback> partita::makeModelTrial(RankContext &run) {
  return std::make_unique<ModelTrial>(run);
}
