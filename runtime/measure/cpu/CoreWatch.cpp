//===- CoreWatch.cpp - Whether others use this host's cores -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#include "measure/cpu/CoreWatch.h"

#include "base/Clock.h"

#include <algorithm>
#include <sched.h>
#include <vector>

using namespace partita;
using namespace partita::measure;

using Clock = std::chrono::steady_clock;

namespace {

/// Sums that do not wait for each other, as many as registers hold: both units
/// for multiplications and both for additions always have something to do.
float keepUnitsBusy(float start) {
  using Lanes [[gnu::vector_size(16)]] = float;
  constexpr int kSums = 12, kRounds = 3000;
  Lanes sums[kSums];
  for (int i = 0; i < kSums; ++i)
    sums[i] = Lanes{} + start + static_cast<float>(i);
  for (int round = 0; round < kRounds; ++round)
    for (Lanes &sum : sums)
      sum = sum * 0.5f + start;
  Lanes all{};
  for (const Lanes &sum : sums)
    all += sum;
  return all[0] + all[1] + all[2] + all[3];
}

/// Clocks change by a few per cent, a neighbour takes a third or more.
constexpr double kUsual = 1.25;

} // namespace

std::pair<int, double> CoreWatch::look() const {
  thread_local volatile float kept = 1;
  int core = sched_getcpu();
  auto it = least.find(core);
  double known = it == least.end() ? expected : it->second;
  double now = 1;
  // Interrupts disturb one of them, and waking up a millisecond.
  constexpr int kFewest = 3, kMost = 300;
  for (int i = 0; i < kMost; ++i) {
    Clock::time_point begin = Clock::now();
    kept = keepUnitsBusy(kept * 1e-9f);
    now = std::min(now, secondsSince(begin));
    if (i + 1 >= kFewest && known < 1 && now < kUsual * known)
      break;
  }
  return {core, now};
}

bool CoreWatch::hasSlowCore(int threads) {
  std::vector<std::pair<int, double>> now(static_cast<std::size_t>(threads));
#ifdef _OPENMP
#pragma omp parallel for schedule(static, 1) num_threads(threads)
#endif
  for (int i = 0; i < threads; ++i)
    now[static_cast<std::size_t>(i)] = look();
  bool isSlow = false;
  for (auto [core, seconds] : now) {
    double &known = least.try_emplace(core, expected).first->second;
    known = std::min(known, seconds);
    isSlow |= seconds > kUsual * known;
  }
  return isSlow;
}

double CoreWatch::shortest() const {
  double seconds = expected;
  for (auto [core, known] : least)
    seconds = std::min(seconds, known);
  return seconds;
}
