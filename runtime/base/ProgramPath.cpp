//===- ProgramPath.cpp - Where this program is ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/ProgramPath.h"

#include <cerrno>
#include <filesystem>
#include <sys/auxv.h>

std::string partita::programPath() {
  // If the kernel has loaded no interpreter, what it started is the loader.
  bool isStartedByLoader = getauxval(AT_BASE) == 0;
  std::error_code ignored;
  return isStartedByLoader
             ? std::filesystem::canonical(program_invocation_name, ignored)
             : std::filesystem::read_symlink("/proc/self/exe", ignored);
}
