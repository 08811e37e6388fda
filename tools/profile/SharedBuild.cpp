//===- SharedBuild.cpp - One build for all ranks that can share it --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/profile/SharedBuild.h"
#include "tools/launcher/Run/Privacy.h"
#include "tools/launcher/Run/ProgramCache.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include <unistd.h>

namespace partita::profile {

namespace fs = std::filesystem;

static void evictOldFiles(const std::string &cache) {
  auto old = fs::file_time_type::clock::now() - std::chrono::hours(30 * 24);
  std::error_code error;
  for (const fs::directory_entry &entry : fs::directory_iterator(cache, error))
    if (entry.last_write_time(error) < old && !error)
      fs::remove(entry.path(), error);
}

llvm::Expected<std::string> buildShared(const std::string &directory,
                                        const std::string &source,
                                        const codegen::BuildOptions &build) {
  std::string cache;
  launch::CacheKey key;
  try {
    cache = launch::openUserCache("profilers",
                                  "set XDG_CACHE_HOME to a folder of your own");
    key.add(launch::Flags{
        {{"source", source}, {"--arch", llvm::join(build.archs, ",")}}});
    key.add(build);
  } catch (const std::exception &error) {
    return llvm::createStringError(error.what());
  }
  std::string program = (cache.empty() ? directory : cache) + "/" + key.str();
  if (!cache.empty())
    evictOldFiles(cache);
  // Without a lock ranks only repeat work: programs appear when complete.
  int lock = -1;
  if (!llvm::sys::fs::openFileForWrite(program + ".lock", lock))
    (void)llvm::sys::fs::lockFile(lock);
  auto unlock = llvm::make_scope_exit([&] { close(lock); });
  if (!llvm::sys::fs::can_execute(program))
    if (llvm::Error error = codegen::buildProgram(directory, program, build))
      return error;
  return program;
}

} // namespace partita::profile
