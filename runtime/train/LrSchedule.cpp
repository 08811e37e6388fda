//===- LrSchedule.cpp - Learning-rate schedules ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/LrSchedule.h"

#include "base/CommandLine.h"

#include <algorithm>
#include <cmath>

using namespace partita;

void LrSchedule::addOptions(CommandLine &line) {
  line.choice(
      "--lr-schedule",
      {"constant", "linear", "cosine", "polynomial", "step", "inverse-sqrt"},
      "how the learning rate decays (default constant)", kind);
  line.integer("--warmup", "N", "raise the learning rate from 0 over N steps",
               warmup, 0);
  line.integer("--schedule-steps", "N",
               "end the decay after N steps (default: the length of the run)",
               steps, 1);
  line.number("--min-lr", "X", "decay to this rate (default 0)", minimum, 0);
  line.integer(
      "--lr-step-size", "N",
      "schedule step: decay every N steps (default: a third of the run)",
      stepSize, 1);
  line.number("--lr-gamma", "X",
              "schedule step: decay by this factor (default 0.1)", gamma, 0, 1);
  line.number("--lr-power", "X",
              "schedule polynomial: the exponent (default 0.9)", power, 0);
}

double LrSchedule::rate(double peak, std::int64_t done,
                        std::int64_t all) const {
  if (done < warmup)
    return peak * double(done) / double(warmup);
  all = steps.value_or(all);
  double progress = std::min(1.0, double(done - warmup) /
                                      std::max(1.0, double(all - warmup)));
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
    double timescale = warmup > 0 ? double(warmup) : 10000;
    return std::max(minimum,
                    peak / std::sqrt(1 + double(done - warmup) / timescale));
  }
  return peak;
}
