//===- Dispatch.cpp - Starts the measuring program for this CPU -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// There is one per variant of the CPU kernels. This process becomes the widest
// that runs here, and so keeps its place under mpirun.
//
//===----------------------------------------------------------------------===//

#include "partita/cpu_check.h"

#include <cstdio>
#include <filesystem>
#include <unistd.h>

int main(int /*argc*/, char **argv) {
  std::error_code ignored;
  auto self = std::filesystem::read_symlink("/proc/self/exe", ignored);
  std::string stem = self.parent_path() / "../libexec/partita/partita-measure-";
  std::string program = stem + "baseline";
#ifdef __x86_64__
  if (std::string level = partita::isa::supportedLevel(); level >= "x86-64-v3")
    program = stem + level;
#endif
  execv(program.c_str(), argv);
  std::perror(("partita-measure: error: cannot start " + program).c_str());
  return 1;
}
