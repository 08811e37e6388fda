//===- MeanStep.h - The mean of simulated steps -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_MEANSTEP_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_MEANSTEP_H

#include "passes/Analysis/Simulator/SimEngine.h"

namespace partita::cost {

/// Averages what is simulated over the steps of a period, over the cohorts of
/// each class, and in a pipeline over the runs of each action.
class MeanStep {
public:
  explicit MeanStep(const std::vector<SimClass> &classes);

  /// The classes for the engine, in which cohorts replace their class.
  const std::vector<SimClass> &played() const {
    return cohorts.empty() ? classes : cohorts;
  }
  int period() const { return result.period; }

  void add(const SimEngine::Done &done);
  /// Fills in everything but the sums over spans.
  Simulation finish(const SimEngine &engine);

  struct Send {
    double begin, end, bytes;
  };

private:
  static constexpr size_t kNone = SIZE_MAX;

  struct Player {
    size_t inClass;
    /// Its share of the ranks of its class.
    double share;
    /// Cohorts may have different messages, so only the first reports them.
    bool isFirst;
    std::vector<Send> sends = {};
    /// The step and the fragment that it has last computed in, and until when.
    std::pair<int, int32_t> fragment = {-1, -1};
    double fragmentEnd = 0;
  };
  /// Where the results of a class are.
  struct Places {
    /// By action, its span and how often it runs in a step.
    std::vector<size_t> spans;
    std::vector<int64_t> times;
    size_t firstFragment, firstMessage;
  };

  void addSkippedSends(Player &player, const SimEngine::Done &done) const;
  void addMessage(Player &player, const SimEngine::Done &done);
  void extendFragment(Player &player, const SimEngine::Done &done);
  SimSpan &spanOf(size_t c, size_t place);
  void splitMergedLaunches();
  void coverRepeatedFragments();

  const std::vector<SimClass> &classes;
  std::vector<SimClass> cohorts;
  std::vector<Player> players;
  std::vector<Places> places;
  /// The spans that stand for several launches, and for how many.
  std::vector<std::pair<size_t, size_t>> merged;
  Simulation result;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_MEANSTEP_H
