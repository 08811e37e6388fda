//===- NpyFile.h - Arrays in NumPy's file format ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Reads .npy files of real numbers, versions 1 to 3, and writes them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_IO_NPYFILE_H
#define PARTITA_IO_NPYFILE_H

#include "io/ArrayView.h"
#include "io/File.h"

namespace partita {

/// The array in the bytes of a .npy file, all of whose elements can be read.
/// Throws `Error` with `name` and what is wrong.
ArrayView parseNpy(std::string_view file, const std::string &name);

/// A mapped .npy file.
class NpyFile {
public:
  explicit NpyFile(const std::string &path)
      : file(path), array(parseNpy(file.text(), path)) {}

  const ArrayView &view() const { return array; }
  DType type() const { return array.type; }
  const Dims &dims() const { return array.dims; }
  const std::byte *data() const { return array.data; }

private:
  MappedFile file;
  ArrayView array;
};

/// Writes an array row block by row block; the file appears when it is
/// complete.
class NpyWriter {
public:
  NpyWriter(const std::string &path, DType type, const Dims &dims);
  void append(const void *data, std::size_t bytes) { file.write(data, bytes); }
  void commit() { file.commit(); }

private:
  NewFile file;
};

} // namespace partita

#endif // PARTITA_IO_NPYFILE_H
