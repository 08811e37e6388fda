//===- LrSchedule.h - Learning-rate schedules -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The formulas are those of Hugging Face transformers and of PyTorch's StepLR.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_LRSCHEDULE_H
#define PARTITA_RUNTIME_TRAIN_LRSCHEDULE_H

#include <cstdint>
#include <optional>
#include <string>

namespace partita {

class CommandLine;

struct LrSchedule {
  std::string kind = "constant";
  /// The warm-up is given in steps, or else as a share of the schedule.
  std::int64_t warmup = 0;
  double warmupShare = 0;
  /// Where the decay ends; absent: at the end of the run.
  std::optional<std::int64_t> steps;
  double minimum = 0;
  /// Of the kind "step"; absent: a third of the steps.
  std::optional<std::int64_t> stepSize;
  double gamma = 0.1;
  /// The exponent of the kind "polynomial" is that of nnU-Net by default.
  double power = 0.9;

  /// Returns false unless `text` is a number of steps or a share.
  bool setWarmup(const std::string &text);
  void addOptions(CommandLine &line);
  /// The rate after `done` of the run's `all` steps.
  double rate(double peak, std::int64_t done, std::int64_t all) const;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_LRSCHEDULE_H
