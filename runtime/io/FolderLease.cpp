//===- FolderLease.cpp - One writer for a shared folder -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/FolderLease.h"

#include "base/Clock.h"
#include "base/HostShare.h"
#include "base/Signals.h"
#include "io/File.h"

#include <algorithm>
#include <fstream>
#include <random>
#include <sys/stat.h>

using namespace partita;
namespace fs = std::filesystem;

static const std::string kLeasePrefix = ".lease-";

static bool nameBegins(const fs::path &file, const std::string &prefix) {
  return file.filename().string().starts_with(prefix);
}

static const std::string &madeFolder(const std::string &path) {
  makeFolder(path);
  return path;
}

static std::string scopeOf(const FileLock &lock) {
  std::string boot = hostName();
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot;
  struct stat status = {};
  fstat(lock.descriptor, &status);
  return kLeasePrefix + boot + "." + std::to_string(status.st_dev) + "-";
}

static void sleepFor(double seconds) {
  std::this_thread::sleep_for(std::chrono::duration<double>(seconds));
}

FolderLease::FolderLease(const std::string &folder, std::string refusal,
                         Times times)
    : path(madeFolder(folder)), refusal(std::move(refusal)), times(times),
      lock(folder, this->refusal), scope(scopeOf(lock)),
      holder(std::to_string(std::random_device()()) + "-") {
  // If two processes write their lease files at once, at least one sees the
  // other's, withdraws its own and tries again after a random delay.
  while (true) {
    awaitOthers();
    renew();
    if (listOthers().empty())
      break;
    withdraw();
    sleepFor(times.renewalSeconds * (std::random_device()() % 100) / 100);
  }
  SignalBlock block;
  renewer = std::thread([this] {
    std::unique_lock<std::mutex> held(mutex);
    std::chrono::duration<double> period(this->times.renewalSeconds);
    while (!ending.wait_for(held, period, [this] { return isEnding; }))
      if (!isTakenOver())
        renew();
  });
}

FolderLease::~FolderLease() {
  {
    std::lock_guard<std::mutex> held(mutex);
    isEnding = true;
  }
  ending.notify_all();
  renewer.join();
  withdraw();
}

FolderLease::Files FolderLease::listOthers() const {
  Files others;
  std::error_code error;
  for (fs::directory_iterator each(folder(), error), end; each != end;
       each.increment(error))
    if (nameBegins(*each, kLeasePrefix) && !nameBegins(*each, scope + holder))
      others.push_back(*each);
  return others;
}

void FolderLease::awaitOthers() const {
  const Files found = listOthers();
  auto isNew = [&](const fs::path &file) {
    return std::find(found.begin(), found.end(), file) == found.end();
  };
  auto isDead = [this](const fs::path &file) {
    return nameBegins(file, scope);
  };
  if (!std::all_of(found.begin(), found.end(), isDead))
    std::fprintf(stderr,
                 "note: waiting up to %.0f s to see whether another run still "
                 "writes to '%s'\n",
                 times.expirySeconds, folder().c_str());
  Files others = found;
  for (auto start = std::chrono::steady_clock::now();
       !std::all_of(others.begin(), others.end(), isDead) &&
       secondsSince(start) < times.expirySeconds;) {
    sleepFor(times.renewalSeconds / 8);
    others = listOthers();
    if (std::any_of(others.begin(), others.end(), isNew))
      throw Error(refusal);
  }
  for (const fs::path &file : others)
    removePath(file);
}

void FolderLease::renew() {
  std::string next = scope + holder + std::to_string(++renewals),
              owner = hostName() + ' ' + std::to_string(getpid()) + '\n';
  // Errors are ignored here. If the folder cannot be written, the code that
  // saves files there reports that.
  OutputFile file;
  if (file.open(joinPath(folder(), next), FileKind::unpublished))
    return;
  // On a full disk the file stays empty, which is enough, since only its name
  // is compared.
  (void)file.write(owner.data(), owner.size());
  if (file.commit(/*syncs=*/false))
    return;
  withdraw();
  current = next;
}

void FolderLease::withdraw() {
  if (!current.empty())
    unlink(joinPath(folder(), std::exchange(current, "")).c_str());
}

bool FolderLease::isTakenOver() const {
  return !listOthers().empty() &&
         (current.empty() || !fileExists(joinPath(folder(), current)));
}

void FolderLease::check() {
  std::lock_guard<std::mutex> held(mutex);
  if (isTakenOver())
    throw Error(refusal);
}
