//===- Mirror.cpp - The outputs of a remote rank 0 ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Jobs/Mirror.h"
#include "runtime/base/Clock.h"
#include "runtime/checkpoint/Rescue.h"
#include "runtime/io/File.h"
#include "runtime/text/Quantity.h"
#include "runtime/train/job/Options.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>

namespace partita::launch {

namespace fs = std::filesystem;

/// This file exists on a host while its outputs may be newer than the copies.
static const std::string kUnfetched = "unfetched";

Mirror::Mirror(Connection &host, const Flags &flags, const RunDirectory &run)
    : host(host), run(run),
      checkpoints(flags.find("--checkpoint").value_or("")),
      callbacks(flags.find("--callback-dir").value_or("")),
      mark(run.mirrorMark()) {
  std::string hint;
  keep = parseWholeNumber(flags.find("--keep").value_or(""), hint)
             .value_or(Options().keep);
  for (const Flag &flag : flags) {
    fs::path path = flag.value, remote = "outputs/" + flag.name.substr(2);
    // Every host has a /dev/stdout and a /dev/null.
    if (!flag.isOutput() || (isDevice(path) && path.parent_path() == "/dev"))
      continue;
    if (flag.path == CommandLine::Path::outputDirectory)
      outputs.push_back({flag, path, remote, remote});
    else
      outputs.push_back(
          {flag, path.parent_path(), remote, remote / path.filename()});
  }
}

void Mirror::begin(Flags &flags) {
  store.emplace(checkpoints, /*keep=*/0);
  std::string script = "touch " + kUnfetched;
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
    if (output.flag.name == "--metrics" && fileExists(output.flag.value) &&
        !isDevice(output.flag.value))
      host.push({output.flag.value}, output.remote);
    else if (output.flag.name == "--keep-best" && isFolder(output.flag.value))
      // The folder may also have files of the user.
      host.push({output.flag.value + "/"}, output.remote,
                {std::string("--include=/") + kParametersFile, "--exclude=*"});
  writeFile(mark, identity());
  fetched = std::chrono::steady_clock::now();
}

void Mirror::sendReplies() {
  std::error_code ignored;
  for (const fs::path &file : fs::directory_iterator(callbacks, ignored))
    if (file.filename().string().starts_with("reply-")) {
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
  fetch(/*leftBehind=*/std::nullopt);
  // A request that was listed before this fetch has all its files here now.
  llvm::StringRef id = llvm::StringRef(fetchedListing)
                           .split("/request-")
                           .second.take_while(llvm::isDigit);
  if (!id.empty() && !callbacks.empty())
    host.pull(kRemoteCallbacks, callbacks,
              {"--include=request-" + id.str(), "--exclude=*"});
}

void Mirror::finish() {
  fetch(listWholeCheckpoints());
  fs::remove(mark);
  host.run("rm -f " + kUnfetched);
}

std::optional<std::string> Mirror::setAsideUnfetched(int64_t afterStep) {
  Words unfetched = host.has(kUnfetched) ? listWholeCheckpoints() : Words();
  int64_t newest = 0;
  for (const std::string &name : unfetched)
    if (int64_t step = 0; namesStep(name, step))
      newest = std::max(newest, step);
  if (newest <= afterStep)
    return std::nullopt;
  std::string folder = joinPath(run.nextEarlier(), run_files::kCheckpoints);
  Flags aside = {
      {{"--checkpoint", folder, CommandLine::Path::outputDirectory}}};
  Mirror(host, aside, run).fetch(unfetched);
  if (isUnfinished())
    fs::remove(mark);
  host.run("rm -f " + kUnfetched);
  return folder;
}

std::string Mirror::identity() const {
  // The run directory may have moved when the mark is read.
  return host.name + '\n' +
         checkpoints.substr(run.contains(checkpoints) ? run.path().size() + 1
                                                      : 0);
}

bool Mirror::isUnfinished() const {
  // Up to version 0.3.0, the path was always absolute.
  return fileExists(mark) &&
         llvm::is_contained({identity(), host.name + '\n' + checkpoints},
                            MappedFile(mark).text());
}

static Words filtersOf(const std::string &remote) {
  Words filters = {"--exclude=*.new-[0-9]*", "--exclude=.trial-[0-9]*"};
  // Two epochs may end within a second, and their files have equal sizes.
  if (remote == kRemoteCallbacks)
    llvm::append_values(filters, "--exclude=request-*", "--exclude=reply-*",
                        "--checksum");
  return filters;
}

static const std::string kDefineIsWhole =
    "is_whole() { [ -s $each/index.json ] && [ ! -e $each/.incomplete ]; }\n";

/// Keeps the whole checkpoints in "outgoing", since rank 0 goes on to remove
/// old ones. Where there are no hard links, it copies those that are not
/// `known`.
static constexpr char kHoldCheckpoints[] = R"sh(
set -e; rm -rf outgoing; mkdir outgoing
for each in $checkpoints/step-*[0-9]; do
  is_whole || continue
  name=${each##*/}
  cp -al $each outgoing 2>/dev/null || {
    rm -rf outgoing/$name; mkdir outgoing/$name
    case $known in *$name*) ;; *) cp --preserve=timestamps $each/* outgoing/$name ;; esac
  } || ! is_whole || exit
  is_whole || rm -rf outgoing/$name
done
)sh";

void Mirror::pull(const Output &output) {
  bool isFile = output.flag.path == CommandLine::Path::outputFile;
  // rsync renames each file that it has received, which a bucket cannot do and
  // which would replace a link or a pipe.
  std::string local = run.anchored(output.local),
              given = run.anchored(output.flag.value);
  if (!isBucketLike(local) &&
      !(isFile && (fs::is_symlink(given) || isDevice(given))))
    return host.pull(output.remote, local, filtersOf(output.remote));
  std::string staging = run.anchored(run.scripts()) + "/staging";
  Words filters = filtersOf(output.remote);
  filters.push_back("--compare-dest=" + local);
  fs::remove_all(staging);
  host.pull(output.remote, staging, filters);
  for (const fs::path &file : fs::recursive_directory_iterator(staging))
    if (fs::path to = local / file.lexically_relative(staging); isFolder(file))
      makeFolder(to);
    else if (isFile)
      writeFile(to, MappedFile(file).text(), /*syncs=*/true, FileKind::output);
    else
      copyFile(file, to);
  fs::remove_all(staging);
}

