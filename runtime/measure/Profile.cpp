//===- Profile.cpp - Time against micro-batch size on every rank ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The online profiling of Poplar (Zhang et al., AAAI 2025). A pass has no
// collectives, so no rank is charged for another. All ranks compute at the same
// time, as those of one host compete in training too. Times are means over a
// stretch of wall time: a rank that is throttled, or shares its core, is slow.
//
//===----------------------------------------------------------------------===//

#include "base/Clock.h"
#include "base/HostShare.h"
#include "comm/combine/Patterns.h"
#include "device/stream/HostArena.h"
#include "io/Digest.h"
#include "io/File.h"
#include "io/Json.h"
#include "measure/Calls.h"
#include "measure/Measure.h"
#include "measure/Replay.h"
#include "partita/host.h"
#include "text/CommandLine.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <set>

using namespace partita;
using namespace partita::measure;

using Clock = std::chrono::steady_clock;

namespace {

/// Each size is timed so often, in turns, for so many seconds: several periods
/// of a CPU quota.
constexpr int kRounds = 3;
constexpr double kStretch = 0.5;
/// A pass of so many seconds saturates its device, and needs no repetition.
constexpr double kLongPass = 2;
/// Quicker ones are timed once even after the time limit.
constexpr double kQuickPass = 0.2;

struct ProfileRequest {
  std::string output = "profile.json";
  double minutes = 5;
  int threads = 0;
  std::int64_t memory = INT64_MAX;
};

class Profiler {
public:
  Profiler(const ProfileRequest &request, std::vector<LaunchSpec> launches,
           std::vector<PassToMeasure> passes, Target &target, World &world,
           MachineShare share, int ranksOnHost, Failure &failure)
      : request(request), launches(std::move(launches)),
        passes(std::move(passes)), target(target), world(world), share(share),
        ranksOnHost(ranksOnHost), failure(failure) {}

  void run();

private:
  /// For each rank, the lowest rank that gives the same text.
  std::vector<int> firstWithSame(const std::string &text);
  void checkSameModel();
  Json timeLink(CallTimer &timer, const std::vector<int> &members);
  Json timeLinks(CallTimer &timer, const std::vector<int> &nodeOf,
                 const std::string &deviceName);
  double timeHostLink(Device &device);
  std::int64_t shareOfHostMemory();
  /// Waits for all ranks, and returns the longest time that any of them gives.
  double longestOfAll(double seconds);
  Json timePasses(Device &device, std::int64_t memory);

