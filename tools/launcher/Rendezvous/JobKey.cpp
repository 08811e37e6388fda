//===- JobKey.cpp - The secret of a scheduler's copies --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Rendezvous/JobKey.h"
#include "partita/types.h"
#include "runtime/base/Descriptor.h"
#include "tools/launcher/Sockets/Peer.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"
#include <fcntl.h>
#include <sys/stat.h>

namespace partita::copies {

/// Copies of another version get another key.
static constexpr char kProtocol[] = "partita-copies 3";
static constexpr char kLabelOfNewKey[] = "partita, with a new key";
static constexpr char kHowToSet[] =
    "; give all copies one secret in PARTITA_JOB_KEY, such as the output of "
    "'head -c 24 /dev/urandom | base64'";

static std::string pathOfKey(const Launch &launch) {
  if (launch.isOnOneHost)
    return "/dev/shm/partita-job-key-" + std::to_string(geteuid());
  llvm::SmallString<128> path;
  if (!llvm::sys::path::user_config_directory(path))
    throw Error(std::string("the copies of this job have no secret, and no "
                            "home to keep one in") +
                kHowToSet);
  return (path + "/partita/job-key").str();
}

/// Returns false if the file is there already, or cannot be made.
static bool makeKeyFile(const std::string &path) {
  if (access(path.c_str(), F_OK) == 0 ||
      llvm::sys::fs::create_directories(llvm::sys::path::parent_path(path),
                                        /*IgnoreExisting=*/true,
                                        llvm::sys::fs::owner_all))
    return false;
  // Of several copies only one can make the link, also on NFS, and the others
  // then find the whole secret.
  std::string draft = path + "-XXXXXX", text = net::randomSecret() + "\n";
  Descriptor file(mkostemp(draft.data(), O_CLOEXEC));
  if (file.get() < 0)
    return false;
  bool isMade =
      write(file.get(), text.data(), text.size()) == ssize_t(text.size()) &&
      fsync(file.get()) == 0 && link(draft.c_str(), path.c_str()) == 0;
  unlink(draft.c_str());
  return isMade;
}

static std::string readKeyFile(const std::string &path) {
  Descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat status = {};
  std::string text(4096, '\0');
  ssize_t count = file.get() < 0 || fstat(file.get(), &status) != 0
                      ? -1
                      : read(file.get(), text.data(), text.size());
  if (count < 0)
    throw Error("the copies of this job have no secret, and '" + path +
                "' can be neither made nor read" + kHowToSet);
  if (status.st_uid != geteuid() || (status.st_mode & (S_IRWXG | S_IRWXO)) != 0)
    throw Error("the job key '" + path +
                "' is open to other users, or is theirs; remove it, so that "
                "the next job makes a new one, or set PARTITA_JOB_KEY");
  text.resize(size_t(count));
  return text;
}

JobKey::JobKey(const Launch &launch) {
  // A recorded handshake lets anybody try out short secrets.
  constexpr size_t kLeastLength = 16;
  std::string given = llvm::StringRef(std::getenv(kJobKeyVariable)).str();
  bool isMade = false;
  if (given.empty()) {
    file = pathOfKey(launch);
    isMade = makeKeyFile(file);
    given = readKeyFile(file);
  }
  llvm::StringRef secret = llvm::StringRef(given).trim();
  if (secret.size() < kLeastLength)
    throw Error(llvm::formatv(
        "{0}: found a secret of {1} characters, expected at least {2}{3}",
        file.empty() ? kJobKeyVariable : file, secret.size(), kLeastLength,
        kHowToSet));
  key = net::Key::derive(secret, net::encode({kProtocol, launch.job}));
  if (isMade)
    key.label = kLabelOfNewKey;
}

bool JobKey::isNewLabel(const std::string &label) {
  return label == kLabelOfNewKey;
}

void JobKey::giveUp(const std::string &other) const {
  unlink(file.c_str());
  throw Error("this copy and " + other +
              " share no secret, since they do not " + "both see '" + file +
              "'" + kHowToSet);
}

std::string JobKey::describeOther() const {
  return file.empty()
             ? std::string("has another ") + kJobKeyVariable
             : "has another key than '" + file +
                   "'. Nodes that share no home need one PARTITA_JOB_KEY";
}

} // namespace partita::copies
