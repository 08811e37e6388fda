//===- Target.cpp - The library on CPUs -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/Target.h"

#ifdef _OPENMP
#include <omp.h>
#endif

namespace partita::library::target {

DLDeviceType deviceType() { return kDLCPU; }

Backend backend(bool /*throughHost*/) {
  return {"cpu", makeCpuDevice,
          [](World &world, const std::vector<int> &members, Device &,
             Failure &) { return world.communicator(members); },
          makeThreadWorlds, nullptr};
}

int chooseGpu(const int * /*given*/, std::optional<int> /*localRank*/) {
  return 0;
}

#ifdef _OPENMP
ThreadSettings::ThreadSettings(const MachineShare &share)
    : former(omp_get_max_threads()) {
  omp_set_num_threads(share.threads);
}
ThreadSettings::~ThreadSettings() { omp_set_num_threads(former); }
#else
ThreadSettings::ThreadSettings(const MachineShare &share)
    : former(share.threads) {}
ThreadSettings::~ThreadSettings() { static_cast<void>(former); }
#endif

// A CPU loads no kernels, and its compute stream is the calling thread.
void awaitEachCollective(Stream & /*comm*/, bool /*isOn*/) {}
void poll(Device & /*device*/) {}
void order(void * /*first*/, void * /*then*/) {}

void upload(Stream &stream, void *onDevice, const void *host,
            std::size_t bytes) {
  stream.device.copyIn(onDevice, host, bytes);
}

[[noreturn]] static void refuseGpus(const std::string &what) {
  throw Error(what + " needs a library for GPUs; compile with --target cuda");
}

void copyNow(void * /*to*/, const void * /*from*/, std::size_t /*bytes*/,
             bool /*isUpload*/, void * /*stream*/) {
  refuseGpus("a tensor on a GPU");
}

PartitaNcclId makeId() { refuseGpus("NCCL"); }

std::unique_ptr<World> joinById(const PartitaNcclId & /*id*/, int /*rank*/,
                                int /*size*/, Stream & /*comm*/) {
  refuseGpus("NCCL");
}

} // namespace partita::library::target
