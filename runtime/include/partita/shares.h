//===- shares.h - Who owns which part of a flat buffer ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A parameter server whose owners are the ranks that train, or servers beside
// them: each owns an equal share of every bucket, whatever layers lie in it, so
// that no large layer makes one rank the bottleneck (Zhang et al., "Poseidon",
// ATC'17, section 4).
//
//   const Shares bucket0Shares{dataRanks, 850};
//   ...
//   dataRanks.reduceScatter(comm, gradients, bucket0Shares.counts, ...);
//   update(comm, bucket0Shares.count, parameters + bucket0Shares.begin, ...);
//   dataRanks.allGather(comm, parameters, bucket0Shares.counts);
//
// With servers, here behind four workers:
//
//   const Shares bucket0Shares{dataServers, 850, 4};
//   ...
//   dataServers.push(comm, gradients, bucket0Shares.counts, ..., 4);
//   update(comm, bucket0Shares.count, ...);  // on servers
//   dataServers.fetch(comm, parameters, bucket0Shares.counts, 4);
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_SHARES_H
#define PARTITA_SHARES_H

#include "partita/communicator.h"

#include <algorithm>

namespace partita {

/// The shares of `total` elements in a group of ranks, and this rank's own one.
/// The first `workers` ranks of the group have none.
class Shares {
public:
  /// The elements of four bytes in a cache line.
  static constexpr std::int64_t kLine = 16;

  Shares(const Communicator &group, std::int64_t total, int workers = 0)
      : Shares(group, total, equalWeights(group.size(), workers)) {}
  /// Shares that are proportional to `weights`, one for each rank, or equal if
  /// there are none. They begin at multiples of `multiple` elements.
  Shares(const Communicator &group, std::int64_t total,
         const std::vector<std::int64_t> &weights,
         std::int64_t multiple = kLine)
      : counts(divide(total,
                      weights.empty() ? equalWeights(group.size(), 0) : weights,
                      multiple)),
        begin(counts.offset(group.rank())), count(counts[group.rank()]) {}

  /// Where the shares end that have `weight` of `all` weights together.
  static std::int64_t endOf(std::int64_t total, std::int64_t weight,
                            std::int64_t all, std::int64_t multiple = kLine) {
    return std::min(total, (total + multiple - 1) / multiple * weight / all *
                               multiple);
  }

  /// Elements of each rank's share, which follow one another in rank order.
  const Counts counts;
  /// First element and number of elements of this rank's share.
  const std::int64_t begin, count;

private:
  static std::vector<std::int64_t>
  divide(std::int64_t total, const std::vector<std::int64_t> &weights,
         std::int64_t multiple) {
    std::int64_t all = 0, sum = 0;
    for (std::int64_t weight : weights)
      all += weight;
    std::vector<std::int64_t> result;
    for (std::int64_t weight : weights) {
      result.push_back(endOf(total, sum + weight, all, multiple) -
                       endOf(total, sum, all, multiple));
      sum += weight;
    }
    return result;
  }

  static std::vector<std::int64_t> equalWeights(int ranks, int workers) {
    std::vector<std::int64_t> weights(workers, 0);
    weights.resize(ranks, 1);
    return weights;
  }
};

} // namespace partita

#endif // PARTITA_SHARES_H
