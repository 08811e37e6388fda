//===- OutputStream.cpp - An OutputFile as a stream of LLVM ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/OutputStream.h"

namespace partita::nn {

OutputStream::OutputStream(llvm::StringRef path)
    : path(path), error(file.open(this->path, FileKind::output)) {
  SetBufferSize(size_t(1) << 16);
}

void OutputStream::write_impl(const char *data, size_t bytes) {
  position += bytes;
  if (!error)
    error = file.write(data, bytes);
}

llvm::Error OutputStream::check() const {
  if (!error)
    return llvm::Error::success();
  return llvm::createStringError("cannot write '" + path +
                                 "': " + error.message());
}

llvm::Error OutputStream::commit() {
  flush();
  if (!error)
    error = file.commit(/*syncs=*/true);
  return check();
}

llvm::Error writeComplete(llvm::StringRef path,
                          llvm::function_ref<void(llvm::raw_ostream &)> write) {
  OutputStream file(path);
  if (llvm::Error error = file.check())
    return error;
  write(file);
  return file.commit();
}

} // namespace partita::nn
