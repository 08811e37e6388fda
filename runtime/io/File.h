//===- File.h - Reading and replacing files ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Files are read through a mapping, so that only the bytes in use take
// memory. OutputFile.h says how they are written.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_IO_FILE_H
#define PARTITA_IO_FILE_H

#include "OutputFile.h"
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

/// An OutputFile whose functions throw an `Error` that names the file and the
/// system's reason. Without `commit`, the file is removed.
class NewFile {
public:
  explicit NewFile(std::string path, FileKind kind = FileKind::own);

  void write(const void *data, std::size_t bytes);
  /// See OutputFile::commit.
  void commit(bool syncs = true);

private:
  void check(const char *what, std::error_code error) const;

  std::string path;
  OutputFile file;
};

/// Writes a NewFile at once.
void writeFile(const std::string &path, std::string_view text,
               bool syncs = true, FileKind kind = FileKind::own);

/// Removes a file, or a folder with all that is in it, if it exists.
void removePath(const std::string &path);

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
