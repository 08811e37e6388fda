//===- RankDevice.h - The device, memory and streams of a rank --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_RANKDEVICE_H
#define PARTITA_RUNTIME_STEP_RANKDEVICE_H

#include "base/Entries.h"
#include "base/HostShare.h"
#include "device/stream/HostArena.h"
#include "partita/program.h"

#include <optional>

namespace partita {

/// Returns MachineShare::overlaps for ranks with so many `threads` each.
inline bool overlapsByDefault(const Program &program, int ranksOnMachine,
                              int threads) {
  // Without that thread, a stage's messages would leave only when it waits.
  return ranksOnMachine != program.ranks() ||
         ranksOnMachine * threads < usableCores() || !program.placement.empty();
}

/// Returns the size of a rank's host arena, or nothing if no entry offloads.
inline std::optional<std::int64_t> hostBytesOf(const Entries &entries,
                                               int rank) {
  for (std::size_t entry = 0; entry < entries.size(); ++entry)
    if (!entries[entry].hostArenaBytes.empty())
      return entries.bytesOf(&Program::hostArenaBytes, rank);
  return std::nullopt;
}

struct RankDevice {
  /// Only a program that offloads has `hostBytes`.
  RankDevice(std::unique_ptr<Device> given, std::int64_t arenaBytes,
             std::optional<std::int64_t> hostBytes)
      : device(std::move(given)), arena(*device, std::size_t(arenaBytes)),
        compute(device->makeCompute()), comm(device->makeComm(*compute)),
        hostArena(hostBytes
                      ? device->makeHostArena(std::size_t(*hostBytes), *compute)
                      : nullptr) {}

  /// Returns when no queued work is left, as must be the case before anything
  /// that it uses is destroyed. A failure must have been raised by then,
  /// because queued work may wait for other ranks until it is.
  void drainStreams() const noexcept {
    comm->finish();
    if (hostArena) {
      hostArena->uploads().finish();
      hostArena->downloads().finish();
    }
    compute->finish();
  }

  const std::unique_ptr<Device> device;
  Memory arena;
  const std::unique_ptr<Stream> compute, comm;
  /// This is null without offloading.
  const std::unique_ptr<HostArena> hostArena;
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_RANKDEVICE_H
