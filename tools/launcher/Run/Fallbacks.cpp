//===- Fallbacks.cpp - What a run on GPUs does without --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/Fallbacks.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "runtime/text/Quantity.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/xxhash.h"
#include <fstream>
#include <nlohmann/json.hpp>
#include <unistd.h>

namespace partita::launch {

using llvm::StringRef;

/// Returns the value that NCCL or the program would find for a variable.
static std::optional<std::string> settingOf(const char *variable) {
  if (const char *value = std::getenv(variable))
    return value;
  const char *own = std::getenv("NCCL_CONF_FILE"), *home = std::getenv("HOME");
  for (const std::string &path :
       {own ? own : joinPath(home ? home : "", ".nccl.conf"),
        std::string("/etc/nccl.conf")}) {
    std::ifstream lines(path);
    for (std::string line; std::getline(lines, line);)
      if (auto [name, value] = StringRef(line).split('='); name == variable)
        return value.trim().str();
  }
  return std::nullopt;
}

static bool isAmong(StringRef name, StringRef list) {
  return llvm::is_contained(llvm::split(list, ','), name);
}

std::string Fallbacks::Taken::switches() const {
  return row->cause == Cause::memory
             ? formatBytes(bytes) + " of each " + subject
             : row->switches() + subject;
}

std::string Fallbacks::Taken::describe() const {
  return llvm::formatv("{0}{1} ({2}), so that {3}", row->givenUp,
                       row->cause == Cause::route ? subject : "", switches(),
                       row->cost);
}

Fallbacks::Fallbacks(const Training &training,
                     llvm::ArrayRef<DetectedHost> hosts,
                     const std::string &folder)
    : training(training) {
  if (!training.pipeline.forGpus)
    return;
  for (const Fallback &row : kFallbacks)
    for (const Fallback::Variable &variable : row.variables)
      if (variable.name)
        if (std::optional<std::string> value = settingOf(variable.name))
          given[variable.name] = *value;
  // A scheduler's hosts change their names, but a GPU keeps its UUID.
  Words gpus;
  for (const DetectedHost &host : hosts) {
    if (host.facts.gpus.empty())
      gpus.push_back(host.name);
    for (const Gpu &gpu :
         llvm::ArrayRef(host.facts.gpus).take_front(host.ranks)) {
      gpus.push_back(gpu.id + " " + gpu.name + " " + host.facts.driver);
      mayUseNvls |= gpu.capability >= 90 && gpu.capability < 110;
    }
  }
  llvm::sort(gpus);
  file =
      joinPath(folder, llvm::formatv("fallbacks-{0:x-16}.json",
                                     llvm::xxh3_64bits(llvm::join(gpus, ","))));
  load();
}

/// Without the file, a run only has to find its fallbacks again.
static Json readEntries(const std::string &file) {
  Json stored;
  if (access(file.c_str(), R_OK) != 0 ||
      parseJson(MappedFile(file).text(), stored) ||
      !memberOf(stored, "fallbacks").is_array())
    return Json::array();
  return stored["fallbacks"];
}

/// Releases up to 0.5.0 stored no count, and needed only one failure.
static int64_t failuresOf(const Json &entry) {
  return integerOf(memberOf(entry, "failures")).value_or(1);
}

/// True for an entry with which later runs begin.
static bool isEstablished(const Json &entry) {
  return failuresOf(entry) > 1 ||
         integerOf(memberOf(entry, "bytes")).value_or(0) > 0;
}

void Fallbacks::load() {
  for (const Json &each : readEntries(file))
    for (const Fallback &row : kFallbacks) {
      const Taken fallback{
          &row, stringOrEmpty(memberOf(each, "of")),
          double(integerOf(memberOf(each, "bytes")).value_or(0))};
      if (row.name != stringOrEmpty(memberOf(each, "name")) ||
          !isEstablished(each) || !isOpen(fallback))
        continue;
      taken.push_back(fallback);
      training.warn("as before on these GPUs, the run does without " +
                    fallback.describe() + "; to try again, delete " + file);
    }
  remembered = taken.size();
}

bool Fallbacks::isOpen(const Taken &fallback) const {
  const Fallback &row = *fallback.row;
  if (row.cause == Cause::memory)
    return !training.pipeline.machine;
  if (row.cause == Cause::route) {
    auto avoided = given.find(kAvoidRoutesVariable);
    return llvm::any_of(kRoutes,
                        [&](const RouteInfo &each) {
                          return each.canBeAvoided &&
                                 each.name == fallback.subject;
                        }) &&
           (avoided == given.end() ||
            !isAmong(fallback.subject, avoided->second));
  }
  if (row.cause == Cause::link &&
      training.programFlags.find("--channel").value_or("nccl") != "nccl")
    return false;
  if (row.name == StringRef(kNvlsFallback) && !mayUseNvls)
    return false;
  if (row.flag)
    return !training.programFlags.find(row.flag);
  bool changesAny = false;
  for (const Fallback::Variable &variable : row.variables) {
    if (!variable.name)
      continue;
    auto own = given.find(variable.name);
    if (own != given.end() && own->second != variable.value)
      return false;
    changesAny |= own == given.end();
  }
  return changesAny;
}

static std::string describeCause(const JobFault &fault) {
  switch (fault.cause) {
  case Cause::link:
    return "NCCL has not worked before the first step";
  case Cause::graph:
    return "the job has failed in the first steps of a CUDA graph";
  default:
    return "the job has failed in the check of its kernels";
  }
}

/// Returns advice on the setting with which a user prevents this fallback.
static std::string describeUndoing(const Fallback &row) {
  if (row.flag)
    return std::string(row.flag) +
           (row.cause == Cause::link ? " nccl" : " on") + " prevents this";
  if (const Fallback::Variable &first = row.variables[0];
      row.cause == Cause::link)
    return first.name +
           std::string(first.value == StringRef("0") ? "=2" : "=0") +
           " prevents this";
  return "--max-restarts 0 prevents this";
}

bool Fallbacks::recoverFrom(const JobFault &fault) {
  if (!llvm::is_contained({Cause::link, Cause::graph, Cause::route},
                          fault.cause) ||
      (fault.cause == Cause::link && hasTrained))
    return false;
  const int64_t count = ++failures[{fault.cause, fault.route}];
  if (!fault.hasTimedOut || (isPatient && count > 1))
    return giveUpAfter(fault, count);
  isPatient = true;
  training.warn(llvm::formatv(
      "the start has timed out, and may only have been slow; the restart "
      "changes nothing, and waits {0} times as long",
      kPatience));
  return true;
}

bool Fallbacks::allowsPeerAccess() const {
  const StringRef variable = "NCCL_P2P_DISABLE";
  if (auto own = given.find(variable.str());
      own != given.end() && own->second == "1")
    return false;
  return llvm::none_of(taken, [&](const Taken &each) {
    return each.row->cause == Cause::link &&
           (each.row->flag || each.row->variables[0].name == variable);
  });
}

bool Fallbacks::giveUpAfter(const JobFault &fault, int64_t failedStarts) {
  // The search below starts at the top of the table, since a stored fallback
  // may come later than another that is needed too. But once NCCL itself is
  // turned off, its variables have no effect, so none is tried.
  for (const Taken &each : taken)
    if (fault.cause == Cause::link && each.row->cause == Cause::link &&
        each.row->flag)
      return false;
  for (const Fallback &row : kFallbacks) {
    const Taken next{&row, fault.route};
    if (row.cause != fault.cause || !isOpen(next) ||
        llvm::any_of(taken, [&](const Taken &each) {
          return each.row == &row && each.subject == next.subject;
        }))
      continue;
    for (Taken &each : llvm::drop_begin(taken, remembered))
      each.isWorthKeeping &=
          row.cause != Cause::link || each.row->cause != Cause::link;
    taken.emplace_back(next).failures = failedStarts;
    training.warn(describeCause(fault) + "; the restart does without " +
                  next.describe() + "; " + describeUndoing(row));
    return true;
  }
  return false;
}

void Fallbacks::holdBack(const std::string &kind, double bytes) {
  const Fallback *row = llvm::find_if(kFallbacks, [](const Fallback &each) {
    return each.cause == Cause::memory;
  });
  Taken next{row, kind, bytes};
  // If the user has given a machine file, the shortage may be that file's
  // fault, so it is not stored for these GPUs.
  next.isWorthKeeping = isOpen(next);
  taken.push_back(next);
}

std::map<std::string, double> Fallbacks::heldBack() const {
  std::map<std::string, double> bytes;
  for (const Taken &each : taken)
    if (each.row->cause == Cause::memory)
      bytes[each.subject] += each.bytes;
  return bytes;
}

void Fallbacks::applyTo(Flags &flags) const {
  if (isPatient)
    setenv(kSlowStartVariable, "1", /*overwrite=*/1);
  if (taken.empty())
    return;
  Words routes, lines;
  if (auto own = given.find(kAvoidRoutesVariable);
      own != given.end() && !own->second.empty())
    routes.push_back(own->second);
  for (const Taken &each : taken) {
    lines.push_back("without " + each.describe());
    if (each.row->flag)
      flags.set({each.row->flag, each.row->flagValue});
    if (each.row->cause == Cause::route)
      routes.push_back(each.subject);
    for (const Fallback::Variable &variable : each.row->variables)
      if (variable.name)
        setenv(variable.name,
               each.row->cause == Cause::route ? llvm::join(routes, ",").c_str()
                                               : variable.value,
               /*overwrite=*/1);
  }
  setenv(kFallbacksVariable, llvm::join(lines, "\n").c_str(), /*overwrite=*/1);
}

void Fallbacks::confirm() {
  const Json before = readEntries(file);
  auto names = [](const Json &entry, const Taken &each) {
    return stringOrEmpty(memberOf(entry, "name")) == each.row->name &&
           stringOrEmpty(memberOf(entry, "of")) == each.subject &&
           integerOf(memberOf(entry, "bytes")) == int64_t(each.bytes);
  };
  // A single failure was an accident if this run has not needed its fallback.
  Json list = Json::array();
  for (const Json &entry : before)
    if (isEstablished(entry) || llvm::any_of(taken, [&](const Taken &each) {
          return each.isWorthKeeping && names(entry, each);
        }))
      list.push_back(entry);
  bool hasLearnt = false;
  for (const Taken &each : llvm::drop_begin(taken, remembered)) {
    if (!each.isWorthKeeping)
      continue;
    auto entry = llvm::find_if(
        list, [&](const Json &stored) { return names(stored, each); });
    if (entry == list.end())
      entry = list.insert(list.end(), Json{{"name", each.row->name},
                                           {"of", each.subject},
                                           {"bytes", int64_t(each.bytes)},
                                           {"failures", 0}});
    (*entry)["failures"] = failuresOf(*entry) + each.failures;
    hasLearnt |= isEstablished(*entry);
  }
  remembered = taken.size();
  if (list == before)
    return;
  try {
    writeFile(file, dumpJson({{"version", 1}, {"fallbacks", list}}, 1) + "\n");
    closeToOthers(file);
    if (hasLearnt)
      training.say("note",
                   "later runs on these GPUs begin with what has worked; "
                   "to undo that, delete " +
                       file);
  } catch (const Error &error) {
    training.warn(std::string("the fallbacks are not remembered: ") +
                  error.what());
  }
}

} // namespace partita::launch
