//===- StagedCopies.h - copies around cuDNN and cuFFT -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_STAGEDCOPIES_H
#define PARTITA_PASSES_ANALYSIS_COST_STAGEDCOPIES_H

#include "passes/Analysis/Cost/LaunchShape.h"

namespace partita::cost {

/// The kernels that the CUDA runtime launches before and after a library.
struct StagedCopies {
  double launches = 0;
  /// These count what is read and what is written.
  double bytes = 0;
};

/// Returns those that any GPU needs. Where cuDNN has no good engine for a
/// layout or for uneven pads, the runtime copies more.
StagedCopies stagedCopiesOf(const LaunchShape &shape);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_STAGEDCOPIES_H
