//===- ShortBatches.h - What a program does with short batches --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A batch with fewer samples than its entry is filled up with copies. These
// settings tell the runtime whether it can keep the copies out of the results.
// If it cannot, the batch needs an entry of its own size.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_SHORTBATCHES_H
#define PARTITA_RUNTIME_IO_SHORTBATCHES_H

namespace partita {

/// Present if a row whose labels are all ignored has no effect on a step.
inline constexpr char kIgnoresRowsSetting[] = "ignores-rows";
/// Present if a sample's figures in an evaluation depend on the other samples.
inline constexpr char kMixedEvaluationSetting[] = "mixed-evaluation";
/// Present if a sample's predictions do.
inline constexpr char kMixedPredictionSetting[] = "mixed-prediction";
/// Present in an entry that takes only the short last batch of another.
inline constexpr char kRestEntrySetting[] = "rest-entry";

} // namespace partita

#endif // PARTITA_RUNTIME_IO_SHORTBATCHES_H
