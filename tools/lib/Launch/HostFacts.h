//===- HostFacts.h - What a host is made of ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_LAUNCH_HOSTFACTS_H
#define PARTITA_TOOLS_LIB_LAUNCH_HOSTFACTS_H

#include "dialects/Dist/Machine/Machine.h"
#include "tools/lib/Launch/Process.h"
#include "llvm/Support/VersionTuple.h"

namespace partita::launch {

/// A GPU as nvidia-smi describes it. Figures that it does not know are 0.
struct Gpu {
  std::string name;
  /// CUDA_VISIBLE_DEVICES selects the GPU by this UUID or nvidia-smi index.
  std::string id;
  double totalBytes = 0, freeBytes = 0;
  /// The compute capability, as 86 for 8.6.
  int capability = 0;
  int pcieGeneration = 0, pcieLanes = 0;
  bool sharesHostMemory = false;

  bool hasPreset() const { return cost::findProduct(name, totalBytes); }
  /// Returns the preset that is most like it, which is its own if it has one.
  const cost::DeviceKind &nearestPreset() const;
};

struct HostFacts {
  /// The result of uname -m, followed by the processor's features.
  std::string cpu;
  int64_t cores = 1;
  double gigahertz = 0, memoryBytes = 0, freeDiskBytes = 0;
  /// These are the GPUs that a program on the host sees, in CUDA's order.
  std::vector<Gpu> gpus;
  /// This is empty where none is installed.
  std::string driver;
  /// This is empty on a host with another C library.
  llvm::VersionTuple glibc;
  /// Whether the GPUs can copy to each other, if nvidia-smi says so.
  std::optional<bool> hasPeerAccess;
  /// The NVLinks between two GPUs, if all have some.
  int nvlinks = 0;
  /// The address at which the login has arrived, if it came through sshd.
  std::string loginAddress;
  /// Whether configuration files on the host choose the network interface.
  bool configuresMpi = false, configuresNccl = false;

  /// Returns a shell script whose output `parse` reads.
  static std::string script(bool asksGpus);
  static HostFacts parse(const Words &lines);
  static HostFacts ofThisHost(bool asksGpus);

  /// Returns a line on the host, and one on each GPU.
  Words describe() const;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LIB_LAUNCH_HOSTFACTS_H
