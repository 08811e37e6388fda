//===- SelfCheck.cpp - Libraries, devices, links and kernels --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// --self-check: what can be wrong with a machine, in the order in which a run
// would meet it. The rank has already made its arena, kernels and
// communicators.
//
//===----------------------------------------------------------------------===//

#include "train/start/SelfCheck.h"

#include "base/Clock.h"
#include "base/HostShare.h"
#include "base/ProgramPath.h"
#include "io/File.h"
#include "io/Json.h"
#include "partita/host.h"
#include "text/Quantity.h"
#include "train/loop/RankContext.h"
#include "train/start/LinkCheck.h"

#include <algorithm>
#include <cmath>
#include <filesystem>
#include <link.h>
#include <nlohmann/json.hpp>

using namespace partita;

/// The files that the dynamic linker has chosen, which need not be those that
/// the program was built with.
static std::string loadedLibraries() {
  std::string lines;
  dl_iterate_phdr(
      [](dl_phdr_info *object, std::size_t, void *to) {
        std::filesystem::path path = object->dlpi_name;
        std::error_code ignored;
        for (const char *name : {"libcublasLt.", "libcudnn.", "libnccl.",
                                 "libdnnl.", "libmpi.", "libmpich."})
          if (path.filename().string().starts_with(name))
            *static_cast<std::string *>(to) +=
                "loaded      " +
                std::filesystem::canonical(path, ignored).string() + "\n";
        return 0;
      },
      &lines);
  return lines;
}

/// Bytes per second of the link "inside" or "between" nodes in the machine that
/// was planned for; 0 without one.
static double plannedBandwidth(const char *link) {
  std::string path = programPath() + ".src/links.json";
  Json links;
  if (!fileExists(path) || parseJson(MappedFile(path).text(), links))
    return 0;
  const Json &rate = memberOf(links, link);
  return rate.is_number() ? rate.get<double>() : 0;
}

/// A line for the group's first rank to print. A wrong sum goes to `complaint`,
/// since the other ranks go on to their next groups.
static std::string checkGroup(RankContext &run, Communicator &group,
                              const std::vector<std::int64_t> &hosts,
                              std::string &complaint) {
  static constexpr CallSite site{"self-check", "(runtime)", -1};
  constexpr std::int64_t kCount = 4 << 20, kRepeats = 3;
  const std::vector<int> &members = group.members();
  std::vector<float> values = trialTermsOf(group.rank(), kCount);
  Memory buffer(*run.device, kCount * sizeof(float));
  run.device->copyIn(buffer.data(), values.data(), buffer.size());
  auto reduce = [&](Reduction reduction) {
    auto start = std::chrono::steady_clock::now();
    try {
      group.allReduce(*run.comm, reinterpret_cast<float *>(buffer.data()),
                      kCount, reduction, site);
      run.steps->finishStreams();
    } catch (const std::exception &error) {
      // The buffer must outlive the call. Only the first failure is kept.
      run.job.failure.raise(run.world.rank, error.what());
      run.stop();
      throw;
    }
    return secondsSince(start);
  };
  reduce(Reduction::sum);
  double seconds = INFINITY;
  for (int i = 0; i < kRepeats; ++i)
    seconds = std::min(seconds, reduce(Reduction::max));
  run.device->copyOut(values.data(), buffer.data(), buffer.size());
  if (complaint.empty())
    complaint = findWrongSum(values, group);
  std::int64_t size = group.size();
  if (group.rank() != 0)
    return "";
  bool isInside = std::all_of(members.begin(), members.end(), [&](int member) {
    return hosts[member] == hosts[run.world.rank];
  });
  // What a ring makes each link carry.
  double carried =
      2.0 * double(buffer.size()) * double(size - 1) / double(size);
  double planned = plannedBandwidth(isInside ? "inside" : "between");
  return "all-reduce  " + rankList(members) + ": " +
         formatBytes(carried / seconds) + "/s " +
         (isInside ? "inside a host; " : "between hosts; ") +
         (planned > 0 ? "the plan assumes " + formatBytes(planned) + "/s\n"
                      : "the plan had no machine file\n");
}

std::string partita::describeLibraries(const TargetChecks &target,
                                       const ProcessLauncher *processes) {
  std::string libraries = std::string("Partita ") + runtimeVersion();
  if (target.libraries)
    libraries += ", " + target.libraries();
  if (processes)
    libraries += ", " + processes->library();
  return libraries;
}

void partita::runSelfCheck(RankContext &run, const TargetChecks &target) {
  // Prints the lines of all ranks, or ends them all with the first complaint.
  auto conclude = [&](const std::string &lines,
                      const std::string &complaint = "") {
    RankLog::Doing doing(run.log, Activity::ranks);
    std::string wrong = agreeOnText(
        run.world, complaint.empty()
                       ? ""
                       : run.program.nameOf(run.world.rank) + ": " + complaint);
    if (!wrong.empty())
      throw AgreedError("self-check: " + wrong);
    std::string all = concatenateTexts(run.world, lines);
    if (run.isLoggingRank())
      std::fputs(all.c_str(), stdout);
    std::fflush(stdout);
  };
  std::string libraries = describeLibraries(
      target, run.job.oneProcess ? nullptr : run.job.backend.processes);
  conclude(run.isFirst() ? "libraries   " + libraries + "\n" + loadedLibraries()
                         : "");
  conclude("device      " + run.program.nameOf(run.world.rank) + " on " +
           hostName() + ": " + run.device->name() + ", arena of " +
           formatBytes(double(run.arena.size())) +
           (run.hostArena ? ", host arena of " +
                                formatBytes(double(run.hostArena->size()))
                          : "") +
           "\n");

  std::vector<std::int64_t> hosts(run.world.size, INT64_MIN);
  hosts[run.world.rank] =
      static_cast<std::int64_t>(std::hash<std::string>()(hostName()));
  run.world.maximum(hosts.data(), run.world.size);
  std::string lines, complaint;
  for (const std::unique_ptr<Communicator> &group : run.parts.communicators)
    if (group->size() > 1)
      lines += checkGroup(run, *group, hosts, complaint);
  conclude(lines, complaint);

  lines.clear();
  try {
    run.steps->finishStreams();
    if (target.kernels)
      lines =
          "kernels     " +
          target.kernels(*run.compute, {run.arena.data(), run.arena.size()}) +
          "\n";
  } catch (const JobEnded &) {
    throw;
  } catch (const Error &error) {
    complaint = error.what();
  }
  conclude(run.isFirst() ? lines : "", complaint);
  conclude(run.isFirst() ? "self-check  passed\n" : "");
}
