//===- LogFile.h - A file that grows while a run trains ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_LOGFILE_H
#define PARTITA_RUNTIME_IO_LOGFILE_H

#include "base/Descriptor.h"

#include <deque>
#include <string>

namespace partita {

/// Appends whole records to a file. A full disk must not end the run that they
/// describe, so they then wait in memory, and follow in order once there is
/// room.
class LogFile {
public:
  /// `flags` are further ones of open(2), such as O_TRUNC. Throws `Error`.
  LogFile(std::string path, int flags);
  /// Warns of records that have never been written.
  ~LogFile();

  /// Throws `Error` for any other fault than a full disk.
  void append(std::string record);

  /// These records follow those in the file. The owner may take some back.
  std::deque<std::string> waiting;

private:
  /// Writes what waits, and returns the errno that prevents it, or 0.
  int drain();

  std::string path;
  Descriptor file;
  bool isRegular = false, hasWarned = false;
  std::size_t dropped = 0;
};

} // namespace partita

#endif // PARTITA_RUNTIME_IO_LOGFILE_H
