//===- RangeFile.cpp - A file that several processes write ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/RangeFile.h"

#include "io/File.h"

#include <cerrno>
#include <cstring>
#include <fcntl.h>
#include <filesystem>
#include <random>
#include <sys/stat.h>
#include <unistd.h>
#include <utility>

using namespace partita;

static Error rangeFileError(const char *what, const std::string &path,
                            int error = errno) {
  return Error(std::string("cannot ") + what + " '" + path +
               "': " + std::strerror(error));
}

RangeFile::RangeFile(std::string path, std::string draft, int descriptor)
    : path(std::move(path)), draft(std::move(draft)), descriptor(descriptor) {}

RangeFile RangeFile::create(const std::string &path, std::int64_t bytes) {
  std::random_device random;
  std::string draft = std::filesystem::absolute(path).string() + ".new-" +
                      std::to_string(std::uint64_t(random()) << 32 | random());
  int descriptor =
      open(draft.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
  if (descriptor < 0)
    throw rangeFileError("create", path);
  if (ftruncate(descriptor, bytes) != 0) {
    int error = errno;
    ::close(descriptor);
    unlink(draft.c_str());
    throw rangeFileError("write", path, error);
  }
  return {path, draft, descriptor};
}

RangeFile RangeFile::join(const std::string &draft, std::int64_t bytes) {
  int descriptor = open(draft.c_str(), O_WRONLY | O_CLOEXEC);
  if (descriptor < 0)
    throw rangeFileError("open", draft);
  if (struct stat status;
      fstat(descriptor, &status) != 0 || status.st_size != bytes) {
    ::close(descriptor);
    throw Error("'" + draft + "' has another size on this host");
  }
  return {draft, draft, descriptor};
}

RangeFile::~RangeFile() {
  if (descriptor >= 0)
    ::close(descriptor);
  if (draft != path)
    unlink(draft.c_str());
}

void RangeFile::writeAt(std::int64_t offset, const std::byte *data,
                        std::size_t bytes) {
  while (bytes > 0) {
    ssize_t written = pwrite(descriptor, data, bytes, offset);
    if (written < 0 && errno == EINTR)
      continue;
    if (written < 0)
      throw rangeFileError("write", path);
    data += written;
    offset += written;
    bytes -= static_cast<std::size_t>(written);
  }
}

void RangeFile::sync() {
  if (fdatasync(descriptor) != 0)
    throw rangeFileError("write", path);
}

void RangeFile::close() {
  if (::close(std::exchange(descriptor, -1)) != 0)
    throw rangeFileError("write", path);
}

void RangeFile::commit(bool syncs) {
  if (syncs)
    syncFile(draft);
  movePath(draft, path);
  draft = path;
  if (syncs)
    syncFolder(std::filesystem::path(path).parent_path().string());
}

std::string partita::identityOfFile(const std::string &path) {
  struct stat status;
  if (stat(path.c_str(), &status) != 0)
    return "";
  // Device numbers differ between hosts. No copy keeps the time of change.
  return std::to_string(status.st_ino) + " " + std::to_string(status.st_size) +
         " " + std::to_string(status.st_ctim.tv_sec) + "." +
         std::to_string(status.st_ctim.tv_nsec) + ";";
}
