//===- LogFile.cpp - A file that grows while a run trains -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/LogFile.h"

#include "partita/types.h"

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <fcntl.h>
#include <sys/stat.h>
#include <tuple>
#include <unistd.h>

using namespace partita;

LogFile::LogFile(std::string name, int flags)
    : path(std::move(name)),
      file(open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC | flags, 0666)) {
  struct stat facts = {};
  if (file.get() < 0 || fstat(file.get(), &facts) != 0)
    throw Error("cannot create '" + path + "': " + std::strerror(errno));
  isRegular = S_ISREG(facts.st_mode);
}

LogFile::~LogFile() {
  if (!waiting.empty())
    drain();
  if (const std::size_t lost = dropped + waiting.size(); lost > 0)
    std::fprintf(stderr,
                 "warning: '%s' lacks %zu record(s), since the disk was full\n",
                 path.c_str(), lost);
}

int LogFile::drain() {
  for (; !waiting.empty(); waiting.pop_front()) {
    const std::string &record = waiting.front();
    // The owner may have cut the file.
    const off_t end = isRegular ? lseek(file.get(), 0, SEEK_END) : -1;
    for (std::size_t done = 0; done < record.size();) {
      const ssize_t written =
          write(file.get(), record.data() + done, record.size() - done);
      if (written >= 0) {
        done += std::size_t(written);
      } else if (const int code = errno; code != EINTR) {
        // Readers must never find a part of a record.
        if (done > 0 && end >= 0)
          std::ignore = ftruncate(file.get(), end);
        return code;
      }
    }
  }
  return 0;
}

void LogFile::append(std::string record) {
  // So many lines of metrics take some ten megabytes.
  constexpr std::size_t kMostWaiting = 1 << 18;
  waiting.push_back(std::move(record));
  const int code = drain();
  if (code == 0)
    return;
  if (!isRegular || (code != ENOSPC && code != EDQUOT)) {
    waiting.clear();
    throw Error("cannot write '" + path + "': " + std::strerror(code));
  }
  if (waiting.size() > kMostWaiting) {
    waiting.pop_back();
    ++dropped;
  }
  if (!std::exchange(hasWarned, true))
    std::fprintf(stderr,
                 "warning: cannot write '%s': %s; training goes on, and the "
                 "file is completed when there is room\n",
                 path.c_str(), std::strerror(code));
}
