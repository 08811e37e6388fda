//===- Measure.cpp - A program that measures a machine ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#include "measure/Measure.h"

#include "base/Launch.h"
#include "base/Signals.h"
#include "measure/Calls.h"
#include "measure/Request.h"

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <map>
#include <optional>
#include <set>
#include <sys/wait.h>
#include <thread>
#include <unistd.h>

using namespace partita;
using namespace partita::measure;

using Clock = std::chrono::steady_clock;

namespace {

/// Shares of the time after which kernels, and links between threads, are left
/// as they are.
constexpr double kUntilDevices = 0.6, kUntilThreads = 0.75;
/// Each launch under each load, and each call, is measured so many times, when
/// all others have been measured once more, for so many seconds; launches of
/// one program, which are few, more often, and quick calls, too: how ranks that
/// share cores take turns is luck.
constexpr std::int64_t kTimes = 3, kTimesOfFew = 8;
constexpr double kQuickCall = 1e-3;
constexpr double kLaunchSeconds = 0.0015, kCallSeconds = 0.03;
/// What takes longer than this is not worth its place.
constexpr double kLongestCall = 0.7;

struct MeasuredSet {
  std::vector<LaunchSpec> launches;
  /// Also fixed costs and links.
  bool isWhole = false;
};

/// Says from time to time how far it is.
class Progress {
public:
  explicit Progress(const Request &request) : request(request) {}

  void show(const std::string &what, std::size_t done, std::size_t all) {
    constexpr std::chrono::seconds kPause{5};
    if (Clock::now() - last < kPause)
      return;
    last = Clock::now();
    std::fprintf(stderr, "profile: %s %zu of %zu, %.0f s of %.0f s\n",
                 what.c_str(), done, all, request.secondsSoFar(),
                 60 * request.minutes);
  }

private:
  const Request &request;
  Clock::time_point last = Clock::now();
};

class Measuring {
public:
  Measuring(const Request &request, const MeasuredSet &set, Target &target)
      : request(request), set(set), target(target), progress(request) {}

  int run();

private:
  void openFile();
  void measureDevices(Clock::time_point end);
  void measureLaunch(const LaunchSpec &each, NodeLoad load);
  void measureThreads(const Channel &channel, Clock::time_point end);
  void measureCalls(World &world, CallTimer &timer, const std::string &level,
                    int perNode, Clock::time_point end);
  void measureLinks();
  int underMpi(const ProcessLauncher &launcher);
  void startProcesses(int number);
  void note(const std::string &text) {
    std::fprintf(stderr, "profile: note: %s\n", text.c_str());
  }
  void finish();

