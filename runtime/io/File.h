//===- File.h - Reading and replacing files ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Files are read through a mapping, so that only the bytes in use take
// memory, and written beside their final place and renamed, so that a reader
// never sees half a file. On a mounted bucket, a copy stands in for the rename.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_IO_FILE_H
#define PARTITA_IO_FILE_H

#include "partita/types.h"

namespace partita {

/// A file's bytes, read-only. Throws `Error` naming the file and the reason
/// when it cannot be read.
class MappedFile {
public:
  explicit MappedFile(const std::string &path);
  MappedFile(const MappedFile &) = delete;
  MappedFile &operator=(const MappedFile &) = delete;
  ~MappedFile();

  const std::byte *data() const { return start; }
  std::size_t size() const { return length; }
  std::string_view text() const {
    return {reinterpret_cast<const char *>(start), length};
  }
  const std::string &path() const { return name; }
  /// Takes what was read out of the process's resident memory. It stays
  /// readable.
  void evict() const;

private:
  std::string name;
  const std::byte *start = nullptr;
  std::size_t length = 0;
};

/// A file that takes its name when it is complete. Until `commit` it lies
/// beside its place under a name of its own; without `commit` it is removed.
/// All functions throw `Error` naming the file and the system's reason.
class NewFile {
public:
  /// In a folder that nobody reads yet, the file may have its name `atOnce`.
  explicit NewFile(std::string path, bool atOnce = false);
  NewFile(const NewFile &) = delete;
  NewFile &operator=(const NewFile &) = delete;
  ~NewFile();

  void write(const void *data, std::size_t bytes);
  /// Gives the file its name. Unless `syncs`, its bytes outlast the process but
  /// not yet a power failure.
  void commit(bool syncs = true);

private:
  [[noreturn]] void failed(const char *what) const;

  std::string path;
  std::string beside;
  int descriptor = -1;
};

/// Writes a NewFile at once.
void writeFile(const std::string &path, std::string_view text,
               bool syncs = true);

/// Renames a file or a folder. Where the file system cannot, this copies it and
/// removes the original, so that a kill may leave the copy incomplete.
void movePath(const std::string &from, const std::string &to);

/// Returns true if a folder may be a mounted bucket, where a rename is missing,
/// or is a slow copy that others see half done.
bool isBucketLike(const std::string &folder);

/// Copies a file from its start to its end, which is all that buckets allow.
void copyFile(const std::string &from, const std::string &to);

/// Brings the bytes of a file to the disk.
void syncFile(const std::string &path);

/// Brings the names in a folder to the disk, where the file system can.
void syncFolder(const std::string &path);

/// Makes a folder and those above it, when they do not exist.
void makeFolder(const std::string &path);

bool fileExists(const std::string &path);
bool isFolder(const std::string &path);

/// `folder` and `name` with one slash between them.
std::string joinPath(const std::string &folder, const std::string &name);

/// A tensor's name as a file name: characters outside [A-Za-z0-9_.-] become
/// '_', and so does a leading dot. Never leaves its folder.
std::string fileNameOf(const std::string &tensorName);

} // namespace partita

#endif // PARTITA_IO_FILE_H
