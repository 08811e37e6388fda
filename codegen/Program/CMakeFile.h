//===- CMakeFile.h - The CMake file of an emitted program -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the CMakeLists.txt of the emitted folder.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_CMAKEFILE_H
#define PARTITA_CODEGEN_PROGRAM_CMAKEFILE_H

#include "codegen/Program/EmitProgram.h"

namespace partita::codegen {

/// The text for a program called `name`. The directory of the runtime and the
/// processor are variables of the file. A function is built only as a library.
std::string cmakeFile(llvm::StringRef name, const EmitOptions &options,
                      bool isFunction);

/// Flags for the compiler of train.cpp: what its loops are written for. NaN and
/// infinity keep their meaning.
llvm::ArrayRef<const char *> cpuFlags();

/// A further flag for x86-64. For Intel's processors compilers would leave half
/// of each AVX-512 register unused, to keep a clock rate that the matmuls lower
/// anyway.
inline constexpr char kWideVectorsFlag[] = "-mprefer-vector-width=512";

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_CMAKEFILE_H
