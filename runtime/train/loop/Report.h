//===- Report.h - What a run tells the user ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The progress line, the three closing figures and the metrics file. Only
// rank 0 reports.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_LOOP_REPORT_H
#define PARTITA_RUNTIME_TRAIN_LOOP_REPORT_H

#include "base/Routes.h"
#include "io/Json.h"
#include "io/LogFile.h"
#include "train/job/StepPlan.h"
#include "train/metrics/Scores.h"
#include "train/metrics/TensorBoard.h"

#include <chrono>
#include <cstdio>
#include <map>
#include <memory>
#include <optional>

namespace partita {

/// What a rank that trains does in a step, in the mean.
struct RankLoad {
  /// Its device in the machine that the program was planned for.
  int device = 0;
  std::string host;
  /// Ranks that shard layers divide the samples which they have in common.
  double samples = 0;
  std::int64_t microSteps = 1;
  /// Without waits for other ranks and for data.
  double computeSeconds = 0;
  /// Once for the whole run; see RankContext.
  std::int64_t snapshotBytes = 0, resumedBytes = 0;
};

/// The outputs of --metrics and --tensorboard; docs/reference lists the keys.
class Metrics {
public:
  /// Continues the files of a run that has done `done` steps, or creates them.
  Metrics(const Options &options, std::int64_t done);

  /// Drops what was written about the steps after `done`.
  void rewind(std::int64_t done);

  struct Step {
    std::int64_t step = 0, epoch = 0;
    double loss = 0, lr = 0, seconds = 0, samplesPerSecond = 0;
    std::optional<double> gradientNorm, lossScale;
    std::map<std::string, float> scalars = {};
  };
  void step(const Step &step);

  void evaluation(const EvaluationResult &evaluation);

  void consensus(std::int64_t step, double distance);

  void lossTerms(std::int64_t step,
                 const std::vector<std::pair<std::string, double>> &terms);

  /// The tokens that each expert of a layer has got in one step.
  struct Load {
    std::string layer;
    std::vector<float> tokens;
  };
  void expertLoad(std::int64_t step, const std::vector<Load> &layers);

  struct Closing;
  void closing(const Closing &figures);

private:
  void line(Json figures);
  /// True if an earlier start has logged the same after the present step.
  bool isRepetition(const Json &figures) const;
  /// Adds a scalar to those that TensorBoard gets with the next line.
  void plot(const std::string &tag, std::int64_t step, double value);

  /// Adds a figure that may be absent to a line, and to TensorBoard.
  void add(Json &figures, const std::string &key, const std::string &tag,
           std::int64_t step, std::optional<double> value);
  void addByClass(Json &figures, const std::string &name, std::int64_t step,
                  const std::vector<double> &scores);

  const Options &options;
  std::unique_ptr<TensorBoardWriter> board;
  std::optional<LogFile> file;
  struct Point {
    std::string tag;
    std::int64_t step;
    double value;
  };
  std::vector<Point> points;
  /// Until this start has taken a step, these are the lines that the file has
  /// after that of its last step.
  std::vector<std::string> ending;
};

/// The figures at the end of training, all measured.
struct Metrics::Closing {
  std::int64_t steps = 0;
  std::int64_t samples = 0;
  double seconds = 0;
  /// The reporting rank has waited for this much of that time.
  double waitedSeconds = 0;
  /// The longest that a rank has waited for training data, and what may help.
  double dataSeconds = 0;
  const char *dataAdvice = "";
  /// The part of that time in which rank 0 took snapshots, and their number.
  double snapshotSeconds = 0;
  std::int64_t snapshots = 0;
  /// Compute time divided by training time: mean over ranks, and the lowest.
  double utilisation = 0;
  double lowestUtilisation = 0;
  int lowestRank = 0;
  /// Per rank: the highest over ranks. Bytes per second.
  double peakRate = 0;
  /// Over all ranks.
  double bytesSent = 0;
  /// Of the rank with the most: bytes of its arena by the program's tables and
  /// as its device has them, and the most that its process had on the host.
  std::int64_t plannedBytes = 0, arenaBytes = 0, residentBytes = 0;
  /// The largest host arena of a rank.
  std::int64_t hostArenaBytes = 0;
  /// The bytes that the GPU of rank 0 held outside its arena: with the context
  /// alone, after the first step, and at the end.
  struct OutsideArena {
    std::int64_t context, firstStep, end;
  };
  std::optional<OutsideArena> outside;
  /// The routes that any rank has taken; CPUs have none.
  RouteSet routes;
  std::vector<RankLoad> loads;
  std::optional<double> consensusDistance;
};

/// The line that says how far training is.
class ProgressLine {
public:
  /// `rewrites` is set where standard output may be a terminal; mpirun gives
  /// its processes one even when nobody looks at it.
  ProgressLine(bool quiet, bool rewrites, const StepPlan &plan);

  /// Counts the work of a step. Samples that are no text have 0 tokens.
  void count(std::int64_t newSamples, std::int64_t tokensOfSample) {
    samples += newSamples;
    tokens += newSamples * tokensOfSample;
  }
  /// Called after each step. On a terminal the line is rewritten in place a few
  /// times per second, elsewhere a new one is written every few seconds.
  void step(std::int64_t done, double loss, double seconds);

  /// Leaves the terminal's cursor on a fresh line.
  void finish();

private:
  bool quiet;
  bool terminal;
  const StepPlan &plan;
  std::int64_t samples = 0, tokens = 0;
  std::chrono::steady_clock::time_point last;
  bool open = false;
  double epochLoss = 0;
  std::int64_t epochCount = 0;
};

/// Prints the closing figures for people.
void printClosing(const Metrics::Closing &figures, bool sharedMemory);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_LOOP_REPORT_H
