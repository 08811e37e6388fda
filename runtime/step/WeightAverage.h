//===- WeightAverage.h - Puts moving averages in place of their parameters -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An average lies as the optimizer's state does: it may be sharded where its
// parameter is not, or be on a server. So ranks fetch what they lack.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_WEIGHTAVERAGE_H
#define PARTITA_RUNTIME_STEP_WEIGHTAVERAGE_H

#include "partita/backend.h"
#include "step/Pieces.h"

namespace partita {

/// All ranks make and use theirs together, while their streams are idle.
class WeightAverage {
public:
  WeightAverage(const Program &program, const Rank &rank,
                const std::vector<OwnedShard> &owned, World &world);

  /// Gives the parameters their averages, and calls `progressed` for each
  /// chunk. The host keeps this rank's parameters until they are restored.
  void replaceParameters(const std::function<void()> &progressed);
  void restoreParameters();

private:
  void copy(const Tensor &average, const Tensor &parameter,
            const std::function<void()> &progressed);

  const Program &program;
  const Rank &rank;
  /// These ranks train one model.
  std::vector<int> members;
  std::unique_ptr<Communicator> group;
  /// What each rank has of the averages, as far as that is up to date.
  std::vector<Piece> current;
  /// The replaced parameters, each with its offset.
  std::vector<std::pair<std::int64_t, std::vector<std::byte>>> kept;
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_WEIGHTAVERAGE_H
