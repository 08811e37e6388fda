//===- Spinning.cpp - How long OpenMP's threads wait awake ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#include "device/cpu/Spinning.h"

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <thread>
#include <unistd.h>
#include <vector>

void partita::limitSpinning() {
  // 0.1 ms are longer than most loops are uneven.
  constexpr const char *kSpins = "2000";
  if (std::thread::hardware_concurrency() < 2 || getenv("OMP_WAIT_POLICY") ||
      getenv("GOMP_SPINCOUNT") ||
      setenv("GOMP_SPINCOUNT", kSpins, /*overwrite=*/0) != 0)
    return;
  // By its own name, which is what lists of processes show.
  std::error_code ignored;
  auto self = std::filesystem::read_symlink("/proc/self/exe", ignored);
  // Unlike the arguments of main, these include the options of a dynamic loader
  // that has started the program.
  std::vector<std::string> words;
  std::ifstream commandLine("/proc/self/cmdline");
  for (std::string word; std::getline(commandLine, word, '\0');)
    words.push_back(word);
  std::vector<char *> argv(words.size() + 1, nullptr);
  for (std::size_t i = 0; i < words.size(); ++i)
    argv[i] = words[i].data();
  // Returns only when it fails; then the program is slower on a busy machine.
  execv(self.c_str(), argv.data());
}