  const Request &request;
  const MeasuredSet &set;
  Target &target;
  SignalThread signalThread;
  Progress progress;
  std::unique_ptr<CalibrationFile> file;
  std::size_t measuredLaunches = 0, measuredCalls = 0;
  /// What could not be made or has failed.
  std::set<const LaunchSpec *> refused;
};

void Measuring::openFile() {
  Fingerprint device = target.fingerprint();
#ifdef PARTITA_HAVE_MPI
  device.libraries += ", " + mpiLauncher().library();
#endif
  file = std::make_unique<CalibrationFile>(request.output, std::move(device),
                                           request.overwrite);
  target.expect(file->fixedCosts());
}

void Measuring::measureDevices(Clock::time_point end) {
  std::vector<LaunchSpec> launches = set.launches;
  std::vector<LaunchSpec> step;
  for (const LaunchSpec &launch : launches)
    if (launch.code->isInStep)
      step.push_back(launch);
  std::stable_sort(launches.begin(), launches.end(),
                   [](const LaunchSpec &a, const LaunchSpec &b) {
                     return a.code->tier < b.code->tier;
                   });
  auto measureCosts = [&] {
    if (set.isWhole && file->timesOfCosts() < kTimes)
      file->addCosts(target.timeFixedCosts(step));
  };
  measureCosts();
  struct Task {
    const LaunchSpec *launch;
    NodeLoad load;
    Measured time;
  };
  std::vector<Task> tasks;
  for (const LaunchSpec &launch : launches)
    for (NodeLoad load : target.loads())
      tasks.push_back({&launch, load, file->timeOf(launch, load)});
  auto isOver = [&] { return SignalWatch::pending() || Clock::now() > end; };
  std::size_t done = 0;
  auto measureAll = [&](const char *what, auto isWanted) {
    for (Task &task : tasks) {
      // Before the question, which may take milliseconds.
      if (isOver())
        return;
      if (!isWanted(task))
        continue;
      measureLaunch(*task.launch, task.load);
      task.time = file->timeOf(*task.launch, task.load);
      progress.show(what, ++done, tasks.size());
    }
  };
  auto isMissing = [&](const Task &task) {
    return task.time.times == 0 && !refused.count(task.launch);
  };
  auto countDisturbed = [&] {
    return std::count_if(tasks.begin(), tasks.end(), [](const Task &task) {
      return task.time.isDisturbed;
    });
  };
  measureAll("launch", isMissing);
  if (auto left = std::count_if(tasks.begin(), tasks.end(), isMissing))
    note("no time was left for " + std::to_string(left) +
         " launches; start again to go on, or give more --minutes");
  measureCosts();
  // From now on, what is quick comes first: the same time repeats more of it.
  std::stable_sort(tasks.begin(), tasks.end(),
                   [](const Task &a, const Task &b) {
                     return a.time.seconds < b.time.seconds;
                   });
  // Others may disturb for longer than there is time: then the shortest of some
  // times is the best that can be had.
  auto repeatDisturbed = [&](Clock::time_point until) {
    done = tasks.size() - static_cast<std::size_t>(countDisturbed());
    while (countDisturbed() && !isOver() && Clock::now() < until)
      measureAll("undisturbed launch", [&](const Task &task) {
        return task.time.isDisturbed && Clock::now() < until &&
               !target.isDisturbed(task.load);
      });
  };
  repeatDisturbed(Clock::now() + (end - Clock::now()) / 2);
  // The loads of a launch differ by little; two threads that had to share a
  // core for a while stand out, and come first.
  std::map<const LaunchSpec *, double> least;
  for (const Task &task : tasks) {
    double &known =
        least.try_emplace(task.launch, task.time.seconds).first->second;
    known = std::min(known, task.time.seconds);
  }
  std::stable_partition(tasks.begin(), tasks.end(), [&](const Task &task) {
    constexpr double kOdd = 2;
    return task.time.seconds > kOdd * least[task.launch];
  });
  std::int64_t most = set.isWhole ? kTimes : kTimesOfFew;
  for (std::int64_t times = 1; times < most; ++times) {
    done = 0;
    measureAll("launch again",
               [&](const Task &task) { return task.time.times <= times; });
  }
  repeatDisturbed(end);
  measureCosts();
  if (auto disturbed = countDisturbed())
    note("others have slowed this host down whenever " +
         std::to_string(disturbed) + " of " + std::to_string(tasks.size()) +
         " launches were measured; start again to measure these again");
}

void Measuring::measureLaunch(const LaunchSpec &each, NodeLoad load) {
  if (refused.count(&each))
    return;
  try {
    Measured time = target.timeLaunch(each, load, kLaunchSeconds);
    measuredLaunches += file->timeOf(each, load).times == 0;
    file->add(each, load, time);
  } catch (const Error &error) {
    note("a launch of " + each.kernel + " is left out: " + error.what());
    refused.insert(&each);
  }
  file->saveNowAndThen();
}

/// All ranks of the world call it; the first one has the file.
void Measuring::measureCalls(World &world, CallTimer &timer,
                             const std::string &level, int perNode,
                             Clock::time_point end) {
  enum Decision : std::int64_t { go, skip, drop, tooSlow, stop };
  std::vector<CallSpec> calls = callsToMeasure(level, world.size, perNode);
  std::string between =
      " between " + (level == "shared" ? "ranks that share a GPU" : level);
  std::size_t dropped = 0, slow = 0;
  // Where starting the ranks has taken all the time, one call is measured all
  // the same: who starts again must get on.
  bool hasMeasured = false;
  // Everything once; then what is quick comes first, as there may be no time
  // for the rest.
  struct Round {
    std::int64_t times;
    bool isOfQuick;
  };
  std::vector<Round> rounds = {{0, false}};
  for (bool isOfQuick : {true, false})
    for (std::int64_t times = 1; times < kTimes; ++times)
      rounds.push_back({times, isOfQuick});
  for (std::int64_t times = kTimes; times < kTimesOfFew; ++times)
    rounds.push_back({times, /*isOfQuick=*/true});
  for (auto [times, isOfQuick] : rounds) {
    // The largest that was measured of a kind of call, and its seconds.
    std::map<std::string, std::pair<double, double>> largest;
    std::size_t done = 0;
    for (const CallSpec &call : calls) {
      std::string kind = call.call + call.algorithm +
                         std::to_string(call.ranks) + "/" +
                         std::to_string(call.perNode);
      std::int64_t decision = go;
      if (world.rank == 0) {
        progress.show("call" + between, ++done, calls.size());
        auto [bytes, seconds] = largest[kind];
        double expected =
            bytes > 0 ? seconds * static_cast<double>(call.bytes) / bytes : 0;
        if (file->timesOf(call) > times ||
            (isOfQuick && file->timesOf(call) > 0 &&
             file->secondsOf(call) > kQuickCall))
          decision = skip;
        else if (hasMeasured && Clock::now() > end)
          decision = drop;
        else if (expected > kLongestCall)
          decision = tooSlow;
      }
      if (SignalWatch::pending())
        decision = stop;
      world.maximum(&decision, 1);
      dropped += times == 0 && (decision == drop || decision == stop);
      slow += times == 0 && decision == tooSlow;
      if (decision == stop)
        break;
      if (decision == go) {
        TimedCall timed = timer.time(call, kCallSeconds);
        hasMeasured = true;
        if (world.rank == 0) {
          measuredCalls += file->timesOf(call) == 0;
          file->add(call, timed.time, timed.cpuSeconds);
          file->saveNowAndThen();
        }
      }
      if (world.rank == 0 && file->timesOf(call) > 0) {
        auto &[bytes, seconds] = largest[kind];
        if (static_cast<double>(call.bytes) > bytes) {
          bytes = static_cast<double>(call.bytes);
          seconds = file->secondsOf(call);
        }
      }
    }
  }
  if (world.rank != 0)
    return;
  if (slow)
    note(std::to_string(slow) + " large calls" + between +
         " are left out, as they would take more than " +
         std::to_string(kLongestCall).substr(0, 3) + " s each");
  if (dropped)
    note("no time was left for " + std::to_string(dropped) + " calls" +
         between + "; start again to go on, or give more --minutes");
}

/// Ranks of one process.
void Measuring::measureThreads(const Channel &channel, Clock::time_point end) {
  Failure failure;
  auto worlds = makeThreadWorlds(channel.ranks, failure);
  std::vector<std::thread> threads;
  for (int rank = 0; rank < channel.ranks; ++rank)
    threads.emplace_back([&, rank] {
      // Ends when others know of a failure, and so end, too.
      std::optional<CallTimer> timer;
      try {
        World &world = *worlds[static_cast<std::size_t>(rank)];
        timer.emplace(world, rank, channel, target, failure);
        measureCalls(world, *timer, channel.level, channel.ranks, end);
      } catch (const std::exception &error) {
        failure.raise(rank, error.what());
      }
    });
  for (std::thread &thread : threads)
    thread.join();
  if (failure.raised())
    throw Error("between " + channel.level + ": " + failure.message());
}

/// Starts this program under mpirun, to measure ranks that are processes.
void Measuring::startProcesses(int number) {
#ifdef PARTITA_HAVE_MPI
  if (request.mpirun.empty())
    return note("links between processes are not measured: that needs partita "
                "profile and an mpirun");
  char self[4096];
  ssize_t length = readlink("/proc/self/exe", self, sizeof(self) - 1);
  if (length <= 0)
    return note("processes are not measured: this program does not know where "
                "it is");
  self[length] = 0;
  double minutes =
      std::max(request.minutes - request.secondsSoFar() / 60, 0.02);
  std::string ranks = std::to_string(number);
  std::vector<std::string> words = request.mpirun;
  words.insert(words.end(), {"--host", "localhost:" + ranks, "-np", ranks, self,
                             "-o", request.output, "--minutes",
                             std::to_string(minutes), "--links", "--child"});
  std::vector<char *> argv;
  argv.reserve(words.size() + 1);
  for (std::string &word : words)
    argv.push_back(word.data());
  argv.push_back(nullptr);
  pid_t child = fork();
  if (child == 0) {
    signalThread.unblock();
    execvp(argv.front(), argv.data());
    _exit(127);
  }
  int status = 0;
  while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (child < 0 || !WIFEXITED(status) || WEXITSTATUS(status) != 0)
    note("links between processes were not measured, as mpirun failed; start "
         "mpirun -np " +
         ranks + " partita profile --links -o " + request.output +
         " with the options that it needs here");
#else
  note("links between processes are not measured: this build has no MPI");
#endif
}

/// One process of several.
int Measuring::underMpi(const ProcessLauncher &launcher) {
  Failure failure;
  Channel channel;
  std::optional<CallTimer> timer;
  try {
    std::unique_ptr<World> world = joinJob(launcher, failure);
    if (world->size < 2)
      throw Error("mpirun has started one process, expected two at least");
    std::int64_t least = -launcher.localSize();
    world->maximum(&least, 1);
    int perNode = static_cast<int>(-least);
    std::int64_t most = launcher.localSize();
    world->maximum(&most, 1);
    if (perNode != most || world->size % perNode)
      throw Error("some hosts have " + std::to_string(perNode) +
                  " processes and others " + std::to_string(most) +
                  ", expected the same number everywhere");
    if (world->rank == 0)
      openFile();
    channel = target.processChannel(perNode);
    timer.emplace(*world, launcher.localRank(), channel, target, failure);
    measureCalls(*world, *timer, most < world->size ? "hosts" : channel.level,
                 perNode, request.until(1));
    timer.reset();
    if (world->rank == 0)
      finish();
    world->barrier();
    world.reset();
    launcher.leave();
    return SignalWatch::pending() ? 128 + SignalWatch::pending() : 0;
  } catch (const std::exception &error) {
    std::fprintf(stderr, "profile: error: %s\n",
                 failure.raised() ? failure.message().c_str() : error.what());
    launcher.abort(1);
  }
  return 1;
}

void Measuring::finish() {
  file->save();
  if (request.isChild)
    return;
  std::printf("profile     %zu launches and %zu calls measured in %.0f s; '%s' "
              "has %zu and %zu\n",
              measuredLaunches, measuredCalls, request.secondsSoFar(),
              file->path().c_str(), file->launchCount(), file->callCount());
  std::fflush(stdout);
}

void Measuring::measureLinks() {
  std::vector<Channel> channels = target.threadChannels();
  double since = request.devices ? kUntilDevices : 0;
  double until = request.devices ? kUntilThreads : 0.4;
  for (std::size_t i = 0; i < channels.size(); ++i) {
    double share = static_cast<double>(i + 1) / double(channels.size());
    if (!SignalWatch::pending())
      measureThreads(channels[i],
                     request.until(since + (until - since) * share));
  }
  file->save();
  int processes = target.processesToStart();
  if (processes < 2 || SignalWatch::pending())
    return;
  std::size_t before = file->callCount();
  startProcesses(processes);
  // The other program has added to the file.
  openFile();
  measuredCalls += file->callCount() - before;
}

int Measuring::run() {
  SignalWatch signals;
  if (const ProcessLauncher *launcher = launcherOfJob()) {
    if (set.isWhole)
      return underMpi(*launcher);
    throw Error("the launches of a model are those of one rank; start it "
                "without mpirun");
  }
  openFile();
  if (request.devices)
    measureDevices(
        request.until(request.links && set.isWhole ? kUntilDevices : 1.0));
  if (request.links && set.isWhole)
    measureLinks();
  finish();
  return SignalWatch::pending() ? 128 + SignalWatch::pending() : 0;
}

} // namespace

