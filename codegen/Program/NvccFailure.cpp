//===- NvccFailure.cpp - When a system is too new for nvcc ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/NvccFailure.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Program.h"
#include "llvm/Support/Regex.h"

using namespace llvm;

namespace partita::codegen {

bool refusesHostCompiler(StringRef said) {
  return said.contains("unsupported GNU version") ||
         said.contains("unsupported clang version");
}

std::vector<std::string> findHostCompilers() {
  // GCC 8 is the first with all of C++17 that programs use.
  constexpr int kNewest = 30, kOldest = 8;
  std::vector<std::string> found;
  auto add = [&](const std::string &name) {
    if (auto program = sys::findProgramByName(name);
        program && sys::fs::can_execute(*program))
      found.push_back(*program);
  };
  add("g++");
  for (int version = kNewest; version >= kOldest; --version) {
    add(formatv("g++-{0}", version));
    // The Red Hat family keeps further versions off the PATH.
    add(formatv("/opt/rh/gcc-toolset-{0}/root/usr/bin/g++", version));
  }
  return found;
}

std::string diagnoseNvcc(StringRef said) {
  if (refusesHostCompiler(said)) {
    StringRef newest =
        said.split("gcc versions later than ").second.take_while(isDigit);
    return "nvcc does not take this version of the C++ compiler; install " +
           (newest.empty()
                ? std::string("g++")
                : formatv("g++ {0} (the package g++-{0} or gcc{0}-c++)", newest)
                      .str()) +
           ", or name one that it takes in CUDAHOSTCXX";
  }
  // glibc 2.41 has added sinpi and cospi, and 2.42 rsqrt. nvcc wraps its lines.
  static const Regex kClash("exception[[:space:]]+specification[^\"]*"
                            "\"(rsqrt|sinpi|cospi)");
  if (kClash.match(said))
    return "this nvcc's headers clash with those of the system's glibc; name "
           "the nvcc of CUDA 13.2 or newer in CUDACXX, or install Partita with "
           "the extra 'cuda' in a new virtual environment, which gets that one";
  return "";
}

} // namespace partita::codegen
