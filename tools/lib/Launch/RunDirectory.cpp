//===- RunDirectory.cpp - The files of a run ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/RunDirectory.h"
#include "runtime/base/Clock.h"
#include "runtime/io/File.h"
#include "tools/lib/Launch/Process.h"
#include <cstring>
#include <fcntl.h>
#include <filesystem>
#include <sys/file.h>
#include <unistd.h>

namespace partita::launch {

RunDirectory::RunDirectory(const std::string &name) {
  makeFolder(name + "/.partita");
  root = std::filesystem::canonical(name);
  descriptor = open((root + "/.partita/lock").c_str(),
                    O_RDWR | O_CREAT | O_CLOEXEC, 0666);
  if (descriptor < 0)
    throw Error("cannot write to '" + name + "': " + std::strerror(errno));
  // The job of a launcher that was just killed needs a moment to end. Other
  // errors mean a file system without locks, which is no reason not to train.
  constexpr double kPatience = 3;
  auto start = std::chrono::steady_clock::now();
  while (flock(descriptor, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
    if (secondsSince(start) > kPatience) {
      close(descriptor);
      throw Error("another run is using '" + name +
                  "'; stop it, or give this one its own --run-dir");
    }
    sleepBriefly();
  }
}

RunDirectory::~RunDirectory() { close(descriptor); }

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
