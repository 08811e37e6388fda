//===- RangeFile.h - A file that several processes write --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An NFS client may write back a whole page if it believes that it knows all of
// it, as it does after reading the page or when the page lies beyond the end of
// the file. So the file gets its size first, and is opened only for writing.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_RANGEFILE_H
#define PARTITA_RUNTIME_IO_RANGEFILE_H

#include "partita/types.h"

namespace partita {

/// One process's handle of a file of known size, in which each process writes
/// other ranges. All functions throw `Error` with the system's reason.
class RangeFile {
public:
  /// Creates the file beside `path`, under a name that nobody can have used. It
  /// is removed again unless `commit` gives it the name `path`.
  static RangeFile create(const std::string &path, std::int64_t bytes);
  /// Opens the file whose `draftPath` another process has told.
  static RangeFile join(const std::string &draft, std::int64_t bytes);
  RangeFile(const RangeFile &) = delete;
  RangeFile &operator=(const RangeFile &) = delete;
  ~RangeFile();

  /// The absolute path under which the file is being written.
  const std::string &draftPath() const { return draft; }

  void writeAt(std::int64_t offset, const std::byte *data, std::size_t bytes);
  /// Brings what this process has written to the disk.
  void sync();
  /// Makes it visible to processes on other hosts that open the file later.
  void close();
  /// Gives a closed file its name; see NewFile::commit.
  void commit(bool syncs);

private:
  RangeFile(std::string path, std::string draft, int descriptor);

  /// Only the creator has another `path` than `draft`.
  std::string path, draft;
  int descriptor;
};

/// Returns a text that is equal for two processes only if they see the same
/// file at `path`, and not a copy. Returns "" if there is none.
std::string identityOfFile(const std::string &path);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_RANGEFILE_H
