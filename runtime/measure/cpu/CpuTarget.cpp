//===- CpuTarget.cpp - Measuring CPUs ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Times a launch as programs meet it: buffers are warm, but not the same ones
// again and again; the rank has some threads, and other ranks of the node do
// the same at the same time.
//
//===----------------------------------------------------------------------===//

#include "base/Clock.h"
#include "device/cpu/Spinning.h"
#include "device/stream/WorkQueue.h"
#include "measure/Buffers.h"
#include "measure/Measure.h"
#include "measure/Target.h"
#include "measure/cpu/CoreWatch.h"
#include "partita/host.h"
#include "partita/kernels.h"
#include "partita/measure.h"

#include <cmath>
#include <ctime>
#include <deque>

#ifdef __SSE__
#include <xmmintrin.h>
#endif

using namespace partita;
using namespace partita::measure;

using Clock = std::chrono::steady_clock;

namespace {

/// More than the caches of a core hold, less than those that cores share.
constexpr std::size_t kWorkingSet = 4 << 20;
/// Seconds for which a core that had nothing to do is slow.
constexpr double kWakingUp = 5e-4;

/// The memory of a rank, for as long as the program runs.
class HostMemory {
  Failure failure;
  std::unique_ptr<Device> device = makeCpuDevice(0, {}, failure);

public:
  Pool pool{*device};

  /// That of one rank, used by one thread at a time; all of it is free again.
  static HostMemory &of(std::size_t rank) {
    static std::mutex mutex;
    static std::map<std::size_t, HostMemory> all;
    std::lock_guard<std::mutex> lock(mutex);
    HostMemory &own = all[rank];
    own.pool.restart();
    return own;
  }
};

/// One rank: a device and a launch on sets of buffers.
class BusyRank {
public:
  BusyRank(const LaunchSpec &launch, int index, int threads)
      : memory(HostMemory::of(static_cast<std::size_t>(index))),
        device(makeCpuDevice(index, {index, threads}, failure)),
        stream(device->makeCompute()), call(launch.prepare(*device)),
        sets(launch, *device, memory.pool,
             static_cast<std::size_t>(launch.number(kAmong, kWorkingSet))) {}

  void run() { call(*stream, sets.next()); }

private:
  Failure failure;
  /// Before the device, which says how many threads there are from now on.
  HostMemory &memory;
  std::unique_ptr<Device> device;
  std::unique_ptr<Stream> stream;
  LaunchCall call;
  BufferSets sets;
};

/// Launches that follow each other, each on buffers of its own.
class Sequence {
public:
  explicit Sequence(const std::vector<LaunchSpec> &launches) {
    for (const LaunchSpec &launch : launches)
      calls.emplace_back(launch.prepare(*device),
                         BufferSets(launch, *device, memory.pool,
                                    kWorkingSet / launches.size()));
  }

  void run() {
    for (auto &[call, sets] : calls)
      call(*stream, sets.next());
  }

private:
  Failure failure;
  HostMemory &memory = HostMemory::of(0);
  std::unique_ptr<Device> device = makeCpuDevice(0, {0, 1}, failure);
  std::unique_ptr<Stream> stream = device->makeCompute();
  std::vector<std::pair<LaunchCall, BufferSets>> calls;
};

/// Seconds that the calling thread has had of the processors.
double processorSeconds() {
  timespec time;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) +
         1e-9 * static_cast<double>(time.tv_nsec);
}

/// Rounds of as many launches as take some microseconds, which a clock can
/// tell. Rounds from which the system has taken the processor away do not count
/// unless there are no others. The caller has run it before, as the first time
/// takes longer.
Measured timeRounds(const std::function<void()> &run, double seconds) {
  constexpr double kRound = 2e-5, kLong = 2e-2, kUndisturbed = 0.9;
  constexpr std::size_t kMost = 200, kMostDisturbed = 3;
  Clock::time_point begin = Clock::now();
  std::vector<double> times, disturbed;
  auto timeRound = [&](int batch) {
    double processor = processorSeconds();
    Clock::time_point start = Clock::now();
    for (int i = 0; i < batch; ++i)
      run();
    double elapsed = secondsSince(start);
    processor = processorSeconds() - processor;
    bool isDisturbed = processor < kUndisturbed * elapsed;
    (isDisturbed ? disturbed : times).push_back(elapsed / batch);
    return elapsed;
  };
  double once = std::max(timeRound(1), 1e-9);
  int batch = std::clamp(static_cast<int>(kRound / once), 1, 1000);
  if (batch > 1) {
    times.clear();
    disturbed.clear();
  }
  // One of several may have waited for a thread that was not given a processor.
  std::size_t fewest = once < kLong ? 3 : 1;
  while ((times.size() < fewest && disturbed.size() < kMostDisturbed) ||
         (times.size() < kMost && secondsSince(begin) < seconds))
    timeRound(batch);
  return summarise(std::move(times.empty() ? disturbed : times));
}

