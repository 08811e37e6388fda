//===- NpzFile.h - Arrays in NumPy's zip archives ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Stored members are used where they lie in the mapped archive. Deflated ones
// allow no random access, so they are inflated into a nameless temporary file,
// which is mapped in turn.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DECODE_NPZFILE_H
#define PARTITA_RUNTIME_DECODE_NPZFILE_H

#include "io/NpyFile.h"

#include <map>

struct zip;
struct zip_source;

namespace partita {

/// All functions throw `Error` naming the file and what is wrong with it.
class NpzFile {
public:
  explicit NpzFile(const std::string &path);

  /// The arrays, as numpy.load names them.
  std::vector<std::string> names() const;

  /// Valid as long as this file. The checksum is compared unless the member is
  /// stored and has more than `checkedBytes`.
  ArrayView array(const std::string &name,
                  std::int64_t checkedBytes = INT64_MAX);

private:
  MappedFile file;
  /// Owned by the archive.
  zip_source *source;
  std::unique_ptr<zip, void (*)(zip *)> archive;
  /// The index of each array in the archive.
  std::map<std::string, std::uint64_t> members;
  std::map<std::string, MappedFile> inflated;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DECODE_NPZFILE_H
