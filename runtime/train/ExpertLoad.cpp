//===- ExpertLoad.cpp - Logging the load of experts -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each step counts the tokens of every expert on the device. Reading the counts
// stops all ranks, so it is done only now and then.
//
//===----------------------------------------------------------------------===//

#include "train/Callback.h"
#include "train/Variables.h"

#include <cstring>

using namespace partita;

namespace {

class ExpertLoad final : public Callback {
public:
  explicit ExpertLoad(RankContext &run) : Callback(run) {
    if (!options.metrics.empty() || !options.tensorBoard.empty())
      loads = variablesOf(program, {Role::metric});
  }

  void control(std::int64_t step, StepControl &due) const override {
    due.pauses |= logsAfter(step) && step < plan->last;
  }
  void onPause(const StepControl &) override {
    if (logsAfter(state.step) && state.step < plan->last)
      log();
  }
  void onTrainEnd() override {
    if (logsAfter(state.step) && state.step == plan->last &&
        state.step > plan->first)
      log();
  }

private:
  bool logsAfter(std::int64_t step) const {
    return !loads.empty() && options.expertLoadEvery > 0 &&
           (isDue(step, options.expertLoadEvery) || step == plan->last);
  }

  void log() {
    RankLog::Doing doing(run.log, Activity::ranks);
    std::vector<Metrics::Load> layers;
    for (const Tensor *tensor : loads) {
      Range all{0, elementsOf(tensor->dims)};
      std::vector<std::byte> bytes = gatherParts(
          program, *tensor, all, copyOwnedPart(program, *tensor, all, run.rank),
          run.world);
      if (!run.isFirst())
        continue;
      layers.push_back({tensor->name.substr(0, tensor->name.rfind('.')),
                        std::vector<float>(all.size())});
      std::memcpy(layers.back().tokens.data(), bytes.data(), bytes.size());
    }
    if (run.isFirst())
      run.metrics->expertLoad(state.step, layers);
  }

  /// Each is called LAYER.load and has a count for each expert.
  std::vector<const Tensor *> loads;
};

} // namespace

std::unique_ptr<Callback> partita::makeExpertLoad(RankContext &run) {
  return std::make_unique<ExpertLoad>(run);
}
