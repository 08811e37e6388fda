//===- JobFault.cpp - What ranks on GPUs report of a failure --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Jobs/JobFault.h"
#include "runtime/io/Json.h"
#include "runtime/text/CommandLine.h"
#include "llvm/ADT/STLExtras.h"
#include <csignal>
#include <cstring>
#include <map>
#include <nlohmann/json.hpp>

namespace partita::launch {

static JobFault faultOf(const Json &line) {
  const auto *spelling =
      llvm::find(kCauseSpellings, stringOrEmpty(memberOf(line, "cause")));
  return {spelling == std::end(kCauseSpellings)
              ? Cause::other
              : Cause(spelling - kCauseSpellings),
          stringOrEmpty(memberOf(line, "route")),
          stringOrEmpty(memberOf(line, "message")),
          integerOf(memberOf(line, "steps")).value_or(0),
          /*shortages=*/{},
          memberOf(line, "timed_out") == true};
}

/// Returns a higher number for a cause that is likelier to be the original one.
/// When one rank fails, the others may see a broken link, or hang in a CUDA
/// graph that waits for that rank. So these two causes rank lowest.
static int precedenceOf(Cause cause) {
  return cause == Cause::memory  ? 3
         : cause == Cause::link  ? 0
         : cause == Cause::graph ? 1
                                 : 2;
}

std::optional<JobFault> findFault(const Words &lines, int exitCode) {
  const int signal = exitCode - 128;
  const bool hasCrashed =
      llvm::is_contained({SIGSEGV, SIGABRT, SIGFPE}, signal);
  if (exitCode == kSuccess || (signal > 0 && !hasCrashed))
    return std::nullopt;
  std::vector<JobFault> faults;
  std::vector<JobFault::MemoryShortage> shortages;
  std::map<int64_t, JobFault> lastAnnouncements;
  for (const std::string &text : lines) {
    Json line;
    if (parseJson(text, line))
      continue;
    const int64_t rank = integerOf(memberOf(line, "rank")).value_or(0);
    if (!line.contains("message")) {
      lastAnnouncements[rank] = faultOf(line);
      continue;
    }
    faults.push_back(faultOf(line));
    if (std::optional<int64_t> room = integerOf(memberOf(line, "room")))
      shortages.push_back(
          {size_t(rank), double(*room), memberOf(line, "had_arena") == true});
  }
  // A rank that has crashed could write no error. The exit code does not say
  // which rank that was, so the last announcement of every rank becomes a
  // candidate, unless it says that the work has succeeded.
  for (auto &[rank, announced] : lastAnnouncements)
    if (hasCrashed && announced.cause != Cause::other) {
      announced.message =
          std::string("a rank has crashed: ") + strsignal(signal);
      faults.push_back(announced);
    }
  if (faults.empty())
    return std::nullopt;
  JobFault winner =
      *llvm::max_element(faults, [](const auto &a, const auto &b) {
        return std::pair(precedenceOf(a.cause), !a.route.empty()) <
               std::pair(precedenceOf(b.cause), !b.route.empty());
      });
  winner.shortages = shortages;
  // Ranks that the watchdog ends may report their broken links before it does.
  winner.hasTimedOut = llvm::any_of(faults, [&](const JobFault &each) {
    return each.hasTimedOut && each.cause == winner.cause;
  });
  return winner;
}

} // namespace partita::launch
