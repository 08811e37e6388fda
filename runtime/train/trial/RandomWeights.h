//===- RandomWeights.h - Tells untrained weights ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_TRIAL_RANDOMWEIGHTS_H
#define PARTITA_RUNTIME_TRAIN_TRIAL_RANDOMWEIGHTS_H

#include "train/loop/RankContext.h"
#include "train/metrics/ScoredOutput.h"

namespace partita {

/// True if --try-first should evaluate the model: the run is about to take its
/// first step on real data, and no flag has initialized weights anew.
bool triesModel(const RankContext &run);

/// True if the values of the last layer before `output` show that it is
/// untrained. All ranks call this.
bool hasUntrainedHead(RankContext &run, const ScoredOutput &output);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_TRIAL_RANDOMWEIGHTS_H
