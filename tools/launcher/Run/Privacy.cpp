//===- Privacy.cpp - Folders for one account alone ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/Privacy.h"
#include "runtime/base/Descriptor.h"
#include "runtime/io/File.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/Support/Path.h"
#include <filesystem>
#include <sys/stat.h>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;

/// True if a file that this process makes in `folder` gets this owner.
static bool makesFilesOf(uid_t owner, const fs::path &folder) {
  std::string name = folder / ".partita-XXXXXX";
  const Descriptor file(mkstemp(name.data()));
  if (file.get() < 0)
    return false;
  unlink(name.c_str());
  struct stat status = {};
  return fstat(file.get(), &status) == 0 && status.st_uid == owner;
}

bool isForeign(const std::string &path) {
  const fs::path parent = fs::path(path).parent_path();
  for (auto *examine : {lstat, stat})
    if (struct stat status = {};
        examine(path.c_str(), &status) == 0 && status.st_uid != geteuid() &&
        !makesFilesOf(status.st_uid,
                      S_ISDIR(status.st_mode) ? fs::path(path) : parent))
      return true;
  return false;
}

void refuseForeign(const std::string &path, const std::string &advice) {
  if (isForeign(path))
    throw Error("'" + path +
                "' belongs to another account, which could choose what this "
                "command executes; " +
                advice);
}

void closeToOthers(const std::string &path) {
  std::error_code ignored;
  if (!isForeign(path))
    fs::permissions(path, fs::perms::group_all | fs::perms::others_all,
                    fs::perm_options::remove, ignored);
}

void makePrivateFolder(const std::string &path) {
  makeFolder(fs::absolute(path).parent_path());
  // With the mode given here, it is never open. `makeFolder` words a failure.
  if (mkdir(path.c_str(), S_IRWXU) != 0)
    makeFolder(path);
  closeToOthers(path);
}

std::string openUserCache(const std::string &name, const std::string &advice) {
  llvm::SmallString<128> home;
  if (!llvm::sys::path::cache_directory(home))
    return "";
  // This one stays open, since programs of other users may load the libraries
  // of a toolchain in it.
  const std::string above = joinPath(home.c_str(), "partita");
  std::string cache = joinPath(above, name);
  if (access((fileExists(cache) ? cache : above).c_str(), W_OK) != 0 &&
      fileExists(above))
    return "";
  if (struct stat status = {};
      lstat(above.c_str(), &status) == 0 && status.st_uid != 0)
    refuseForeign(above, advice);
  try {
    makePrivateFolder(cache);
  } catch (const Error &) {
    return "";
  }
  refuseForeign(cache, advice);
  return cache;
}

} // namespace partita::launch
