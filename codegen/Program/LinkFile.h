//===- LinkFile.h - What programs are built with ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// CMake writes a link file beside the runtime's libraries. RuntimeLink.cmake
// describes its lines.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_LINKFILE_H
#define PARTITA_CODEGEN_PROGRAM_LINKFILE_H

#include "codegen/Program/BuildProgram.h"
#include "llvm/ADT/StringMap.h"

namespace partita::codegen {

struct LinkFile {
  /// Reads the file for the target and program of `options`.
  static llvm::Expected<LinkFile> read(const BuildOptions &options);

  std::string path;
  /// These are arguments for the compiler and the linker.
  std::vector<std::string> compile, link;
  /// The "cxx", "nvcc", "nvcc-host" and "mpirun" that go with the runtime may
  /// be missing on this host.
  llvm::StringMap<std::string> tools;
  /// This is the oldest GPU that the runtime has code for, or 0 if unknown.
  int lowestArch = 0;
};

/// Returns the path of a program that serves --hosts, such as mpirun or rsync,
/// or "". Those that go with the runtime come before others on the PATH.
std::string findClusterTool(llvm::StringRef name);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_LINKFILE_H
