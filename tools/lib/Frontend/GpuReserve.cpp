//===- GpuReserve.cpp - GPU memory beside the arena -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Frontend/GpuReserve.h"

namespace partita::frontend {

bool reserveGpuMemory(cost::DeviceGroup &group, bool forGpus) {
  // Nominal: 0.5 GB are cuDNN's workspace at most. A smaller memory than
  // kSmallestGpu is a budget for the arena, and a profile has measured what is
  // free.
  constexpr double kReserve = 2e9, kSmallestGpu = 8e9;
  bool isGpu = forGpus || group.kind.type == cost::DeviceType::cuda;
  if (!isGpu || group.kind.memory < kSmallestGpu ||
      !group.profile.points.empty())
    return false;
  group.kind.memory -= kReserve;
  return true;
}

bool reserveGpuMemory(cost::Machine &machine, bool forGpus) {
  bool isReserved = false;
  for (cost::DeviceGroup &group : machine.groups)
    isReserved |= reserveGpuMemory(group, forGpus);
  return isReserved;
}

} // namespace partita::frontend