const ProcessLauncher *measure::launcherOfJob() {
  std::optional<Launch> launch = detectLaunch();
  if (!launch)
    return nullptr;
  if (!launch->isJoinable)
    throw Error(launch->obstacle());
#ifdef PARTITA_HAVE_MPI
  return &mpiLauncher();
#else
  throw Error("this build has no MPI; install it and build Partita again");
#endif
}

std::unique_ptr<World> measure::joinJob(const ProcessLauncher &launcher,
                                        Failure &failure) {
  std::unique_ptr<World> world = launcher.join(failure);
  std::string obstacle =
      detectLaunch().value_or(Launch()).obstacle(world->size);
  if (!obstacle.empty())
    throw Error(obstacle);
  return world;
}

int measure::runMeasurementOn(int argc, char **argv,
                              std::initializer_list<LaunchToMeasure> launches,
                              bool isWhole,
                              std::unique_ptr<Target> (*makeTarget)()) {
  try {
    Request request;
    if (std::optional<int> code = parseRequest(argc, argv, request))
      return *code;
    MeasuredSet set{{}, isWhole};
    for (const LaunchToMeasure &each : launches)
      set.launches.emplace_back(parseLaunch(each.description)).code = &each;
    std::unique_ptr<Target> target = makeTarget();
    return Measuring(request, set, *target).run();
  } catch (const std::exception &error) {
    std::fprintf(stderr, "profile: error: %s\n", error.what());
    return 1;
  }
}
