//===- Target.h - What the library needs of a target ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each target defines these in its own folder, and a library links one of them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_TARGET_H
#define PARTITA_RUNTIME_LIBRARY_TARGET_H

#include "partita/backend.h"
#include "partita/library.h"

namespace partita::library::target {

DLDeviceType deviceType();
Backend backend(bool throughHost);

/// Returns the GPU that is `given`, or else that of the nth rank on a machine,
/// or else the current one. Returns 0 for CPUs.
int chooseGpu(const int *given, std::optional<int> localRank);

/// Gives the calling thread a rank's GPU or number of OpenMP threads, and
/// restores the caller's own at its end.
class ThreadSettings {
public:
  explicit ThreadSettings(const MachineShare &share);
  ThreadSettings(const ThreadSettings &) = delete;
  ThreadSettings &operator=(const ThreadSettings &) = delete;
  ~ThreadSettings();

private:
  int former = 0;
};

/// While this is on, the host waits for each collective that it has issued.
/// Loading a kernel waits for its GPU under a lock of the process, so a thread
/// that did so during a collective could keep its peer from ever joining that.
void awaitEachCollective(Stream &comm, bool isOn);

/// Throws if a connection has failed meanwhile. It does not wait.
void poll(Device &device);

/// Makes later work of the native stream `then` follow the work of `first`.
void order(void *first, void *then);

/// Copies in the order of a stream. `host` may change when this returns.
void upload(Stream &stream, void *onDevice, const void *host,
            std::size_t bytes);

/// Copies between the host and a GPU in the order of a native stream, and waits
/// for that.
void copyNow(void *to, const void *from, std::size_t bytes, bool isUpload,
             void *stream);

PartitaNcclId makeId();
/// All ranks call this together.
std::unique_ptr<World> joinById(const PartitaNcclId &id, int rank, int size,
                                Stream &comm);

} // namespace partita::library::target

#endif // PARTITA_RUNTIME_LIBRARY_TARGET_H
