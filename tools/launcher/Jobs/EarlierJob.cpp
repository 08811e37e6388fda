//===- EarlierJob.cpp - A job without its launcher ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Jobs/EarlierJob.h"
#include "runtime/base/Clock.h"
#include "runtime/checkpoint/Rescue.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "tools/launcher/Jobs/Mirror.h"
#include "tools/launcher/Jobs/SiteJobs.h"
#include "tools/launcher/Run/Datasets.h"
#include "tools/launcher/Run/OutsideFolder.h"
#include "tools/launcher/Run/ReplicaSettings.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Regex.h"
#include <filesystem>
#include <nlohmann/json.hpp>

namespace partita::launch {

namespace fs = std::filesystem;
using Path = CommandLine::Path;

std::optional<JobRecord> JobRecord::read(const std::string &run) {
  std::string file = RunDirectory::jobRecordOf(run);
  Json json;
  if (!fileExists(file) || parseJson(MappedFile(file).text(), json))
    return std::nullopt;
  JobRecord record{stringOrEmpty(memberOf(json, "id")),
                   stringOrEmpty(memberOf(json, "run")),
                   stringOrEmpty(memberOf(json, "ssh")),
                   stringOrEmpty(memberOf(json, "remote_dir")),
                   {},
                   {},
                   memberOf(json, "relay") == true,
                   memberOf(json, "open") == true,
                   memberOf(json, "superseded") == true,
                   stringOrEmpty(memberOf(json, "user"))};
  for (const auto &[name, directory] : memberOf(json, "hosts").items())
    if (HostList parsed; parseHosts(name, parsed).empty())
      record.directories[name] = stringOrEmpty(directory);
  for (const Json &flag : memberOf(json, "outputs")) {
    auto kind = Path(integerOf(memberOf(flag, "kind")).value_or(0));
    std::string name = stringOrEmpty(memberOf(flag, "name")),
                value = stringOrEmpty(memberOf(flag, "value"));
    // The name becomes a path in the scripts that a host runs.
    if (!llvm::Regex("^--[a-z][-a-z]*$").match(name))
      continue;
    record.outputs.push_back(
        {name, kind == Path::none ? value : absolutePath(joinPath(run, value)),
         kind});
  }
  return record;
}

bool JobRecord::belongsTo(const RunDirectory &directory) const {
  const DirectoryIdentity &identity = directory.identity();
  if (!id.empty())
    return id == identity.self.id ||
           (id == identity.original.id &&
            identity.findOriginal() == DirectoryIdentity::Original::gone);
  // A released run has no id, so only a directory at its old path shows that
  // this one is a copy.
  std::error_code ignored;
  return !identity.unmarkedStem.empty() &&
         (!fileExists(RunDirectory::jobRecordOf(run)) ||
          fs::equivalent(run, directory.path(), ignored));
}

void JobRecord::write(const RunDirectory &directory) const {
  Json flags = Json::array();
  for (const Flag &flag : outputs)
    if (flag.isOutput() || flag.name == "--keep")
      flags.push_back(
          {{"name", flag.name},
           {"value", directory.contains(flag.value)
                         ? flag.value.substr(directory.path().size() + 1)
                         : flag.value},
           {"kind", int(flag.path)}});
  Json json = {{"id", id},
               {"run", directory.path()},
               {"ssh", ssh},
               {"remote_dir", remoteDirectory},
               {"hosts", directories},
               {"outputs", flags},
               {"relay", hasRelay},
               {"open", isOpen},
               {"superseded", isSuperseded},
               {"user", user}};
  writeFile(RunDirectory::jobRecordOf(directory.path()), dumpJson(json) + '\n');
}

void JobRecord::supersede(const RunDirectory &directory) {
  std::optional<JobRecord> record = read(directory.path());
  if (!record || !record->isOpen || !record->belongsTo(directory)) {
    fs::remove(RunDirectory::jobRecordOf(directory.path()));
    return;
  }
  record->isSuperseded = true;
  record->write(directory);
}

/// Returns the hosts that have ranks, which get a signal.
static std::vector<Connection *> signalAll(llvm::ArrayRef<Connection *> hosts,
                                           int number) {
  std::vector<Connection *> busy;
  for (Connection *host : hosts)
    if (host->signalRanks(number) > 0)
      busy.push_back(host);
  return busy;
}

static std::string namesOf(llvm::ArrayRef<Connection *> hosts) {
  return llvm::join(
      llvm::map_range(hosts, [](Connection *host) { return host->name; }),
      ", ");
}

static void saveAndStop(llvm::ArrayRef<Connection *> hosts, bool hasRelay,
                        const RemoteOptions &options) {
  std::vector<Connection *> busy = signalAll(hosts, /*number=*/0);
  if (busy.empty())
    return;
  options.say("found", "the run's earlier job on " + namesOf(busy) +
                           ", which now saves and stops");
  signalAll(busy, SIGUSR1);
  std::optional<Relay> relay;
  if (hasRelay)
    relay.emplace(busy);
  auto isSaving = [](Connection *host) {
    return host->hasOpenFile("/(step-[0-9]+|[.]incomplete|rescue|save)/");
  };
  auto heard = std::chrono::steady_clock::now(), complete = heard;
  while (!(busy = signalAll(busy, /*number=*/0)).empty()) {
    for (auto start = std::chrono::steady_clock::now();
         secondsSince(start) < 0.5; sleepBriefly()) {
      throwIfInterrupted();
      if (relay)
        relay->poll();
    }
    // Sites that lack another one save their own state, once its last messages
    // have had time to arrive.
    if (busy.size() == hosts.size())
      complete = std::chrono::steady_clock::now();
    if (relay && secondsSince(complete) > 2)
      relay->sever();
    if (llvm::any_of(busy, isSaving))
      heard = std::chrono::steady_clock::now();
    // Ranks stop within two steps, unless they wait for one that is gone.
    if (secondsSince(heard) > 5 * options.timeout)
      return options.say(
          "note", llvm::formatv("the ranks on {0} have neither saved nor ended "
                                "in five times --host-timeout, and are killed",
                                namesOf(busy)));
  }
}

/// Returns true if another run has since taken a folder outside this run.
static bool isOthers(const std::string &folder, const RunDirectory &run) {
  return !folder.empty() && !run.contains(folder) &&
         OutsideFolder(run.identity(), folder).isOthers();
}

/// Best weights follow the run's earlier ones out of another run's folder.
static Flags sparingOthersBest(Flags flags, const RunDirectory &run) {
  if (std::string best = flags.find("--keep-best").value_or("");
      isOthers(best, run)) {
    std::string own = OutsideFolder(run.identity(), best).findOwnPart();
    flags.set({"--keep-best", own.empty() ? run.pathOf(run_files::kBest) : own,
               Path::outputDirectory});
  }
  return flags;
}

void takeUpJob(llvm::ArrayRef<Connection *> hosts, const JobRecord &record,
               const Flags &flags, const RunDirectory &run,
               const RemoteOptions &options) {
  saveAndStop(hosts, record.hasRelay, options);
  std::string folder = flags.find("--checkpoint").value_or("");
  bool isTakenOver = isOthers(folder, run);
  const Flags outputs = sparingOthersBest(flags, run);
  for (Connection *host : hosts) {
    host->killRanks();
    if (Mirror mirror(*host, outputs, run);
        mirror.isUnfinished() && !isTakenOver)
      mirror.finish();
    else if (std::optional<std::string> aside = mirror.setAsideUnfetched(
                 isTakenOver ? 0 : stepOfNewestCheckpoint(folder)))
      options.say("note", "the run does not go on from its earlier job on " +
                              host->name + ", whose checkpoints are kept in '" +
                              *aside + "'");
  }
  std::vector<CheckpointIndex> rescues;
  if (record.hasRelay && !record.isSuperseded && !isTakenOver)
    rescues = collectRescues(hosts);
  if (!rescues.empty() &&
      rescues.front().state.step > stepOfNewestCheckpoint(folder))
    writeFile(joinPath(folder, kRescueFile),
              dumpCheckpointIndex(mergeRescues(rescues)));
}

EarlierJob::EarlierJob(JobRecord given, const RunDirectory &run,
                       RemoteOptions remote)
    : record(std::move(given)), run(run), options(std::move(remote)) {
  std::string names =
      llvm::join(llvm::make_first_range(record.directories), ", ");
  if (!record.belongsTo(run)) {
    options.say("note", "this directory is a copy of '" + record.run +
                            "', and leaves the job on " + names +
                            " to that run");
    return;
  }
  bool isForeign =
           record.id == run.identity().self.id && record.user != userName(),
       isHidden = false;
  options.earlierDirectories = record.directories;
  for (const std::string &name : llvm::make_first_range(record.directories))
    try {
      hosts.emplace_back(name, options, run, throwIfInterrupted,
                         Connection::Purpose::visit);
    } catch (const NoEarlierDirectory &error) {
      isHidden = true;
      if (!isForeign)
        options.say("note", error.what());
    } catch (const Error &error) {
      unreachable.push_back("the run's earlier job may still be running, but " +
                            std::string(error.what()));
    }
  if (isForeign && isHidden)
    throw Error("the job that " + record.user +
                " has started for this run may still be running on " + names +
                ", where only that user can see it; let them run partita stop, "
                "or work on a copy of the directory");
}

int64_t lastStepIn(llvm::StringRef metrics) {
  int64_t step = 0;
  metrics.rsplit("{\"step\":").second.ltrim().consumeInteger(10, step);
  return step;
}

void EarlierJob::describe() {
  auto all = llvm::to_vector(llvm::make_pointer_range(hosts));
  std::vector<Connection *> busy = signalAll(all, /*number=*/0);
  int64_t step = 0;
  for (Connection &host : hosts)
    step =
        std::max(step, lastStepIn(llvm::join(
                           host.askLines("tail -n 5 outputs/metrics/*"), "")));
  std::string progress = step > 0 ? " at step " + std::to_string(step) : "";
  if (!busy.empty() && record.isSuperseded)
    options.say("running", "on " + namesOf(busy) + progress +
                               ", but the run has gone on without that job; "
                               "partita stop ends it");
  else if (!busy.empty())
    options.say("running", "on " + namesOf(busy) + progress +
                               ", without a launcher; the same command takes "
                               "the job up, and partita stop ends it");
  else if (unreachable.empty())
    options.say("ended", "on " + namesOf(all) + progress +
                             ", without a launcher; the same command or "
                             "partita stop fetches the outputs");
}

void EarlierJob::takeUp(const Flags &flags) {
  if (!record.belongsTo(run))
    return;
  takeUpJob(llvm::to_vector(llvm::make_pointer_range(hosts)), record, flags,
            run, options);
  for (Connection &host : hosts)
    removeDatasets(host);
  // The original may only have been renamed, and then needs these directories.
  if (!record.id.empty() && record.id != run.identity().self.id)
    for (const Connection &host : hosts)
      if (!host.isLocal)
        options.say("note", host.name + ":" + host.directory +
                                " belongs to the former '" + record.run +
                                "'; remove it unless you continue that run");
  record.isOpen = !unreachable.empty();
  record.write(run);
}

} // namespace partita::launch
