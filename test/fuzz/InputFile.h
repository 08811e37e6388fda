//===- InputFile.h - The input as a file ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_FUZZ_INPUTFILE_H
#define PARTITA_TEST_FUZZ_INPUTFILE_H

#include <cassert>
#include <cstdlib>
#include <filesystem>
#include <fstream>

/// For readers that take a path. The file is alone in its directory.
inline std::string inputFile(const char *data, std::size_t size) {
  static const struct Directory {
    std::string path = std::filesystem::temp_directory_path() / "fuzz-XXXXXX";
    Directory() {
      if (!mkdtemp(path.data()))
        std::abort();
    }
    ~Directory() { std::filesystem::remove_all(path); }
  } directory;
  std::string path = directory.path + "/input";
  // Overwriting would make some file systems wait for the disk.
  std::filesystem::remove(path);
  std::ofstream file(path, std::ios::binary);
  file.write(data, std::streamsize(size)).flush();
  assert(file.good());
  return path;
}

#endif // PARTITA_TEST_FUZZ_INPUTFILE_H
