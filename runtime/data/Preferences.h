//===- Preferences.h - The reference model's input of --loss dpo -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_PREFERENCES_H
#define PARTITA_RUNTIME_DATA_PREFERENCES_H

#include "data/Samples.h"

namespace partita {

/// Returns the input that no file holds because the run computes it, or null
/// for other losses.
const Input *referenceInputOf(const Program &program);

/// Gives that input a source, which reads DataSet::reference.
/// Another entry of the same samples shares the first one's `table`.
void addReference(const Program &program, DataSet &data,
                  std::shared_ptr<std::vector<float>> table = nullptr);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_PREFERENCES_H
