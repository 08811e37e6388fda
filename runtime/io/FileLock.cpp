//===- FileLock.cpp - One run at a time -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/FileLock.h"

#include "io/File.h"

#include <cstring>
#include <fcntl.h>
#include <sys/file.h>
#include <thread>
#include <unistd.h>

using namespace partita;

FileLock::FileLock(const std::string &path, const std::string &refusal)
    : descriptor(open(
          path.c_str(),
          O_CLOEXEC | (isFolder(path) ? O_RDONLY : O_RDWR | O_CREAT), 0666)) {
  if (descriptor < 0)
    throw Error("cannot write to '" + path + "': " + std::strerror(errno));
  // A job that was just killed needs a moment to end. Other errors mean a file
  // system without locks, which is no reason not to train.
  constexpr int kAttempts = 80;
  for (int attempt = 0;
       flock(descriptor, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
       ++attempt) {
    if (attempt == kAttempts) {
      close(descriptor);
      throw Error(refusal);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

FileLock::~FileLock() { close(descriptor); }