  const ProfileRequest &request;
  const std::vector<LaunchSpec> launches;
  const std::vector<PassToMeasure> passes;
  Target &target;
  World &world;
  const MachineShare share;
  const int ranksOnHost;
  Failure &failure;
};

std::vector<int> Profiler::firstWithSame(const std::string &text) {
  Digest digest;
  digest.add(text);
  std::vector<std::int64_t> all(world.size, INT64_MIN);
  all[world.rank] = static_cast<std::int64_t>(digest.value());
  world.maximum(all.data(), world.size);
  std::vector<int> first;
  for (std::int64_t each : all)
    first.push_back(std::find(all.begin(), all.end(), each) - all.begin());
  return first;
}

void Profiler::checkSameModel() {
  std::string all;
  for (const LaunchSpec &launch : launches)
    all += launch.code->description;
  for (const PassToMeasure &pass : passes)
    all += " " + std::to_string(pass.end - pass.begin);
  if (firstWithSame(all)[world.rank] != 0)
    throw Error("has another model or other options than rank 0; give all "
                "ranks the same");
}

/// Solves the cost model's all-reduce, 2 (alpha + n beta (P - 1) / P), from a
/// small and a large one.
Json Profiler::timeLink(CallTimer &timer, const std::vector<int> &members) {
  constexpr double kSeconds = 0.05, kLongEnough = 0.02;
  int ranks = static_cast<int>(members.size());
  auto time = [&](std::int64_t bytes) {
    CallSpec call{"processes", "all_reduce", "automatic", ranks, 1, bytes};
    return timer.time(call, members, kSeconds).time.seconds;
  };
  std::int64_t bytes = 1 << 20;
  double small = std::max(time(256), 1e-7), large = time(bytes);
  if (large < kLongEnough)
    large = time(bytes *= 16);
  double sending = std::max({large - small, large / 2, 1e-7});
  return {{"latency", small / 2},
          {"bandwidth", 2.0 * double(bytes) * (ranks - 1) / ranks / sending}};
}

Json Profiler::timeLinks(CallTimer &timer, const std::vector<int> &nodeOf,
                         const std::string &deviceName) {
  std::map<int, std::vector<int>> nodes;
  for (int rank = 0; rank < world.size; ++rank)
    nodes[nodeOf[rank]].push_back(rank);
  std::vector<int> kindOf = firstWithSame(deviceName), leaders;
  Json links = Json::object();
  // One node of each make; a machine has one link for all, the slowest.
  std::set<std::vector<int>> seen;
  for (const auto &[node, ranks] : nodes) {
    leaders.push_back(ranks.front());
    std::vector<int> make;
    for (int rank : ranks)
      make.push_back(kindOf[rank]);
    if (ranks.size() < 2 || !seen.insert(make).second)
      continue;
    Json link = timeLink(timer, ranks);
    if (!links.contains("inside") ||
        link["bandwidth"] < links["inside"]["bandwidth"])
      links["inside"] = link;
  }
  if (leaders.size() > 1)
    links["between"] = timeLink(timer, leaders);
  return links;
}

/// Returns the bytes per second in each direction while all ranks copy both
/// ways, as offloading does. One direction alone may be twice as fast.
double Profiler::timeHostLink(Device &device) {
  constexpr std::size_t kBytes = std::size_t(32) << 20;
  constexpr double kSeconds = 0.2;
  std::unique_ptr<Stream> compute = device.makeCompute();
  Memory memory(device, 2 * kBytes);
  std::unique_ptr<HostArena> host = device.makeHostArena(2 * kBytes, *compute);
  auto copy = [&] {
    host->upload(memory.data(), host->data(), kBytes);
    host->download(host->data() + kBytes, memory.data() + kBytes, kBytes);
    host->uploads().sync();
    host->downloads().sync();
  };
  copy();
  world.barrier();
  const Clock::time_point start = Clock::now();
  double bytes = 0;
  do {
    copy();
    bytes += double(kBytes);
  } while (secondsSince(start) < kSeconds);
  return bytes / secondsSince(start);
}

std::int64_t Profiler::shareOfHostMemory() {
  MemoryLimit limit = memoryLimit();
  std::int64_t available = kernelBytes("/proc/meminfo", "MemAvailable:")
                               .value_or(describeHost().memory);
  std::vector<int> groupOf = firstWithSame(hostName() + ":" + limit.group);
  return std::min<std::int64_t>(available / ranksOnHost,
                                limit.bytes / std::count(groupOf.begin(),
                                                         groupOf.end(),
                                                         groupOf[world.rank]));
}

double Profiler::longestOfAll(double seconds) {
  auto microseconds = static_cast<std::int64_t>(1e6 * seconds);
  world.maximum(&microseconds, 1);
  return 1e-6 * double(microseconds);
}

Json Profiler::timePasses(Device &device, std::int64_t memory) {
  std::unique_ptr<Stream> compute = device.makeCompute();
  std::unique_ptr<Stream> comm = device.makeComm(*compute);
  // What ZeRO stage 3 would move to the other ranks.
  std::int64_t sharded =
      passes.front().persistentBytes / world.size * (world.size - 1);
  double budget = 60 * request.minutes;
  double stretch =
      std::min(kStretch, budget / (2.0 * kRounds * double(passes.size())));
  Clock::time_point begin = Clock::now();
  std::vector<std::vector<double>> times(passes.size());
  auto isWanted = [&](int round, std::size_t i) {
    if (round == 0 && i == 0)
      return true;
    const std::vector<double> &before = times[round == 0 ? i - 1 : i];
    return !before.empty() && before.front() < kLongPass &&
           (i == 0 || passes[i].arenaBytes - sharded <= memory) &&
           (secondsSince(begin) < budget ||
            (round == 0 && before.front() < kQuickPass));
  };
  for (int round = 0; round < kRounds; ++round)
    for (std::size_t i = 0; i < passes.size(); ++i) {
      if (!isWanted(round, i)) {
        longestOfAll(0);
        continue;
      }
      Replay replay(passes[i], launches, device, memory);
      // Libraries make what they need at the first launch.
      Clock::time_point start = Clock::now();
      replay.issue(*compute);
      compute->sync();
      double first = secondsSince(start);
      std::function<void()> pass =
          target.repeatable(*compute, [&] { replay.issue(*compute); });
      double slowest =
          longestOfAll(device.kind() == Device::Kind::cpu ? first : 0);
      start = Clock::now();
      int count = 0;
      do {
        pass();
        ++count;
      } while (secondsSince(start) < stretch);
      double seconds = times[i].emplace_back(secondsSince(start) / count);
      // A fast CPU stays busy until the slowest has been timed. Otherwise that
      // one would have shared cores, caches and memory to itself, which it
      // never has in training.
      while (secondsSince(start) + seconds < slowest)
        pass();
    }
  comm->finish();
  compute->finish();
  Json points = Json::array();
  for (std::size_t i = 0; i < passes.size(); ++i)
    if (!times[i].empty())
      points.push_back({{"samples", passes[i].samples},
                        {"seconds", summarise(times[i]).seconds}});
  return points;
}

void Profiler::run() {
  checkSameModel();
  std::vector<int> nodeOf = nodesByEnvironment(world.size);
  if (nodeOf.empty())
    nodeOf = firstWithSame(hostName());
  Channel channel = target.processChannel(/*onHost=*/1);
  // First, so that the last word on the number of threads is not its device's.
  CallTimer timer(world, share.localRank, channel, target, failure);
  std::unique_ptr<Device> device =
      channel.makeDevice(world.rank, share, failure);
  bool isCpu = device->kind() == Device::Kind::cpu;
  std::string name = isCpu ? describeHost().processor : device->name();
  Json all = timeLinks(timer, nodeOf, name);
  // After the links, whose libraries keep buffers, and with a reserve for the
  // workspaces of kernels.
  std::int64_t memory =
      std::min(request.memory,
               target.freeMemory().value_or(shareOfHostMemory()) / 100 * 95);
  Json own = {{"host", hostName()},
              {"node", nodeOf[world.rank]},
              {"device", name},
              {"threads", isCpu ? share.threads : 0},
              {"memory", memory}};
  if (!isCpu)
    own["host_link"] = timeHostLink(*device);
  own["times"] = timePasses(*device, memory);
  const std::string mine = dumpJson(own);
  for (const auto &bytes : world.gather(mine.data(), mine.size())) {
    const auto *text = reinterpret_cast<const char *>(bytes.data());
    all["ranks"].push_back(Json::parse(text, text + bytes.size()));
  }
  if (world.rank == 0)
    writeFile(request.output, dumpJson(all, /*indent=*/1), /*syncs=*/false,
              FileKind::output);
}

} // namespace

