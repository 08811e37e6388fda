//===- StepMetrics.cpp - Logging what a step has written ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each step leaves the terms of its loss, and the tokens of every expert, on
// the device. Reading them stops all ranks, so it is done only now and then.
//
//===----------------------------------------------------------------------===//

#include "io/TrainingNotes.h"
#include "train/loop/Callback.h"
#include "train/metrics/Scores.h"
#include "train/state/Variables.h"

#include <cstring>
#include <map>

using namespace partita;

namespace {

class StepMetrics final : public Callback {
public:
  explicit StepMetrics(RankContext &run) : Callback(run) {
    for (const Tensor *each : variablesOf(program, {Role::metric}))
      if (each->name.starts_with(kLossTermPrefix))
        terms.push_back(each);
      else if (hasLog() && !each->name.starts_with(kStepScalarPrefix))
        loads.push_back(each);
  }

  void control(std::int64_t step, StepControl &due) const override {
    due.pauses |= (logsLoads(step) || logsTerms(step)) && step < plan->last;
  }
  void onPause(const StepControl &) override {
    if (state.step < plan->last)
      log();
  }
  void onTrainEnd() override {
    if (state.step == plan->last)
      log();
  }

private:
  bool hasLog() const {
    return !options.metrics.empty() || !options.tensorBoard.empty();
  }
  bool logsAfter(std::int64_t step, std::int64_t interval) const {
    return interval > 0 && step > plan->first &&
           ((hasLog() && isDue(step, interval)) || step == plan->last);
  }
  bool logsLoads(std::int64_t step) const {
    return !loads.empty() && logsAfter(step, options.expertLoadEvery);
  }
  bool logsTerms(std::int64_t step) const {
    return !terms.empty() && logsAfter(step, options.lossTermsEvery);
  }

  /// All ranks call this, and the first gets the values.
  std::vector<float> gather(const Tensor &tensor) {
    RankLog::Doing doing(run.log, Activity::ranks);
    Range all{0, elementsOf(tensor.dims)};
    std::vector<std::byte> bytes =
        gatherParts(program, tensor, all,
                    copyOwnedPart(program, tensor, all, run.rank), run.world);
    std::vector<float> values(all.size());
    if (run.isFirst())
      std::memcpy(values.data(), bytes.data(), bytes.size());
    return values;
  }

  void log() {
    if (logsLoads(state.step))
      logLoads();
    if (logsTerms(state.step))
      logTerms();
  }

  void logLoads() {
    std::vector<Metrics::Load> layers;
    for (const Tensor *each : loads)
      layers.push_back(
          {each->name.substr(0, each->name.rfind('.')), gather(*each)});
    if (run.isFirst())
      run.metrics->expertLoad(state.step, layers);
  }

  void logTerms() {
    std::vector<std::pair<std::string, double>> values;
    for (const Tensor *each : terms)
      values.emplace_back(each->name.substr(std::strlen(kLossTermPrefix)),
                          gather(*each)[0]);
    if (run.isFirst())
      run.metrics->lossTerms(state.step, values);
    if (run.isLoggingRank() && !std::exchange(hasComparedTerms, true))
      noteUnequalTerms(values);
    if (!run.isLoggingRank() || state.step < plan->last)
      return;
    run.progress->finish();
    const char *before = "terms of the loss   ";
    for (const auto &[name, value] : values)
      std::printf("%s%s %.6g", std::exchange(before, ", "), name.c_str(),
                  value);
    std::printf(" in the last step\n");
  }

  /// A squared error in hertz or pixels drowns a cross-entropy, whose head then
  /// drifts although the loss falls. A weight shows that the user has chosen.
  void noteUnequalTerms(
      const std::vector<std::pair<std::string, double>> &values) const {
    constexpr double kLargeLoss = 100, kLargeRatio = 1000;
    std::map<std::string, double> weights = termWeightsOf(program);
    std::map<double, std::string> bySize;
    for (const auto &[name, value] : values)
      if (weights["loss_" + name] == 1 && value > 0)
        bySize.emplace(value, name);
    if (bySize.empty())
      return;
    const auto &[least, drowned] = *bySize.begin();
    const auto &[most, dominant] = *bySize.rbegin();
    if (most < kLargeLoss || most < kLargeRatio * least)
      return;
    run.progress->finish();
    std::printf("note: the term '%s' is %.3g and '%s' is %.3g, so the "
                "second hardly counts and may get worse; give the first a "
                "weight such as %.0e, as in --loss TENSOR=KIND:WEIGHT\n",
                dominant.c_str(), most, drowned.c_str(), least, least / most);
  }

  /// Each is called LAYER.load and has a count for each expert.
  std::vector<const Tensor *> loads;
  std::vector<const Tensor *> terms;
  bool hasComparedTerms = false;
};

} // namespace

std::unique_ptr<Callback> partita::makeStepMetrics(RankContext &run) {
  return std::make_unique<StepMetrics>(run);
}
