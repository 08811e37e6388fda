//===- CallerInspection.cpp - Shows the caller the present state ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/Callback.h"
#include "train/CallerLink.h"
#include "train/Variables.h"

using namespace partita;

namespace {

class CallerInspection final : public Callback {
public:
  using Callback::Callback;

  void control(std::int64_t step, StepControl &due) const override {
    due.pauses |= asksAfter(step);
  }

  void onStepEnd(StepResult &) override {
    state.owesInspection = asksAfter(state.step);
  }

  void onPause(const StepControl &) override {
    if (!state.owesInspection || !options.showsState() || run.signal ||
        run.hasCallerFailed)
      return;
    if (run.progress)
      run.progress->finish();
    const std::string &folder = options.callbackFolder;
    run.withModel([&] { run.saveParameters(folder); });
    if (options.showsOptimizer) {
      RankLog::Doing doing(run.log, Activity::files);
      saveOptimizerState(program, state.step, joinPath(folder, kOptimizerFile),
                         run.world, run.rank);
    }
    bool endsEpoch = options.asksAfterEpochs && state.position.sample == 0;
    try {
      askCaller(run, endsEpoch ? "epoch" : "step");
      state.owesInspection = run.signal != 0;
    } catch (const CallerError &error) {
      noteCallerError(run, error);
    }
  }

private:
  bool asksAfter(std::int64_t step) const {
    return isDue(step, options.callbackEvery) ||
           (options.asksAfterEpochs && plan && plan->endsEpoch(step));
  }
};

} // namespace

std::unique_ptr<Callback> partita::makeCallerInspection(RankContext &run) {
  return std::make_unique<CallerInspection>(run);
}
