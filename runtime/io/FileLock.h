//===- FileLock.h - One run at a time ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_FILELOCK_H
#define PARTITA_RUNTIME_IO_FILELOCK_H

#include <string>

namespace partita {

/// An exclusive lock on a directory, or on a file that is created for it. It
/// holds while this object lives, or a child that inherited the descriptor.
class FileLock {
public:
  /// Throws `Error` with the text `refusal` if another process keeps the lock.
  FileLock(const std::string &path, const std::string &refusal);
  FileLock(const FileLock &) = delete;
  FileLock &operator=(const FileLock &) = delete;
  ~FileLock();

  const int descriptor;
};

} // namespace partita

#endif // PARTITA_RUNTIME_IO_FILELOCK_H