Words Mirror::listWholeCheckpoints() {
  return host.askLines(kDefineIsWhole + "cd " + kRemoteCheckpoints +
                       " && for each in step-*[0-9]; do is_whole && "
                       "echo $each; done");
}

void Mirror::fetch(const std::optional<Words> &leftBehind) {
  const bool hasEnded = leftBehind.has_value();
  if (!store)
    store.emplace(checkpoints, /*keep=*/0);
  // The old name of a renamed run may be another run's before this has ended.
  const std::string folder = run.anchored(checkpoints);
  std::string script = "mkdir -p";
  for (const Output &output : outputs)
    script += " " + output.remote;
  if (!hasEnded) {
    script += "; checkpoints=" + std::string(kRemoteCheckpoints) + " known=";
    for (const fs::path each : listCheckpoints(folder))
      script += each.filename();
    script += "; " + kDefineIsWhole + kHoldCheckpoints;
  }
  host.run(script);

  std::string incoming =
      (isBucketLike(folder) ? run.anchored(run.scripts()) : folder) +
      "/.incoming";
  fs::remove_all(incoming);
  Words filters = {"--compare-dest=" + folder};
  if (leftBehind) {
    for (const std::string &name : *leftBehind)
      filters.push_back("--include=/" + name + "/***");
    filters.emplace_back("--exclude=*");
  }
  // A bucket keeps no times, by which rsync would know the files that are here.
  if (isBucketLike(folder))
    filters.emplace_back("--size-only");
  host.pull(hasEnded ? kRemoteCheckpoints : "outgoing", incoming, filters);
  // In this order, the metrics here always reach the newest checkpoint.
  for (const Output &output : outputs)
    // What goes into a pipe cannot be replaced by a later state.
    if (output.remote != kRemoteCheckpoints &&
        (hasEnded || !isDevice(output.flag.value)))
      pull(output);
  publishCheckpoints(incoming, folder);
  fs::remove_all(incoming);
}

/// `incoming` has a directory for each checkpoint of the host, with those files
/// that are new or differ.
void Mirror::publishCheckpoints(const std::string &incoming,
                                const std::string &folder) const {
  std::vector<fs::path> arrived(fs::directory_iterator(incoming), {});
  llvm::sort(arrived, std::greater<>());
  Words kept, present = listCheckpoints(folder);
  for (const fs::path &from : arrived) {
    fs::path to = kept.emplace_back(folder / from.filename());
    if (!llvm::is_contained(present, to) && store)
      store->adopt(from, from.filename());
    else
      for (const fs::path &file : fs::directory_iterator(from))
        movePath(file, to / file.filename());
  }
  syncFolder(folder);
  auto count = int64_t(kept.size());
  for (const std::string &old : listCheckpoints(folder)) {
    if (!store || kept.empty() || llvm::is_contained(kept, old) ||
        !fileExists(joinPath(old, kIndexFile)))
      continue;
    // An intact one beyond the host's newest comes from another job.
    if (old > kept.front() && findCheckpoint(old).found)
      continue;
    if (old > kept.back() || (keep > 0 && ++count > keep))
      store->discard(old);
  }
}

} // namespace partita::launch