/// Looks at the clocks of the thread that does the stream's work.
class CpuStopwatch final : public Stopwatch {
public:
  void begin(Stream &stream) override {
    Lap &lap = all.emplace_back();
    stream.run("begin", [this, &lap] {
      lap.cpuSeconds = -processorSeconds();
      lap.seconds = -now();
    });
  }
  void end(Stream &stream) override {
    Lap &lap = all.back();
    stream.run("end", [this, &lap] {
      lap.seconds += now();
      lap.cpuSeconds += processorSeconds();
    });
  }
  std::vector<Lap> laps() const override { return {all.begin(), all.end()}; }

private:
  /// Since the stopwatch was made, which keeps the digits few.
  double now() const { return secondsSince(start); }

  const Clock::time_point start = Clock::now();
  std::deque<Lap> all;
};

class CpuTarget final : public Target {
public:
  Fingerprint fingerprint() const override {
    Host host = describeHost();
    return {"cpu", host.processor, host.cores, host.memory, kernelLibraries()};
  }
  std::vector<NodeLoad> loads() const override;
  bool isDisturbed(NodeLoad load) override {
    return cores.hasSlowCore(load.threads * load.busy);
  }
  Measured timeLaunch(const LaunchSpec &launch, NodeLoad load,
                      double seconds) override;
  std::map<std::string, Measured>
  timeFixedCosts(const std::vector<LaunchSpec> &step) override;
  void expect(const std::map<std::string, Measured> &costs) override {
    if (auto core = costs.find("core"); core != costs.end())
      cores.expect(core->second.seconds);
  }
  std::vector<Channel> threadChannels() const override {
    return {channelOf("threads", processesToStart())};
  }
  Channel processChannel(int onHost) const override {
    return channelOf("processes", onHost);
  }
  int processesToStart() const override {
    return std::clamp(describeHost().cores, 4, 32);
  }
  std::unique_ptr<Stopwatch> makeStopwatch() const override {
    return std::make_unique<CpuStopwatch>();
  }

private:
  static Channel channelOf(const char *level, int ranks);
  void timeSequence(const std::vector<LaunchSpec> &launches,
                    std::map<std::string, Measured> &costs);

  CoreWatch cores;
  /// Of the sample step's launches, each by itself.
  std::vector<Measured> launchesAlone;
  Failure failure;
  /// Of the ranks, by the load.
  std::map<std::pair<int, int>, std::vector<std::unique_ptr<WorkQueue>>>
      threads;
};

} // namespace

Channel CpuTarget::channelOf(const char *level, int ranks) {
  return {level, ranks, makeCpuDevice,
          [](World &world, const std::vector<int> &members, Device & /*device*/,
             Failure & /*failure*/) { return world.communicator(members); },
          /*isShared=*/false};
}

/// Those that programs of 1 to as many ranks as cores make.
std::vector<NodeLoad> CpuTarget::loads() const {
  int cores = describeHost().cores;
  std::vector<NodeLoad> loads = {{1, 1}};
  if (cores > 1) {
    loads.push_back({1, cores});
    loads.push_back({cores, 1});
  }
  constexpr int kMany = 8;
  if (cores >= kMany)
    loads.push_back({cores / 2, 2});
  return loads;
}

Measured CpuTarget::timeLaunch(const LaunchSpec &launch, NodeLoad load,
                               double seconds) {
  // Every rank has a thread of its own, as in a program, and keeps it: the
  // system takes milliseconds to give new ones cores of their own. The first is
  // measured. All have begun before it measures, none stops before it is done.
  std::atomic<int> begun{0};
  std::atomic<bool> isOver{false};
  std::vector<std::string> errors(static_cast<std::size_t>(load.busy));
  Measured result;
  auto work = [&](int index) {
    try {
      BusyRank rank(launch, index, load.threads);
      rank.run();
      ++begun;
      if (index > 0) {
        while (!isOver)
          rank.run();
        return;
      }
      while (begun < load.busy)
        rank.run();
      Clock::time_point begin = Clock::now();
      while (secondsSince(begin) < kWakingUp)
        rank.run();
      bool isDisturbed = cores.hasSlowCore(load.threads);
      result = timeRounds([&] { rank.run(); }, seconds);
      result.isDisturbed = cores.hasSlowCore(load.threads) || isDisturbed;
    } catch (const std::exception &error) {
      errors[static_cast<std::size_t>(index)] = error.what();
      // Nobody waits for this one.
      ++begun;
    }
    isOver = index == 0 || isOver;
  };
  auto &ranks = threads[{load.threads, load.busy}];
  while (ranks.size() < static_cast<std::size_t>(load.busy))
    ranks.push_back(std::make_unique<WorkQueue>(0, failure, [] {}));
  for (int index = 0; index < load.busy; ++index)
    ranks[static_cast<std::size_t>(index)]->add("launch",
                                                [&, index] { work(index); });
  for (std::unique_ptr<WorkQueue> &rank : ranks)
    rank->sync();
  for (const std::string &error : errors)
    if (!error.empty())
      throw Error(error);
  return result;
}

