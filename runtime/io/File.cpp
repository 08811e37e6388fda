//===- File.cpp - Reading and replacing files -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements File.h with POSIX calls.
//
//===----------------------------------------------------------------------===//

#include "io/File.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fcntl.h>
#include <filesystem>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include <utility>
#include <vector>

using namespace partita;

static std::string reason() { return std::strerror(errno); }

MappedFile::MappedFile(const std::string &path) : name(path) {
  int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0)
    throw Error("cannot open '" + path + "': " + reason());
  struct stat status;
  std::string failure;
  if (fstat(descriptor, &status) != 0) {
    failure = reason();
  } else if (!S_ISREG(status.st_mode)) {
    failure = "not a regular file";
  } else if (status.st_size > 0) {
    length = static_cast<std::size_t>(status.st_size);
    void *memory = mmap(nullptr, length, PROT_READ, MAP_PRIVATE, descriptor, 0);
    if (memory == MAP_FAILED)
      failure = reason();
    else
      start = static_cast<const std::byte *>(memory);
  }
  close(descriptor);
  if (!failure.empty())
    throw Error("cannot read '" + path + "': " + failure);
}

MappedFile::~MappedFile() {
  if (start)
    munmap(const_cast<std::byte *>(start), length);
}

void MappedFile::evict() const {
  if (start)
    madvise(const_cast<std::byte *>(start), length, MADV_DONTNEED);
}

NewFile::NewFile(std::string path, FileKind kind) : path(std::move(path)) {
  check("create", file.open(this->path, kind));
}

void NewFile::check(const char *what, std::error_code error) const {
  if (error)
    throw Error(std::string("cannot ") + what + " '" + path +
                "': " + error.message());
}

void NewFile::write(const void *data, std::size_t bytes) {
  check("write", file.write(data, bytes));
}

void NewFile::commit(bool syncs) { check("write", file.commit(syncs)); }

void partita::writeFile(const std::string &path, std::string_view text,
                        bool syncs, FileKind kind) {
  NewFile file(path, kind);
  file.write(text.data(), text.size());
  file.commit(syncs);
}

void partita::removePath(const std::string &path) {
  namespace fs = std::filesystem;
  std::error_code error;
  bool isTree = fs::is_directory(fs::symlink_status(path, error));
  if (isTree)
    for (const fs::path &each :
         std::vector<fs::path>(fs::directory_iterator(path, error), {}))
      removePath(each);
  fs::remove(path, error);
  // Mountpoint for S3 removes no folder, but forgets one that is empty.
  if (error && !((isTree || !fileExists(path)) && isOnFuse(path)))
    throw Error("cannot remove '" + path + "': " + error.message());
}

void partita::copyFile(const std::string &from, const std::string &to) {
  MappedFile original(from);
  // Some buckets refuse to overwrite an object, but not to replace it.
  unlink(to.c_str());
  NewFile copy(to, FileKind::unpublished);
  copy.write(original.data(), original.size());
  copy.commit();
}

bool partita::isBucketLike(const std::string &folder) {
  if (isOnFuse(folder))
    return true;
  std::string from = joinPath(folder, ".trial-" + std::to_string(getpid())),
              to = from + "-renamed";
  if (mkdir(from.c_str(), S_IRWXU) != 0)
    return false;
  bool renames = rename(from.c_str(), to.c_str()) == 0;
  rmdir((renames ? to : from).c_str());
  return !renames;
}

static void copyTree(const std::filesystem::path &from,
                     const std::filesystem::path &to) {
  namespace fs = std::filesystem;
  if (fs::is_symlink(from))
    return fs::copy_symlink(from, to);
  if (fs::is_directory(from)) {
    makeFolder(to);
    for (const fs::path &each : fs::directory_iterator(from))
      copyTree(each, to / each.filename());
    return;
  }
  copyFile(from, to);
  std::error_code hasNoModes;
  fs::permissions(to, fs::status(from).permissions(), hasNoModes);
}

void partita::movePath(const std::string &from, const std::string &to) {
  if (rename(from.c_str(), to.c_str()) == 0)
    return;
  // gcsfuse answers EMFILE for a folder.
  constexpr int kUnsupported[] = {ENOSYS, EOPNOTSUPP, EPERM, EXDEV, EMFILE};
  if (std::count(std::begin(kUnsupported), std::end(kUnsupported), errno) == 0)
    throw Error("cannot write '" + to + "': " + reason());
  try {
    copyTree(from, to);
    removePath(from);
  } catch (const std::filesystem::filesystem_error &error) {
    throw Error("cannot move '" + from + "' to '" + to +
                "': " + error.code().message());
  }
}

void partita::syncFile(const std::string &path) {
  int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  std::string failure =
      descriptor < 0 || fsync(descriptor) != 0 ? reason() : "";
  if (descriptor >= 0)
    close(descriptor);
  if (!failure.empty())
    throw Error("cannot write '" + path + "': " + failure);
}

void partita::syncFolder(const std::string &path) {
  int parent = open(path.empty() ? "." : path.c_str(),
                    O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (parent >= 0) {
    (void)fsync(parent);
    close(parent);
  }
}

void partita::makeFolder(const std::string &path) {
  std::error_code error;
  std::filesystem::create_directories(path, error);
  if (error || !isFolder(path))
    throw Error("cannot create the folder '" + path + "': " +
                (error ? error.message() : "a file of that name exists"));
}

bool partita::fileExists(const std::string &path) {
  std::error_code error;
  return std::filesystem::exists(path, error);
}

bool partita::isFolder(const std::string &path) {
  std::error_code error;
  return std::filesystem::is_directory(path, error);
}

std::string partita::joinPath(const std::string &folder,
                              const std::string &name) {
  return (std::filesystem::path(folder) / name).string();
}

std::string partita::fileNameOf(const std::string &tensorName) {
  std::string name = tensorName.empty() ? "_" : tensorName;
  for (char &c : name) {
    bool plain = (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') ||
                 (c >= '0' && c <= '9') || c == '_' || c == '.' || c == '-';
    if (!plain)
      c = '_';
  }
  if (name[0] == '.')
    name[0] = '_';
  // File systems take 255 bytes; ".npy" and the mark of a new file fit, too.
  return name.substr(0, std::min<std::size_t>(name.size(), 200));
}
