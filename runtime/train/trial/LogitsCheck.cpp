//===- LogitsCheck.cpp - Logits that cannot be logits ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Stops a run whose loss takes an output for logits that are none.
//
// If the compiler cannot tell what the trained output holds, it takes it for
// logits. A prediction for the first batch shows whether they are
// probabilities. And a single logit says nothing under a cross-entropy, but the
// compiler accepts it, since the program may be meant to predict.
//
//===----------------------------------------------------------------------===//

#include "io/TrainingNotes.h"
#include "train/loop/Callback.h"
#include "train/loop/ForwardBatches.h"
#include "train/metrics/ScoredOutput.h"

#include <algorithm>
#include <cmath>

using namespace partita;

namespace {

class LogitsCheck final : public Callback {
public:
  using Callback::Callback;

  void onTrainBegin() override {
    const bool takesSteps = plan->last > plan->first;
    const bool usesLoss =
        takesSteps || options.evaluates() || options.tryFirst == "all";
    for (const ScoredOutput &scored : scoredOutputsOf(program)) {
      if (takesSteps)
        refuseOneClass(scored);
      if (usesLoss && state.step == 0 && !options.data.synthetic &&
          isAssumedLogits(scored))
        refuseProbabilities(scored);
    }
  }

private:
  bool isAssumedLogits(const ScoredOutput &scored) const {
    return std::any_of(program.settings.begin(), program.settings.end(),
                       [&](const auto &setting) {
                         const auto &[name, value] = setting;
                         return name == kAssumedLogitsSetting &&
                                value == scored.name;
                       });
  }

  /// Returns the classes of a cross-entropy, and 0 for another loss.
  std::int64_t classesOf(const ScoredOutput &scored) const {
    const std::size_t labels = scored.labelsIn(program);
    return scored.kind == LossKind::crossEntropy &&
                   labels < program.inputs.size()
               ? program.inputs[labels].limit
               : 0;
  }

  void refuseOneClass(const ScoredOutput &scored) const {
    if (classesOf(scored) == 1)
      throw AgreedError("output '" + scored.name +
                        "' has one class, so its cross-entropy is always 0; "
                        "compile with --loss bce for a yes/no target or --loss "
                        "mse for a number");
  }

  void refuseProbabilities(const ScoredOutput &scored) {
    const DataSet &data = run.job.training;
    const BatchShape first =
        data.order ? data.order->shapeAt(0, 0) : BatchShape{data.entry};
    const Program &program = run.job.entries[first.entry];
    const auto output = std::find_if(
        program.predictions.begin(), program.predictions.end(),
        [&](const Tensor &each) { return each.name == scored.name; });
    if (!first.error.empty() || output == program.predictions.end() ||
        output->type != DType::f32 || output->hostBuffer >= 0)
      return;
    // Without all its inputs, a prediction would read what the arena holds.
    for (std::size_t i = 0; i < program.inputs.size(); ++i)
      if (program.inputs[i].onlyPredicts &&
          !data.partFor(first.entry)->sources[i])
        return;
    enum : std::uint8_t { kOutside, kSum, kCount, kFigures };
    double figures[kFigures] = {};
    auto look = [&](std::int64_t counting) {
      for (const float x : countedValuesOf(run, *output, counting)) {
        figures[kOutside] += x >= 0 && x <= 1.0001f ? 0 : 1;
        figures[kSum] += x;
        ++figures[kCount];
      }
    };
    forEachBatch(run, data, "predict", &RankProgram::predict, /*perMeeting=*/1,
                 look, /*meet=*/{}, /*mostBatches=*/1);
    const RankLog::Doing doing(run.log, Activity::ranks);
    run.world.sum(figures, kFigures);
    if (figures[kOutside] > 0 || figures[kCount] == 0 || run.signal)
      return;
    // Small logits after a Relu6 lie in that range too, but the probabilities
    // of all classes also add up to 1.
    constexpr double kTolerance = 0.02;
    if (const auto classes = double(classesOf(scored));
        classes > 0 &&
        std::abs(classes * figures[kSum] / figures[kCount] - 1) > kTolerance)
      return;
    throw AgreedError(
        "the loss takes output '" + scored.name +
        "' for logits, but all its values for the first batch lie between 0 "
        "and 1; compile with --output-kind probabilities, or with "
        "--output-kind logits if they are none");
  }
};

} // namespace

std::unique_ptr<Callback> partita::makeLogitsCheck(RankContext &run) {
  return std::make_unique<LogitsCheck>(run);
}
