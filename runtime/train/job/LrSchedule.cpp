//===- LrSchedule.cpp - Learning-rate schedules ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/LrSchedule.h"

#include "checkpoint/Index.h"
#include "text/CommandLine.h"
#include "text/Quantity.h"

#include <algorithm>
#include <cmath>
#include <sstream>

using namespace partita;

bool LrSchedule::setWarmup(const std::string &text) {
  std::string hint;
  std::optional<std::int64_t> count = parseWholeNumber(text, hint);
  warmup = count.value_or(0);
  warmupShare = 0;
  if (count)
    return warmup >= 0;
  std::istringstream words(text);
  std::string unit;
  if (!(words >> warmupShare))
    return false;
  std::getline(words >> std::ws, unit);
  if (unit == "%")
    warmupShare /= 100;
  return (unit.empty() || unit == "%") && warmupShare >= 0 && warmupShare < 1;
}

void LrSchedule::addOptions(CommandLine &line) {
  line.choice("--lr-schedule",
              {"constant", "linear", "cosine", "polynomial", "step",
               "inverse-sqrt", "plateau"},
              "how the learning rate decays (default constant)", kind)
      .inGroup("schedule");
  line.option("--warmup", "N",
              "raise the learning rate from 0 over N steps, or over a fraction "
              "of the schedule such as 0.05 or 5%",
              [this](const std::string &given) {
                return setWarmup(given) ? ""
                                        : "a number of steps, or a share below "
                                          "1 such as 0.05 or 5%";
              })
      .inGroup("schedule");
  line.integer("--schedule-steps", "N",
               "end the decay after N steps (default: the length of the run)",
               steps, 1)
      .inGroup("schedule");
  line.number("--min-lr", "X",
              "the learning rate at which the decay stops (default 0)", minimum,
              0)
      .inGroup("schedule");
  line.integer("--lr-step-size", "N",
               "for the step schedule: decay every N steps (default: a third "
               "of the run)",
               stepSize, 1);
  line.number("--lr-gamma", "X",
              "for the step and plateau schedules: decay by this factor "
              "(default 0.1)",
              gamma, 0, 1)
      .inGroup("schedule");
  line.number("--lr-power", "X",
              "exponent of the polynomial schedule (default 0.9)", power, 0);
  metric.addOption(line, "--plateau-metric",
                   "the evaluation metric that the plateau schedule monitors "
                   "(default loss)");
  line.integer("--plateau-patience", "N",
               "for the plateau schedule: decay after more than N evaluations "
               "without improvement (default 10)",
               patience, 0);
  line.number("--plateau-threshold", "X",
              "for the plateau schedule: the smallest improvement that counts "
              "(default 0.0001)",
              threshold, 0);
  line.choice(
      "--plateau-threshold-mode", {"rel", "abs"},
      "whether --plateau-threshold is relative or absolute (default rel)",
      thresholdMode);
  line.integer("--plateau-cooldown", "N",
               "for the plateau schedule: ignore N evaluations after a decay "
               "(default 0)",
               cooldown, 0);
  line.text("--schedule-table", "FILE",
            "a CSV file with the learning rate by step, and each parameter "
            "group's learning rate, momentum and weight decay",
            table, CommandLine::Path::input)
      .inGroup("optimizer");
}

void LrSchedule::observe(double value, PlateauState &state) const {
  std::optional<double> bar = state.best;
  if (bar)
    *bar += (metric.isMaximized ? threshold : -threshold) *
            (thresholdMode == "rel" ? *bar : 1);
  bool isBetter = metric.improves(value, bar);
  if (isBetter)
    state.best = value;
  state.badEvaluations =
      isBetter || state.cooldown > 0 ? 0 : state.badEvaluations + 1;
  state.cooldown -= state.cooldown > 0;
  if (state.badEvaluations > patience)
    state = {state.best, /*badEvaluations=*/0, cooldown, state.reductions + 1};
}

double LrSchedule::rate(double peak, std::int64_t done, std::int64_t all,
                        std::int64_t reductions) const {
  all = steps.value_or(all);
  // A share is rounded up, as in transformers.
  auto rising = warmup + std::int64_t(std::ceil(warmupShare * double(all)));
  if (done < rising)
    return peak * double(done) / double(rising);
  double progress = std::min(1.0, double(done - rising) /
                                      std::max(1.0, double(all - rising)));
  if (kind == "linear")
    return minimum + (peak - minimum) * (1 - progress);
  if (kind == "cosine")
    return minimum + (peak - minimum) * (1 + std::cos(M_PI * progress)) / 2;
  if (kind == "polynomial")
    return minimum + (peak - minimum) * std::pow(1 - progress, power);
  if (kind == "step") {
    std::int64_t decays = done / stepSize.value_or((all - 1) / 3 + 1);
    return std::max(minimum, peak * std::pow(gamma, double(decays)));
  }
  if (kind == "inverse-sqrt") {
    double timescale = rising > 0 ? double(rising) : 10000;
    return std::max(minimum,
                    peak / std::sqrt(1 + double(done - rising) / timescale));
  }
  // PyTorch leaves out a smaller change.
  constexpr double kLeastChange = 1e-8;
  for (; followsPlateaus() && reductions > 0; --reductions) {
    double lower = std::max(minimum, peak * gamma);
    if (peak - lower <= kLeastChange)
      break;
    peak = lower;
  }
  return peak;
}
