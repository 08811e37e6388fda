//===- Mirror.cpp - The outputs of a remote rank 0 ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/Mirror.h"
#include "runtime/base/Clock.h"
#include "runtime/checkpoint/Rescue.h"
#include "runtime/io/File.h"
#include "runtime/text/Quantity.h"
#include "runtime/train/Options.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>

namespace partita::launch {

namespace fs = std::filesystem;

Mirror::Mirror(Connection &host, const Flags &flags, const RunDirectory &run)
    : host(host), checkpoints(flags.find("--checkpoint").value_or("")),
      callbacks(flags.find("--callback-dir").value_or("")),
      mark(run.mirrorMark()) {
  std::string hint;
  keep = parseWholeNumber(flags.find("--keep").value_or(""), hint)
             .value_or(Options().keep);
  for (const Flag &flag : flags) {
    if (!flag.isOutput() || isDevice(flag.value))
      continue;
    fs::path path = flag.value, remote = "outputs/" + flag.name.substr(2);
    if (flag.path == CommandLine::Path::outputDirectory)
      outputs.push_back({flag, path, remote, remote});
    else
      outputs.push_back(
          {flag, path.parent_path(), remote, remote / path.filename()});
  }
}

void Mirror::begin(Flags &flags) {
  store.emplace(checkpoints, /*keep=*/0);
  std::string script = "true";
  for (const Output &output : outputs) {
    // Checkpoints that the host has already are not sent again.
    if (output.remote != kRemoteCheckpoints)
      script += " && rm -rf " + output.remote;
    script += " && mkdir -p " + output.remote;
    flags.set({output.flag.name, output.argument});
  }
  host.run(script);
  // Training waits for this copy, so it ends at the checkpoint that is resumed.
  Words filters = {"--delete", kKeepPartial};
  if (std::optional<Checkpoint> resumed = findCheckpoint(checkpoints).found)
    for (const fs::path older : listCheckpoints(checkpoints))
      if (older < resumed->path)
        filters.push_back("--filter=hide /" + older.filename().string());
  llvm::append_values(filters, "--include=/step-*[0-9]/***",
                      std::string("--include=/") + kRescueFile, "--exclude=*");
  host.push({checkpoints + "/"}, kRemoteCheckpoints, filters);
  for (const Output &output : outputs)
    if (output.flag.name == "--metrics" && fileExists(output.flag.value))
      host.push({output.flag.value}, output.remote);
    else if (output.flag.name == "--keep-best" && isFolder(output.flag.value))
      host.push({output.flag.value + "/"}, output.remote);
  writeFile(mark, identity());
  fetched = std::chrono::steady_clock::now();
}

void Mirror::sendReplies() {
  std::error_code ignored;
  for (const fs::path &file : fs::directory_iterator(callbacks, ignored))
    if (file.filename().string().rfind("reply-", 0) == 0) {
      host.push({file}, kRemoteCallbacks);
      fs::remove(file);
    }
}

void Mirror::update() {
  sendReplies();
  if (host.checkpoints() == fetchedListing && secondsSince(fetched) < 60)
    return;
  fetchedListing = host.checkpoints();
  fetched = std::chrono::steady_clock::now();
  fetch();
  // A request that was listed before this fetch has all its files here now.
  llvm::StringRef id = llvm::StringRef(fetchedListing)
                           .split("/request-")
                           .second.take_while(llvm::isDigit);
  if (!id.empty() && !callbacks.empty())
    host.pull(kRemoteCallbacks, callbacks,
              {"--include=request-" + id.str(), "--exclude=*"});
}

void Mirror::finish() {
  fetch();
  fs::remove(mark);
}

bool Mirror::isUnfinished() const {
  return fileExists(mark) && MappedFile(mark).text() == identity();
}

static Words filtersOf(const std::string &remote) {
  Words filters = {"--exclude=*.new-[0-9]*"};
  // Two epochs may end within a second, and their files have equal sizes.
  if (remote == kRemoteCallbacks)
    llvm::append_values(filters, "--exclude=request-*", "--exclude=reply-*",
                        "--checksum");
  return filters;
}

void Mirror::fetch() {
  // Hard links keep the files while rank 0 goes on to remove old checkpoints.
  std::string script =
      "set -e; rm -rf outgoing; mkdir outgoing; for each in " +
      std::string(kRemoteCheckpoints) +
      "/step-*[0-9]; do cp -al $each outgoing && test -d $each || { test ! -d "
      "$each "
      "|| exit; rm -rf outgoing/${each##*/}; }; done; mkdir -p";
  for (const Output &output : outputs)
    script += " " + output.remote;
  host.run(script);
  std::string incoming = checkpoints + "/.incoming";
  fs::remove_all(incoming);
  host.pull("outgoing", incoming, {"--compare-dest=" + checkpoints});
  // In this order, the metrics here always reach the newest checkpoint.
  for (const Output &output : outputs)
    if (output.remote != kRemoteCheckpoints)
      host.pull(output.remote, output.local, filtersOf(output.remote));
  publishCheckpoints(incoming);
  fs::remove_all(incoming);
}

/// `incoming` has a directory for each checkpoint of the host, with those files
/// that are new or differ.
void Mirror::publishCheckpoints(const std::string &incoming) const {
  Words kept;
  for (const fs::path from : listCheckpoints(incoming)) {
    fs::path to = kept.emplace_back(checkpoints / from.filename());
    if (!fileExists(to))
      fs::rename(from, to);
    else
      for (const auto &file : fs::directory_iterator(from))
        fs::rename(file, to / file.path().filename());
  }
  syncFolder(checkpoints);
  auto count = int64_t(kept.size());
  for (const std::string &old : listCheckpoints(checkpoints))
    if (!kept.empty() && !llvm::is_contained(kept, old) &&
        (old > kept.back() || (keep > 0 && ++count > keep)))
      fs::rename(old, incoming / fs::path(old).filename());
}

} // namespace partita::launch
