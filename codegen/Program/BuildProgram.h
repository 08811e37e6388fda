//===- BuildProgram.h - Compiles an emitted program -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs the C++ compiler (for GPUs nvcc, too) on the source of an emitted folder
// and links it with the runtime that belongs to this compiler.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_BUILDPROGRAM_H
#define PARTITA_CODEGEN_PROGRAM_BUILDPROGRAM_H

#include "codegen/Program/EmitProgram.h"
#include "llvm/Support/Error.h"

namespace partita::codegen {

struct BuildOptions {
  /// "train", or "measure" for a program that measures launches: the name of
  /// the source without its ending.
  std::string program = "train";
  /// The number of its shapes. Each further one has a source of its own.
  size_t entries = 1;
  /// Builds the shared object of partita/library.h in place of a program.
  bool isLibrary = false;
  Target target = Target::cpu;
  /// The folder with the runtime's libraries and link files. Empty: found from
  /// the place of the running program, built or installed.
  std::string runtimeFolder;
  /// The C++ compiler. Empty: $CXX, else the one Partita was built with, else
  /// c++.
  std::string compiler;
  /// Empty: $CUDACXX, else the one Partita was built with, else nvcc.
  std::string cudaCompiler;
  /// The processor to compile for, as -march.
  std::string cpuArch = "native";
  /// GPU architectures, such as "sm_90".
  std::vector<std::string> archs = {"sm_80", "sm_90"};
  /// Print the commands to stderr before they run.
  bool verbose = false;
};

/// Refuses a value of --cpu-arch that the C++ compiler does not take as -march.
llvm::Error checkCpuArch(llvm::StringRef arch);

/// 90 for "sm_90", "sm_90a" and "90"; 0 for what has no such form.
int numberOfArch(llvm::StringRef arch);

/// The runtime's kernels compile for no GPU before Volta, and CUDA 13 for none
/// before Turing.
constexpr int kOldestArch = 70, kOldestArchOfCuda13 = 75;

/// Returns why this installation cannot serve a GPU as old as sm_`number`, and
/// all that it takes to get one that can. Returns "" for a newer GPU.
std::string adviseOnOldArch(int number, const BuildOptions &options);

/// Refuses GPU architectures that nvcc or the runtime has no code for.
llvm::Error checkGpuArchs(const BuildOptions &options);

/// The files besides its source that a program is built from: the compilers,
/// and the runtime's link file, headers and libraries.
llvm::Expected<std::vector<std::string>>
buildInputs(const BuildOptions &options);

/// Compiles train.cpp, measure.cpp or the same with .cu in `folder` to
/// `executable`, which appears when it is complete. The error is one sentence
/// followed, if a compiler failed, by what it said.
llvm::Error buildProgram(llvm::StringRef folder, llvm::StringRef executable,
                         const BuildOptions &options);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_BUILDPROGRAM_H
