//===- SshMaster.cpp - One ssh connection to a host -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/SshMaster.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>
#include <unistd.h>

namespace partita::launch {

/// Asks for a master without connecting, and returns the answer.
static std::string askForMaster(Words ssh, const std::string &host) {
  constexpr double kMostSeconds = 10;
  if (llvm::none_of(ssh, [](const std::string &word) {
        return std::filesystem::path(word).filename() == "ssh";
      }))
    return "";
  llvm::append_values(ssh, "-O", "check", host);
  Process check(ssh, {/*captures=*/true});
  check.waitAtMost(kMostSeconds, [] {});
  return check.output;
}

SshMaster::SshMaster(const std::string &ssh, std::string host)
    : host(std::move(host)) {
  llvm::SmallVector<llvm::StringRef> parts;
  llvm::SplitString(ssh, parts);
  words = Words(parts.begin(), parts.end());
  // Only OpenSSH gives these answers.
  std::string answer = askForMaster(words, this->host);
  llvm::StringRef said = answer;
  bool lacksMaster =
      said.contains("No ControlPath") || said.contains("Control socket");
  // Like scp, this ignores what the config has for interactive logins.
  if (lacksMaster || said.contains("Master running"))
    llvm::append_values(words, "-oRequestTTY=no", "-oClearAllForwardings=yes",
                        "-oPermitLocalCommand=no", "-oRemoteCommand=none");
  // The path of a socket must be short, which one in TMPDIR may not be.
  char pattern[] = "/tmp/partita-XXXXXX";
  if (lacksMaster && mkdtemp(pattern))
    folder = pattern;
}

SshMaster::~SshMaster() {
  master.reset();
  std::error_code ignored;
  if (!folder.empty())
    std::filesystem::remove_all(folder, ignored);
}

void SshMaster::connect() {
  if (folder.empty())
    return;
  master.reset();
  unlink(socket().c_str());
  Words start = words;
  llvm::append_values(start, "-S", socket(), "-oControlMaster=yes",
                      "-oControlPersist=no", "-N", host);
  master.emplace(start, ProcessOptions{/*captures=*/true});
}

bool SshMaster::isConnecting() {
  return master && !master->poll() && !std::filesystem::exists(socket());
}

std::optional<std::string> SshMaster::failure() {
  if (!master || master->poll().value_or(0) == 0)
    return std::nullopt;
  return llvm::StringRef(master->output).trim().str();
}

Words SshMaster::command(bool isShared) const {
  Words all = words;
  if (isShared && !folder.empty())
    llvm::append_values(all, "-S", socket(), "-oControlMaster=no");
  return all;
}

} // namespace partita::launch
