//===- Seats.h - Where the ranks of a handle run ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_SEATS_H
#define PARTITA_RUNTIME_LIBRARY_SEATS_H

#include "partita/backend.h"
#include "partita/library.h"

namespace partita::library {

/// The place of one rank in the job and on its machine.
struct Seat {
  int rank = 0;
  /// Its `localRank` is the rank's GPU.
  MachineShare share;
  /// This is null for PARTITA_NCCL, whose world needs the rank's device.
  std::unique_ptr<World> world;
};

/// Returns the seats of a handle's ranks, in the order of the ranks. Throws
/// `BadCall` for bad options.
std::vector<Seat> takeSeats(const Program &program,
                            const PartitaOptions &options, Failure &failure);

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_SEATS_H
