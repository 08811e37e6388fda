//===- GeneratedKernels.h - Kernels printed into the program ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Fused point-wise chains and optimizer updates. Launches with the same scalar
// body and the same way of broadcasting share one kernel, whatever their sizes.
// A target's printer (codegen/Cpu, codegen/Cuda) writes the kernel as a
// function of a stream, the sizes of its loops and pointers.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_EMIT_GENERATEDKERNELS_H
#define PARTITA_CODEGEN_EMIT_GENERATEDKERNELS_H

#include "codegen/Emit/Numbers.h"
#include "codegen/Emit/RowKernel.h"
#include "codegen/Emit/ScalarCode.h"
#include "codegen/Emit/Schedule.h"
#include "codegen/Emit/Splits.h"
#include "llvm/ADT/StringSet.h"

#include <functional>
#include <memory>

namespace partita::codegen {

/// A pointer argument of a generated kernel.
struct KernelOperand {
  std::string name;
  std::string type; ///< Element type in C++.
  bool isRead = false;
  bool isWritten = false;
  /// Which loops move it; a broadcast operand stands still in some.
  llvm::SmallVector<bool, 4> moves;

  bool movesInAll() const {
    return llvm::all_of(moves, [](bool m) { return m; });
  }
  bool movesInnermost() const { return moves.back(); }
};

/// A scalar argument, equal for all elements.
struct KernelScalar {
  std::string name;
  std::string type;
};

/// A kernel.
struct GeneratedKernel {
  std::string name;
  /// The number of nested loops, at least 1.
  unsigned loops = 1;
  std::vector<KernelScalar> scalars;
  std::vector<KernelOperand> operands;
  /// The body. The names are those of the values read, in the order of the
  /// operands that are read; the results are those of the operands written.
  std::function<ScalarCode(llvm::ArrayRef<std::string>)> code;
  /// What it is for, for its comment.
  std::string purpose;
  std::vector<std::string> usedBy;
  /// Every use has fewer than 2^31 elements.
  bool isNarrow = true;
  /// Every use has innermost loops of a multiple of four elements.
  bool isInFours = true;
  /// An update (partita/guard.h): the body defines `isBad`, the first operand
  /// is the parameter, and the last argument is `guard`.
  bool isGuarded = false;
  /// An update that SmallUpdates.h prints. Its last scalar is a `BucketPart`.
  bool hasSmallState = false;
  /// A use has too few rows of the innermost loop for the threads of a CPU to
  /// share evenly, so they share pieces of kPiece elements.
  bool hasFewRows = false;
  static constexpr int64_t kPiece = 4096;
  /// The loops of an nn.fused_rows, which take the place of `loops` and of the
  /// operands' `moves`.
  std::shared_ptr<const RowKernel> rows;

  /// The number of values that the body reads.
  unsigned numReads() const;
  unsigned numWrites() const;
  /// Returns the body, for questions in which its names do not matter.
  ScalarCode anyCode() const {
    return code(std::vector<std::string>(numReads(), "x"));
  }

  /// The names of a loop's counter and size: i and n, or i0 and n0, ...
  std::string counter(unsigned loop) const {
    return loops == 1 ? "i" : "i" + std::to_string(loop);
  }
  std::string size(unsigned loop) const {
    return "n" + counter(loop).substr(1);
  }
  /// The product of the sizes of the first `count` loops.
  std::string elements(unsigned count) const;
  /// The row-major index over the loops that `moves` selects. `innerSize`
  /// replaces the size of the innermost loop.
  std::string index(llvm::ArrayRef<bool> moves,
                    llvm::StringRef innerSize = {}) const;
  /// Declarations of sizes, scalars and pointers.
  std::vector<std::string> parameters(llvm::StringRef sizeType) const;
  /// Opens the host function.
  void printHead(llvm::raw_ostream &os) const;
};

/// One use of a generated kernel.
struct GeneratedCall {
  const GeneratedKernel *kernel;
  llvm::SmallVector<Number, 4> sizes; ///< One per loop.
  std::vector<std::string> scalars;
  /// If not empty, the last scalar is the first expert of the rank in this cut.
  Cut experts;
  /// Buffers in the order of the kernel's operands.
  std::vector<const Buffer *> buffers;
  /// Lines before the call, printed once in a function.
  std::vector<std::string> preparation;
};

/// The generated kernels of a program.
class GeneratedKernels {
public:
  explicit GeneratedKernels(bool halves, bool hasSteps = true)
      : halves(halves), hasSteps(hasSteps) {}

