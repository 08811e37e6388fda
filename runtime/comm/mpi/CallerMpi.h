//===- CallerMpi.h - A world inside the caller's MPI job --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_MPI_CALLERMPI_H
#define PARTITA_RUNTIME_COMM_MPI_CALLERMPI_H

#include "comm/messages/ChannelWorld.h"

namespace partita {

/// `comm` is the address of an MPI_Comm of so many `ranks`, which all call
/// this. The world has a copy of it, and neither starts nor ends MPI.
JoinedWorld joinCallerMpi(const void *comm, int ranks, Failure &failure);

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_MPI_CALLERMPI_H
