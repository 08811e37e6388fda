//===- ErrorReport.h - Errors for the program that has called ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_ERRORREPORT_H
#define PARTITA_RUNTIME_TEXT_ERRORREPORT_H

#include <cstdlib>
#include <fcntl.h>
#include <string>
#include <tuple>
#include <unistd.h>

namespace partita {

/// Appends the message of an error and a zero byte to the file that
/// $PARTITA_ERROR_REPORT names, if that exists. The Python package makes its
/// exceptions from this file, and need not search the printed output.
inline void reportToCaller(const std::string &message) {
  const char *path = std::getenv("PARTITA_ERROR_REPORT");
  int file = path ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
  if (file < 0)
    return;
  // One write keeps the message whole among those of other processes.
  std::ignore = write(file, message.c_str(), message.size() + 1);
  close(file);
}

} // namespace partita

#endif // PARTITA_RUNTIME_TEXT_ERRORREPORT_H