/// In a program, launches take longer than what each takes at best: they push
/// each other's code out of the caches, and a core is not at its best all the
/// time.
void CpuTarget::timeSequence(const std::vector<LaunchSpec> &launches,
                             std::map<std::string, Measured> &costs) {
  constexpr int kRounds = 4;
  constexpr double kAloneSeconds = 1e-3, kSequenceSeconds = 0.05;
  constexpr NodeLoad kAlone{1, 1};
  launchesAlone.resize(launches.size(), {0, 0, 0, false});
  Measured sequence{0, 0, 0, false};
  for (int round = 0; round < kRounds; ++round) {
    for (std::size_t i = 0; i < launches.size(); ++i)
      launchesAlone[i] = combine(
          launchesAlone[i], timeLaunch(launches[i], kAlone, kAloneSeconds));
    Sequence all(launches);
    all.run();
    bool isDisturbed = cores.hasSlowCore(1);
    Measured time = timeRounds([&] { all.run(); }, kSequenceSeconds);
    time.isDisturbed = cores.hasSlowCore(1) || isDisturbed;
    sequence = combine(sequence, time);
  }
  double alone = 0;
  for (const Measured &launch : launchesAlone)
    alone += launch.seconds;
  costs["sequence"] = summarise({sequence.seconds});
  costs["alone"] = summarise({alone});
}

std::map<std::string, Measured>
CpuTarget::timeFixedCosts(const std::vector<LaunchSpec> &step) {
  Failure failure;
  auto device = makeCpuDevice(0, {}, failure);
  auto compute = device->makeCompute();
  auto comm = device->makeComm(*compute);
  std::map<std::string, Measured> costs;
  constexpr int kRounds = 300;
  int done = 0;
  costs["launch"] =
      timeRounds([&] { compute->run("nothing", [&] { ++done; }); }, 2e-3);
  std::vector<double> handovers, events;
  Event event(*device);
  for (int round = 0; round < kRounds; ++round) {
    // The worker has gone to sleep before, as between the buckets of a step,
    // while the rank's own thread computes.
    constexpr std::chrono::microseconds kPause{300};
    auto computeFor = [](std::chrono::microseconds time) {
      for (Clock::time_point begin = Clock::now(); Clock::now() - begin < time;)
        ;
    };
    compute->run("compute", [&] { computeFor(kPause); });
    Clock::time_point begun, ended;
    std::atomic<bool> hasBegun{false};
    comm->run("stamp", [&] {
      begun = Clock::now();
      hasBegun = true;
      // So long that the one who waits sleeps, too.
      computeFor(kPause);
      ended = Clock::now();
    });
    comm->record(event);
    Clock::time_point issued = Clock::now();
    compute->run("compute until it has begun", [&] {
      while (!hasBegun)
        ;
    });
    compute->wait(event);
    events.push_back(secondsSince(ended));
    handovers.push_back(std::chrono::duration<double>(begun - issued).count());
  }
  costs["handover"] = summarise(std::move(handovers));
  costs["event"] = summarise(std::move(events));
  if (!step.empty())
    timeSequence(step, costs);
  cores.hasSlowCore(describeHost().cores);
  costs["core"] = summarise({cores.shortest()});
  comm->finish();
  return costs;
}

static std::unique_ptr<Target> makeTarget() {
  return std::make_unique<CpuTarget>();
}

int partita::runMeasurement(int argc, char **argv,
                            std::initializer_list<LaunchToMeasure> launches,
                            bool isWhole) {
  // As programs do.
  limitSpinning();
  return runMeasurementOn(argc, argv, launches, isWhole, makeTarget);
}

int partita::runProfile(int argc, char **argv,
                        std::initializer_list<LaunchToMeasure> launches,
                        std::initializer_list<PassToMeasure> passes) {
  limitSpinning();
#ifdef __SSE__
  // Made-up weights may let gradients fade into denormal numbers, which are
  // slow. Threads inherit the mode.
  _MM_SET_FLUSH_ZERO_MODE(_MM_FLUSH_ZERO_ON);
#endif
  return runProfileOn(argc, argv, launches, passes, makeTarget);
}
