//===- LibraryKernels.h - Launches of the runtime's kernels -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the calls that the definitions in dialects/NN/Kernels describe.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_EMIT_LIBRARYKERNELS_H
#define PARTITA_CODEGEN_EMIT_LIBRARYKERNELS_H

#include "codegen/Emit/Numbers.h"
#include "codegen/Emit/Schedule.h"
#include "codegen/Emit/Splits.h"
#include "codegen/Emit/Statement.h"
#include "dialects/NN/Kernels/KernelCall.h"

#include <functional>
#include <map>
#include <string>
#include <vector>

namespace partita::codegen {

/// An object of a kernel class.
struct LibraryKernel {
  std::string className;
  /// Constructor arguments after the device.
  std::vector<std::string> arguments;
  /// What its name adds to the layer's, such as "InputGrad".
  std::string suffix;
  /// See nn::KernelCall.
  std::string title;
  std::map<unsigned, llvm::StringRef> outputNames, inputNames;
  bool hasMisleadingLayer = false;
};

/// The object that does `launch`. Unknown kernels, element types the class
/// does not take, and shapes it cannot compute are errors on the launch.
mlir::FailureOr<LibraryKernel> libraryKernel(const Launch &launch,
                                             NumberTable &numbers,
                                             SplitTables &splits,
                                             llvm::StringRef shardSize = {});

/// The call's arguments after the stream. `read` and `written` give the
/// variables of buffers that the call reads and writes; reads are asked first.
/// In a launch with `parts`, `shardSize` replaces the size. Sizes and counts
/// become operands of `statement`.
std::vector<std::string>
callArguments(const Launch &launch, NumberTable &numbers, Statement &statement,
              llvm::function_ref<std::string(const Buffer &)> read,
              llvm::function_ref<std::string(const Buffer &)> written,
              llvm::StringRef shardSize);

nn::KernelSite siteOf(spmd::LaunchOp launch);

/// Prints an argument list, given once per rank class. `leaf` prints what is
/// neither code nor a group, from its form in each class.
std::vector<std::string> printArguments(
    llvm::ArrayRef<llvm::ArrayRef<nn::Arg>> lists,
    llvm::function_ref<std::string(llvm::ArrayRef<const nn::Arg *>)> leaf);

/// "{1, 2, 3}"
std::string dimsText(llvm::ArrayRef<Number> dims, NumberTable &numbers);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_EMIT_LIBRARYKERNELS_H
