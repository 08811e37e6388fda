//===- SyncTables.h - The tables of sync methods ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_SYNCTABLES_H
#define PARTITA_CODEGEN_PROGRAM_SYNCTABLES_H

#include "codegen/Emit/Schedule.h"

#include <map>

namespace partita::codegen {

/// A variable that server ranks own.
class SetupCalls;

struct ServedVariable {
  spmd::BufferOp op;
  /// Per class, one offset for each group that a server serves.
  std::vector<std::vector<int64_t>> offsets;
};
std::map<std::string, ServedVariable> servedVariables(const Schedule &schedule);

/// True if the offset of a buffer belongs in the Tensor that describes it.
bool hasTensorRow(const Schedule &schedule, const Group &group,
                  const Buffer &buffer);

/// Prints the members of Program that only some sync methods need.
void printSyncTables(SetupCalls &calls, const Schedule &schedule);

/// Adds the sync options that change what is trained, by flag.
void addSyncSettings(mlir::ModuleOp module,
                     std::map<std::string, std::string> &settings);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_SYNCTABLES_H
