//===- GpuTarget.h - What a machine's GPUs mean for a program ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_GPUTARGET_H
#define PARTITA_TOOLS_PARTITA_GPUTARGET_H

#include "passes/Phases/Pipelines.h"

namespace partita::driver {

/// The architectures of the machine's GPUs, and `otherwise` for those that are
/// no presets.
std::vector<std::string> architecturesOf(const cost::Machine &machine,
                                         llvm::ArrayRef<std::string> otherwise);

/// Why these architectures cannot compute in this precision, or "".
std::string checkPrecision(llvm::ArrayRef<std::string> architectures,
                           Precision precision);
/// The same for CPUs.
std::string checkCpuPrecision(Precision precision);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_GPUTARGET_H
