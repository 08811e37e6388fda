//===- SmallUpdates.h - Updates of state in fewer bits ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_EMIT_SMALLUPDATES_H
#define PARTITA_CODEGEN_EMIT_SMALLUPDATES_H

#include "codegen/Emit/GeneratedKernels.h"

namespace partita::codegen {

/// Whether `launch` updates bf16 parameters or 8-bit moments.
bool updatesSmallState(const Launch &launch);

/// Returns the number of such an update's inputs that are scales.
unsigned numScales(const Launch &launch);

/// Turns the kernel of an f32 update into that of `launch`. Fails after a
/// diagnostic if the operands have no form that partita/small_update.h takes.
mlir::LogicalResult useSmallState(GeneratedKernel &kernel, const Launch &launch,
                                  bool halves);

/// Prints the formula of such a kernel and its host function, for any target.
/// `qualifier` precedes a function that kernels call.
void printSmallUpdate(llvm::raw_ostream &os, const GeneratedKernel &kernel,
                      llvm::StringRef qualifier);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_EMIT_SMALLUPDATES_H
