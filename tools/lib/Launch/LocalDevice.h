//===- LocalDevice.h - The memory that a single rank has --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_LAUNCH_LOCALDEVICE_H
#define PARTITA_TOOLS_LIB_LAUNCH_LOCALDEVICE_H

#include "passes/Phases/Pipelines.h"

namespace partita::launch {

/// Gives options that ask for one rank and name no machine a nominal device
/// with the memory of this host or its GPU, so that a batch that does not fit
/// gets micro-batches and recomputation. Does nothing if that memory is
/// unknown.
void planForLocalDevice(PipelineOptions &options);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LIB_LAUNCH_LOCALDEVICE_H