  /// See `cType`.
  const bool halves;
  /// False for a program that only times launches. It has no `Rank`, and so no
  /// count of updates.
  const bool hasSteps;

  /// Whether such a launch is done by generated code.
  static bool generates(llvm::StringRef kernel);

  /// The call that does `launch`; adds its kernel when it is new.
  mlir::FailureOr<GeneratedCall> add(const Launch &launch, Names &names);

  llvm::ArrayRef<std::unique_ptr<GeneratedKernel>> all() const {
    return kernels;
  }
  /// Whatever has 16 bits was made by a generated kernel.
  bool hasOperandsOf(llvm::StringRef type) const {
    return llvm::any_of(kernels, [&](const auto &kernel) {
      return llvm::any_of(kernel->operands, [&](const KernelOperand &operand) {
        return operand.type == type;
      });
    });
  }
  bool hasSmallState() const {
    return llvm::any_of(kernels,
                        [](const auto &k) { return k->hasSmallState; });
  }

  bool hasGuards() const {
    return llvm::any_of(kernels, [](const auto &k) { return k->isGuarded; });
  }
  /// The helpers and functions that any of the kernels uses; no other part of
  /// the code is filled.
  ScalarCode used() const;

private:
  mlir::FailureOr<GeneratedCall> addFused(const Launch &launch, Names &names);
  mlir::FailureOr<GeneratedCall> addRows(const Launch &launch, Names &names);
  mlir::FailureOr<GeneratedCall> addUpdate(const Launch &launch, Names &names);
  mlir::FailureOr<GeneratedCall> addDowncast(const Launch &launch,
                                             Names &names);
  GeneratedKernel &find(GeneratedKernel kernel, llvm::StringRef key,
                        llvm::StringRef title, const Launch &launch,
                        llvm::ArrayRef<Number> sizes, Names &names);

  std::vector<std::unique_ptr<GeneratedKernel>> kernels;
  /// For each key, its kernel and the nodes that are in its `usedBy`.
  llvm::StringMap<std::pair<GeneratedKernel *, llvm::StringSet<>>> byKey;
  /// The variables of per-step scalars, by the definitions of all of a formula.
  llvm::StringMap<std::vector<std::string>> scalarNames;
};

/// Prints what a target's programs have that others have not.
class TargetPrinter {
public:
  virtual ~TargetPrinter() = default;

  /// "cpu" or "cuda".
  virtual llvm::StringRef target() const = 0;
  /// Whether programs can hold elements of bf16 and f16.
  virtual bool hasHalves() const { return false; }
  /// The name of the source file.
  virtual llvm::StringRef fileName() const = 0;
  /// Includes beyond those of every program.
  virtual void printIncludes(llvm::raw_ostream &os,
                             const GeneratedKernels &kernels) const = 0;
  /// Declarations outside of all namespaces.
  virtual void printGlobals(llvm::raw_ostream & /*os*/,
                            const GeneratedKernels & /*kernels*/) const {}
  /// What precedes "inline" for functions that kernels call.
  virtual llvm::StringRef helperQualifier() const = 0;
  /// Whether the compiler reads the source a second time, for the device.
  virtual bool hasDevicePass() const { return false; }
  /// Definitions that the kernels of this program share.
  virtual void printShared(llvm::raw_ostream & /*os*/,
                           const GeneratedKernels & /*kernels*/) const {}
  /// A kernel with its host function
  ///   void NAME(Stream &stream, sizes..., scalars..., pointers...).
  virtual void printKernel(llvm::raw_ostream &os,
                           const GeneratedKernel &kernel) const = 0;
};

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_EMIT_GENERATEDKERNELS_H
