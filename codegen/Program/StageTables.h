//===- StageTables.h - What programs know of their stages -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_STAGETABLES_H
#define PARTITA_CODEGEN_PROGRAM_STAGETABLES_H

#include "codegen/Program/Weights.h"

namespace partita::codegen {

/// Prints the members of Program that only a pipeline has.
void printStageTables(llvm::raw_ostream &os, const Schedule &schedule);

/// Returns a JSON object with the ranks that read each file of `links`, so that
/// a launcher copies it only to their hosts. Returns "" if all ranks may read
/// all files.
std::string describeReaders(const Schedule &schedule, const WeightLinks &links);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_STAGETABLES_H
