//===- AttentionAdvice.h - The cost of reproducible attention ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_ATTENTIONADVICE_H
#define PARTITA_TOOLS_PARTITA_ATTENTIONADVICE_H

#include "dialects/Dist/Machine/Machine.h"
#include "mlir/IR/BuiltinOps.h"

namespace partita::driver {

/// Returns the machine's GPUs, or else a preset with one of the architectures.
std::vector<cost::DeviceKind>
gpusFor(const std::optional<cost::Machine> &machine,
        llvm::ArrayRef<std::string> architectures);

/// Says how much time --attention fast would save a scheduled module, or
/// returns
/// "" if it is little. The figures are those of the machine's GPU that gains
/// most, or else of a preset with one of the architectures.
std::string adviseOnAttention(mlir::ModuleOp module,
                              const std::optional<cost::Machine> &machine,
                              llvm::ArrayRef<std::string> architectures);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_ATTENTIONADVICE_H