int measure::runProfileOn(int argc, char **argv,
                          std::initializer_list<LaunchToMeasure> launches,
                          std::initializer_list<PassToMeasure> passes,
                          std::unique_ptr<Target> (*makeTarget)()) {
  ProfileRequest request;
  CommandLine line("measure", "[options]",
                   "Times the forward and backward pass of a model on every "
                   "rank. partita profile starts it.");
  line.text("-o", "FILE", "the times, as JSON", request.output);
  line.number("--minutes", "N", "time limit", request.minutes, 0, 1440);
  line.integer("--threads", "N", "threads of a rank", request.threads, 0, 4096);
  line.integer("--memory", "BYTES", "the most memory of a rank", request.memory,
               1);
  if (std::optional<int> code = line.parse({argv + 1, argv + argc}))
    return *code;
  Failure failure;
  const ProcessLauncher *launcher = nullptr;
  std::unique_ptr<World> world;
  try {
    std::vector<LaunchSpec> specs;
    for (const LaunchToMeasure &each : launches)
      specs.emplace_back(parseLaunch(each.description)).code = &each;
    std::unique_ptr<Target> target = makeTarget();
    launcher = launcherOfJob();
    world = launcher ? joinJob(*launcher, failure)
                     : std::move(makeThreadWorlds(1, failure).front());
    int ranksOnHost = launcher ? launcher->localSize() : 1;
    MachineShare share{launcher ? launcher->localRank() : 0,
                       request.threads ? request.threads
                                       : threadsPerRank(ranksOnHost)};
    Profiler(request, std::move(specs), passes, *target, *world, share,
             ranksOnHost, failure)
        .run();
    world.reset();
    if (launcher)
      launcher->leave();
    return kSuccess;
  } catch (const std::exception &error) {
    std::string who = world ? "rank " + std::to_string(world->rank) + ": " : "";
    std::fprintf(stderr, "profile: error: %s%s\n", who.c_str(),
                 failure.raised() ? failure.message().c_str() : error.what());
    if (launcher)
      launcher->abort(kFailure);
    return kFailure;
  }
}
