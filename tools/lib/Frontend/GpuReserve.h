//===- GpuReserve.h - GPU memory beside the arena ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_FRONTEND_GPURESERVE_H
#define PARTITA_TOOLS_LIB_FRONTEND_GPURESERVE_H

#include "dialects/Dist/Machine/Machine.h"

namespace partita::frontend {

constexpr char kReserveNote[] =
    "2 GB of each GPU are left to CUDA, NCCL and library workspaces";

/// Takes that reserve from a GPU's memory, and says whether it did. With
/// `forGpus`, a device that is given by its figures alone is a GPU.
bool reserveGpuMemory(cost::DeviceGroup &group, bool forGpus);
bool reserveGpuMemory(cost::Machine &machine, bool forGpus);

} // namespace partita::frontend

#endif // PARTITA_TOOLS_LIB_FRONTEND_GPURESERVE_H
