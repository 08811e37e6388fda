//===- SourcePrinter.h - The source file of an emitted program --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Puts the parts of train.cpp or train.cu together.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_SOURCEPRINTER_H
#define PARTITA_CODEGEN_PROGRAM_SOURCEPRINTER_H

#include "codegen/Emit/GeneratedKernels.h"
#include "codegen/Emit/Schedule.h"
#include <set>

namespace partita::codegen {

/// Says which of a program's entries a source is for. The first lists all.
struct EntryPlace {
  size_t number = 0, count = 1;
};

/// These return "train" or "entry-N", and that name with the target's suffix.
std::string stemOfEntry(size_t number);
std::string sourceOfEntry(size_t number, const TargetPrinter &target);

/// Prints the whole text of a program called `name`. Errors are diagnostics;
/// what has been printed by then is of no use.
mlir::LogicalResult printSource(const Schedule &schedule, llvm::StringRef name,
                                const TargetPrinter &target,
                                llvm::raw_ostream &os, EntryPlace place = {});

/// Includes the runtime's `headers`, such as "pipe", and those that declare the
/// kernels for which `launches` is true.
void printRuntimeIncludes(std::set<llvm::StringRef> headers,
                          llvm::function_ref<bool(llvm::StringRef)> launches,
                          llvm::raw_ostream &os);

/// Prints the kernels with what they share, each with a comment that says what
/// it is for.
void printGeneratedKernels(const GeneratedKernels &kernels,
                           const TargetPrinter &target, llvm::raw_ostream &os);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_SOURCEPRINTER_H
