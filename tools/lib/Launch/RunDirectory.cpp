//===- RunDirectory.cpp - The files of a run ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/RunDirectory.h"
#include "runtime/io/File.h"
#include <filesystem>

namespace partita::launch {

RunDirectory::RunDirectory(const std::string &name) {
  makeFolder(name + "/.partita");
  root = std::filesystem::canonical(name);
  held = std::make_unique<FileLock>(
      root + "/.partita/lock",
      "another run is using '" + name +
          "'; stop it, or give this one its own --run-dir");
}

std::string absolutePath(const std::string &path) {
  std::filesystem::path full = std::filesystem::absolute(path);
  if (!full.has_filename())
    full = full.parent_path();
  if (isFolder(full))
    return std::filesystem::canonical(full);
  return std::filesystem::weakly_canonical(full.parent_path()) /
         full.filename();
}

bool isDevice(const std::string &path) {
  std::error_code missing;
  return std::filesystem::is_other(path, missing) ||
         std::filesystem::path(path).parent_path() == "/dev";
}

} // namespace partita::launch
