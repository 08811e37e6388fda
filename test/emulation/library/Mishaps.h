//===- Mishaps.h - Calls that fail, and idle devices ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_LIBRARY_MISHAPS_H
#define PARTITA_TEST_EMULATION_LIBRARY_MISHAPS_H

#include "Settings.h"

namespace emulation {

/// Whether this call is to return an error. It is from the moment that device 1
/// has reached the stage of the settings: `capture` with its first capture,
/// `replay` with its fourth launch of a graph. The first time is told on
/// stderr. After a crash, every call of the device fails.
bool fails(const char *call);

/// Plays the mishaps of the work that a device is given. Returns false if the
/// work is dropped.
bool accepts(int device, const std::string &work);

// PARTITA_EMULATION_BROKEN names these links:
//
//   peers       no connection is made, unless NCCL_P2P_DISABLE=1
//   peer-data   device 1 receives wrong bytes, unless NCCL_P2P_DISABLE=1
//   nvls        no communicator can be made, unless NCCL_NVLS_ENABLE=0
//   infiniband  no communicator can be made, unless NCCL_NET=Socket, as under
//               a network plugin
//   graphs      a call inside a CUDA graph never ends

/// Returns the factor by which an engine's result is wrong, for an operand of
/// so many elements. Convolutions have the engines 10 and 11 on tensor cores,
/// and 20, 21 and 0 without; matmuls have 30 and 31.
float errorOfEngine(std::int64_t engine, std::int64_t elements);
/// Sleeps if this is the slow engine of the settings.
void delayEngine(std::int64_t engine);

void noteCapture();
void noteGraphLaunch();

/// Counts a kernel or graph that the current device is given.
void noteLaunch();
std::uint64_t launchesOf(int device);

/// The host has seen that a device is past its first `launches` launches. If
/// these are all, a GPU would now be idle until the host gives it more.
void noteWait(const char *call, int device, std::uint64_t launches);

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_LIBRARY_MISHAPS_H
