//===- EpochEnd.cpp - Shows the caller each epoch's weights ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/Callback.h"
#include "train/CallerLink.h"

using namespace partita;

namespace {

class EpochEnd final : public Callback {
public:
  using Callback::Callback;

  void control(std::int64_t step, StepControl &due) const override {
    due.pauses |= asksAfter(step);
  }

  void onStepEnd(StepResult &) override {
    state.owesEpochEnd = asksAfter(state.step);
  }

  void onPause(const StepControl &) override {
    if (!state.owesEpochEnd || !options.asksAfterEpochs || run.signal ||
        run.hasCallerFailed)
      return;
    if (run.progress)
      run.progress->finish();
    run.withModel([this] { run.saveParameters(options.callbackFolder); });
    try {
      askCaller(run, "epoch");
      state.owesEpochEnd = run.signal != 0;
    } catch (const CallerError &error) {
      noteCallerError(run, error);
    }
  }

private:
  bool asksAfter(std::int64_t step) const {
    return options.asksAfterEpochs && plan && plan->endsEpoch(step);
  }
};

} // namespace

std::unique_ptr<Callback> partita::makeEpochEnd(RankContext &run) {
  return std::make_unique<EpochEnd>(run);
}
