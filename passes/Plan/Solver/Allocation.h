//===- Allocation.h - A batch over unequal devices --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The two rules of Poplar (Zhang et al., AAAI 2025), on numbers alone. Two
// devices that take 5 + b ms for b <= 32 samples and two that take 5 + 3 b ms
// for b <= 12 share a batch of 256; collectives take 20 ms:
//
//     own trips      96 and 32 samples each       111 + 20     = 131 ms
//     common trips   micro-batches of 32 and 11   3 (38 + 20)  = 174 ms
//
// Both rules bisect on time: the samples that devices get through by a deadline
// only grow with it, so the earliest deadline that covers the batch is optimal.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_ALLOCATION_H
#define PARTITA_PASSES_PLAN_SOLVER_ALLOCATION_H

#include "llvm/ADT/ArrayRef.h"
#include <optional>
#include <vector>

namespace partita::allocation {

/// The seconds of a micro-step against its samples: linear between points, and
/// proportional to the samples outside them.
class TimeCurve {
public:
  /// In the order of samples. More samples never count as faster.
  void add(int64_t samples, double seconds);
  double at(int64_t samples) const;
  /// The most samples, up to `most`, that take no longer than `seconds`.
  int64_t samplesWithin(double seconds, int64_t most) const;

private:
  std::vector<std::pair<int64_t, double>> points;
};

/// Devices that are alike.
struct Devices {
  TimeCurve curve;
  /// The largest micro-batch that fits in memory.
  int64_t most = 1;
  int64_t count = 1;
  /// For `withOwnTrips`: the micro-batch, if that is not to be chosen. One that
  /// does not fit limits the share to `most`.
  int64_t microBatch = 0;
};

/// One device takes `microBatch` samples at a time; its last trip the rest.
struct Share {
  int64_t samples = 0, microBatch = 0, trips = 0;
};

struct Allocation {
  /// By device, in the order of the list. Each has a sample at least.
  std::vector<Share> shares;
  double seconds = 0;
};

/// Collectives, which can hide behind a part of a micro-step.
struct Communication {
  double seconds = 0;
  /// That part, from 0 to 1.
  double overlap = 0;

  double exposedAfter(double microStep) const {
    return std::max(0.0, seconds - overlap * microStep);
  }
};

/// ZeRO 0 and 1: devices meet once, for `communication` seconds, when the last
/// has worked through its share. Nothing if the batch cannot be divided.
std::optional<Allocation> withOwnTrips(llvm::ArrayRef<Devices> devices,
                                       int64_t batch, double communication);

/// ZeRO 2 and 3: devices meet in every micro-step, so that each takes as long
/// as the slowest device. The last counts as a full one.
std::optional<Allocation> withCommonTrips(llvm::ArrayRef<Devices> devices,
                                          int64_t batch,
                                          Communication perMicroStep);

/// Divides `total` in proportion to positive weights, into parts of 1 at least.
/// There must be no more weights than that allows.
std::vector<int64_t> apportion(int64_t total, llvm::ArrayRef<double> weights);

} // namespace partita::allocation

#endif // PARTITA_PASSES_PLAN_SOLVER_ALLOCATION_H
