//===- CallerInspection.cpp - Shows the caller the present state ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/TensorFiles.h"
#include "step/Snapshot.h"
#include "train/loop/Callback.h"
#include "train/loop/CallerLink.h"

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
    if (options.showsOptimizer)
      saveOptimizerState(joinPath(folder, kOptimizerFile));
    bool endsEpoch = options.asksAfterEpochs && state.position.sample == 0;
    try {
      askCaller(run, endsEpoch ? "epoch" : "step");
      state.owesInspection = run.signal != 0;
    } catch (const CallerError &error) {
      noteCallerError(run, error);
    }
  }

private:
  /// Writes the state of the first replica. All ranks call this.
  void saveOptimizerState(const std::string &path);

  bool asksAfter(std::int64_t step) const {
    return isDue(step, options.callbackEvery) ||
           (options.asksAfterEpochs && plan && plan->endsEpoch(step));
  }
};

} // namespace

void CallerInspection::saveOptimizerState(const std::string &path) {
  RankLog::Doing doing(run.log, Activity::files);
  // A snapshot knows which ranks have the moments, which may be servers.
  Snapshot snapshot(program, run.rank, run.steps->emitted().ownedShards(),
                    Keeping::first, run.world);
  snapshot.leaveInPlace();
  std::vector<const Tensor *> tensors = variablesOf(program, {Role::optimizer});
  SafetensorsWriter writer = announceTensors(program, tensors, "", HostState());
  if (run.isFirst())
    writer.begin(path);
  for (const Tensor *tensor : tensors)
    snapshot.gather(*tensor, run.world,
                    [&](const void *data, std::size_t bytes) {
                      writer.append(data, bytes);
                    });
  if (run.isFirst())
    writer.commit();
}

std::unique_ptr<Callback> partita::makeCallerInspection(RankContext &run) {
  return std::make_unique<CallerInspection>(run);
}
