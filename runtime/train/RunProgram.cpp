//===- RunProgram.cpp - From the command line to the exit code --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Parses the options, opens the files, starts the ranks as threads or joins
// the job of a launcher, and turns every failure into one sentence and an exit
// code.
//
//===----------------------------------------------------------------------===//

#include "base/HostShare.h"
#include "base/Launch.h"
#include "base/Signals.h"
#include "data/OpenData.h"
#include "trace/Watchdog.h"
#include "train/RankRun.h"

#include <algorithm>
#include <cstdlib>
#include <new>
#include <unistd.h>

using namespace partita;

namespace {

/// Whether so many threads leave cores of this machine free.
bool hasIdleCores(int threads) {
  return threads < static_cast<int>(std::thread::hardware_concurrency());
}

class Run {
public:
  Run(const std::string &executable, std::vector<std::string> arguments,
      const Program &program, const Backend &backend,
      const TargetChecks &checks, Options options)
      : executable(executable), arguments(std::move(arguments)),
        program(program), backend(backend), checks(checks),
        options(std::move(options)) {}

  int asThreads();
  int asProcess(const Launch &launch);

private:
  std::unique_ptr<Job> prepare(int ranksOnMachine, bool oneProcess,
                               RunCheckpoints checkpoints);
  /// The same for a process. Throws `AgreedError` if any rank cannot start.
  std::unique_ptr<Job> prepareTogether(World &world, const Launch &launch);
  /// The exit code of a job whose ranks have ended in good order.
  int conclude(bool isFirst, int signal) const;
  void watchSignals(Job &job);
  /// Runs one rank; failures go to `failure`.
  int runRank(Job &job, World &world, int localRank, RankLog &log);
  /// A watchdog over ranks of this process, or null when none is wanted.
  std::unique_ptr<Watchdog> startWatchdog(Job &job, std::vector<RankLog *> logs,
                                          std::unique_ptr<Beacon> beacon);
  /// Called by the watchdog's thread: ends the job on all ranks.
  void endHalted(const std::string &why, const std::vector<RankLog *> &logs);
  /// After a failure that is no agreed one: leaves the last collectives in
  /// files and says where.
  void leaveCalls(const std::vector<RankLog *> &logs) const;
  void note(int rank, std::exception_ptr thrown);
  /// After a failure: ends the process unless `liftLimit` follows within some
  /// seconds. A faulty GPU may never give back what it holds.
  void limitEnding();
  void liftLimit();
  /// Returns when no rank of this process works any more. Until then other
  /// ranks may be reading this one's buffers.
  void awaitOthers();
  void print(int rank, const std::string &message) const;
  /// On rank 0, what is wrong when processes have other arguments than it, as
  /// another seed; else nothing.
  std::string differingArguments(World &world) const;

  const std::string &executable;
  const std::vector<std::string> arguments;
  const Program &program;
  const Backend &backend;
  const TargetChecks &checks;
  Options options;
  Failure failure;
  std::optional<SignalWatch> watch;
  /// Of rank 0, at its end.
  std::atomic<std::int64_t> stepsDone{0};
  /// Whether the ranks are processes that have joined.
  bool joined = false;
  std::atomic<bool> halted{false};

  std::mutex mutex;
  std::condition_variable allStopped;
  int running = 1;
  bool isOver = false;
  std::thread limiter;
};

void Run::print(int rank, const std::string &message) const {
  std::fflush(stdout);
  std::string who =
      rank < 0 || program.ranks() == 1 ? "" : program.nameOf(rank) + ": ";
  std::fprintf(stderr, "%s: error: %s%s\n", executable.c_str(), who.c_str(),
               message.c_str());
}

std::string Run::differingArguments(World &world) const {
  // Arguments hold no zero byte.
  std::string mine;
  for (const std::string &argument : arguments)
    mine += argument + '\0';
  auto all = world.gather(mine.data(), mine.size());
  for (std::size_t rank = 1; rank < all.size(); ++rank) {
    std::string text(reinterpret_cast<const char *>(all[rank].data()),
                     all[rank].size());
    if (text == mine)
      continue;
    std::vector<std::string> theirs;
    for (std::size_t at = 0; at < text.size(); at += theirs.back().size() + 1)
      theirs.push_back(text.c_str() + at);
    auto [found, expected] = std::mismatch(theirs.begin(), theirs.end(),
                                           arguments.begin(), arguments.end());
    auto nameOf = [](bool isThere, const auto &argument) {
      return isThere ? "'" + *argument + "'" : std::string("nothing");
    };
    return "rank " + std::to_string(rank) +
           " was started with other options than rank 0: found " +
           nameOf(found != theirs.end(), found) + ", expected " +
           nameOf(expected != arguments.end(), expected) +
           "; give all ranks the same options";
  }
  return "";
}

std::unique_ptr<Job> Run::prepare(int ranksOnMachine, bool oneProcess,
                                  RunCheckpoints checkpoints) {
  if (checkpoints.resumed)
    continueOptions(options, checkpoints.resumed->index, program);
  int threads =
      options.threads
          ? options.threads
          : threadsPerRank(ranksOnMachine, oneProcess ? ranksOnMachine : 1);
  bool isOneMachine = ranksOnMachine == program.ranks();
  auto job = std::unique_ptr<Job>(
      new Job{program,
              options,
              backend,
              failure,
              threads,
              options.commThread.value_or(
                  !isOneMachine || hasIdleCores(ranksOnMachine * threads)),
              oneProcess,
              StartValues(program, options.weights),
              {},
              {},
              {},
              std::move(checkpoints),
              ranksOnMachine});
  job->targetChecks = &checks;
  if (options.trains()) {
    job->training = openTrainingData(program, options.data, options.seed);
    job->plan.emplace(options, job->training, program.globalBatch,
                      job->checkpoints.start());
  }
  if (options.evaluates() || !options.predict.empty()) {
    job->evaluation = openEvaluationData(program, options.data, options.seed,
                                         /*withLabels=*/options.evaluates(),
                                         !options.predict.empty());
    if (job->evaluation.samples == 0)
      throw Error(job->evaluation.name + " has no samples to evaluate");
  }
  if (options.debugCollectives) {
    std::string certificate =
        options.certificate.empty() ? findCertificate() : options.certificate;
    if (!certificate.empty())
      job->expected = std::make_unique<Expected>(certificate, program);
  }
  return job;
}

std::unique_ptr<Job> Run::prepareTogether(World &world, const Launch &launch) {
  if (std::string obstacle = launch.obstacle(world.size); !obstacle.empty())
    throw AgreedError(obstacle);
  if (world.size != program.ranks())
    throw AgreedError(
        launch.launcher + " started " + std::to_string(world.size) +
        " processes, expected " + std::to_string(program.ranks()) +
        ", which this program was compiled for" +
        (program.servers > 0
             ? ", " + std::to_string(program.workers()) + " that train and " +
                   std::to_string(program.servers) + " servers"
             : "") +
        "; use " + launch.command(program.ranks()) +
        " or compile it again with 'partita compile ... --ranks " +
        (program.servers > 0 ? "N --servers M'"
                             : std::to_string(world.size) + "'"));
  int ranksOnMachine = backend.processes->localSize();
  // The first rank that cannot start says why, and all end in good order.
  auto together = [&](const std::function<void()> &work) {
    std::string complaint;
    try {
      work();
    } catch (const std::exception &error) {
      complaint = (world.size > 1 ? program.nameOf(world.rank) + ": " : "") +
                  error.what();
    }
    complaint = agreeOnText(world, complaint);
    if (!complaint.empty())
      throw AgreedError(complaint);
  };
  RunCheckpoints checkpoints;
  together([&] {
    if (std::string differing = differingArguments(world); !differing.empty())
      throw Error(differing);
    if (world.rank != 0)
      return;
    checkOutputs(options, program);
    checkpoints = openCheckpoints(options, program);
  });
  std::string index =
      agreeOnText(world, checkpoints.resumed
                             ? dumpCheckpointIndex(checkpoints.resumed->index)
                             : "");
  if (world.rank != 0 && !index.empty())
    checkpoints.resumed = {"", parseCheckpointIndex(index, kIndexFile)};
  std::unique_ptr<Job> job;
  together([&] {
    job = prepare(ranksOnMachine, /*oneProcess=*/false, std::move(checkpoints));
    if (world.rank == 0)
      job->describe();
  });
  job->beacons.resize(world.size);
  if (options.takesSnapshots() || program.gossip)
    job->beacons[world.rank] = backend.processes->makeBeacon();
  return job;
}

void Run::watchSignals(Job &job) {
  watch.emplace().onBusError([this, &job] {
    print(-1, "a file of " + (job.plan ? job.training : job.evaluation).name +
                  " or another input can no longer be read (SIGBUS); do not "
                  "overwrite data during a run, and check the disk");
    job.rescue();
  });
}

int Run::conclude(bool isFirst, int signal) const {
  int code = failure.raised() ? 1 : signal ? 128 + signal : 0;
  if (isFirst && !halted)
    writeStatus(options, code, stepsDone, failure.message());
  return code;
}

void Run::note(int rank, std::exception_ptr thrown) {
  try {
    std::rethrow_exception(thrown);
  } catch (const JobEnded &) {
    // The rank that failed has told `failure`.
  } catch (const AgreedError &error) {
    failure.raise(-1, error.what());
  } catch (const std::bad_alloc &) {
    failure.raise(rank, "no memory left on the host; compile for more ranks or "
                        "for a smaller batch");
  } catch (const std::exception &error) {
    failure.raise(rank, error.what());
  }
}

int Run::runRank(Job &job, World &world, int localRank, RankLog &log) {
  std::unique_ptr<RankRun> run;
  int signal = 0;
  log.enter();
  try {
    run = std::make_unique<RankRun>(job, world, localRank, log);
    signal = run->run();
  } catch (...) {
    note(world.rank, std::current_exception());
  }
  // The ranks of an agreed error have saved together.
  if (failure.raised() && failure.rank() >= 0)
    job.rescue();
  if (run && world.rank == 0)
    stepsDone = run->stepsDone();
  if (failure.raised() && failure.rank() >= 0 && program.target == "cuda")
    limitEnding();
  if (run)
    run->stop();
  if (job.oneProcess)
    log.leave();
  awaitOthers();
  return signal;
}

void Run::limitEnding() {
  constexpr auto kGrace = std::chrono::seconds(6);
  std::lock_guard<std::mutex> starting(mutex);
  if (limiter.joinable())
    return;
  limiter = std::thread([this, kGrace] {
    std::unique_lock<std::mutex> lock(mutex);
    if (allStopped.wait_for(lock, kGrace, [this] { return isOver; }))
      return;
    print(failure.rank(),
          failure.message() + ". The GPU did not stop after that");
    if (joined)
      backend.processes->abort(1);
    _exit(1);
  });
}

void Run::liftLimit() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    isOver = true;
  }
  allStopped.notify_all();
  if (limiter.joinable())
    limiter.join();
}

void Run::awaitOthers() {
  std::unique_lock<std::mutex> lock(mutex);
  --running;
  allStopped.notify_all();
  allStopped.wait(lock, [this] { return running == 0; });
}

std::unique_ptr<Watchdog> Run::startWatchdog(Job &job,
                                             std::vector<RankLog *> logs,
                                             std::unique_ptr<Beacon> beacon) {
  if (options.watchdog == 0)
    return nullptr;
  return std::make_unique<Watchdog>(
      options.watchdog, logs, program.ranks(), std::move(beacon),
      /*hasLauncher=*/joined, [this, &job, logs](const std::string &why) {
        job.rescue();
        endHalted(why, logs);
      });
}

void Run::endHalted(const std::string &why,
                    const std::vector<RankLog *> &logs) {
  std::string text =
      why + ". --watchdog SECONDS changes how long is waited, 0 means for ever";
  if (usesNccl(program, options) && logs.front()->status().stepsDone == 0)
    text += ". If NCCL cannot connect the ranks, NCCL_DEBUG=INFO shows what it "
            "tries; NCCL_SOCKET_IFNAME chooses the network interface, and "
            "NCCL_P2P_DISABLE=1 or NCCL_IB_DISABLE=1 avoids a broken link";
  if (joined) {
    print(-1, text);
    leaveCalls(logs);
    backend.processes->abort(1);
    _exit(1);
  }
  halted = true;
  failure.raise(-1, text);
  // Ranks look at the failure wherever they wait for each other; elsewhere they
  // have to be left behind.
  constexpr auto kGrace = std::chrono::seconds(5);
  std::unique_lock<std::mutex> lock(mutex);
  if (allStopped.wait_for(lock, kGrace, [this] { return running == 0; }))
    return;
  print(-1, text);
  leaveCalls(logs);
  _exit(1);
}

void Run::leaveCalls(const std::vector<RankLog *> &logs) const {
  std::string names;
  for (const RankLog *log : logs)
    if (writeCalls(*log) && names.size() < 200)
      names += (names.empty() ? "" : ", ") + callFileOf(log->rank);
  if (!names.empty())
    std::fprintf(stderr, "%s: the last collectives are listed in %s%s\n",
                 executable.c_str(), names.c_str(),
                 joined && program.ranks() > 1
                     ? " and, where there was time, in those of other ranks"
                     : "");
}

int Run::asThreads() {
  int ranks = program.ranks();
  std::unique_ptr<Job> job;
  try {
    checkOutputs(options, program);
    job =
        prepare(ranks, /*oneProcess=*/true, openCheckpoints(options, program));
    job->describe();
  } catch (const std::exception &error) {
    failure.raise(-1, error.what());
    print(-1, error.what());
    return conclude(/*isFirst=*/true, /*signal=*/0);
  }
  job->beacons = makeThreadBeacons(ranks);
  running = ranks;
  watchSignals(*job);
  std::vector<std::unique_ptr<World>> worlds =
      backend.makeThreadWorlds(ranks, failure);
  std::vector<int> signals(ranks, 0);
  std::vector<std::unique_ptr<RankLog>> logs;
  std::vector<RankLog *> allLogs;
  for (int rank = 0; rank < ranks; ++rank)
    allLogs.push_back(
        logs.emplace_back(std::make_unique<RankLog>(rank, program.workers()))
            .get());
  std::vector<std::thread> threads;
  for (int rank = 0; rank < ranks; ++rank)
    threads.emplace_back([&, rank] {
      signals[rank] =
          runRank(*job, *worlds[rank], /*localRank=*/rank, *logs[rank]);
    });
  std::unique_ptr<Watchdog> watchdog =
      startWatchdog(*job, allLogs, /*beacon=*/nullptr);
  for (std::thread &thread : threads)
    thread.join();
  liftLimit();
  watchdog.reset();
  if (failure.raised()) {
    print(failure.rank(), failure.message());
    if (failure.rank() >= 0 || halted)
      leaveCalls(allLogs);
  }
  return conclude(/*isFirst=*/true, signals[0]);
}

int Run::asProcess(const Launch &launch) {
  std::unique_ptr<World> world;
  std::unique_ptr<Job> job;
  std::unique_ptr<RankLog> log;
  std::unique_ptr<Watchdog> watchdog;
  int signal = 0;
  try {
    world = backend.processes->join(failure);
    joined = true;
    job = prepareTogether(*world, launch);
    watchSignals(*job);
    int localRank = backend.processes->localRank();
    log = std::make_unique<RankLog>(world->rank, program.workers());
    std::unique_ptr<Beacon> beacon;
    if (options.watchdog > 0 && world->size > 1)
      beacon = backend.processes->makeBeacon();
    watchdog = startWatchdog(*job, {log.get()}, std::move(beacon));
    signal = runRank(*job, *world, localRank, *log);
    liftLimit();
    // The others listen for signs of life as long as they work.
    if (!failure.raised()) {
      RankLog::Doing doing(*log, Activity::ranks);
      world->barrier();
    }
    watchdog.reset();
  } catch (...) {
    note(world ? world->rank : -1, std::current_exception());
  }
  if (failure.raised()) {
    bool agreed = failure.rank() < 0 && world;
    if (!agreed || world->rank == 0)
      print(failure.rank(), failure.message());
    if (!agreed && log)
      leaveCalls({log.get()});
    watchdog.reset();
    // The others may wait for this rank for ever.
    if (!agreed)
      backend.processes->abort(1);
  }
  int code = conclude(world && world->rank == 0 && launch.rank == 0, signal);
  job.reset();
  world.reset();
  backend.processes->leave();
  return code;
}

/// The back end with the channel that the options ask for.
Backend withChannel(Backend backend, const Options &options,
                    const Program &program,
                    const std::optional<Launch> &launch) {
  const std::string &channel = options.channel;
  if (channel.empty() || channel == "nccl")
    return backend;
  bool wantsProcesses = channel == "mpi";
  if (wantsProcesses && !backend.processes)
    throw Error("this program was built without MPI, which --channel mpi "
                "needs; install MPI (Debian: libopenmpi-dev) and build it "
                "again, or use --channel threads");
  if (wantsProcesses && !launch)
    throw UsageError("--channel mpi: found ranks that are threads, expected "
                     "processes; start the program with mpirun -np " +
                     std::to_string(program.ranks()) +
                     ", or use --channel threads");
  if (!wantsProcesses && launch && launch->size != 1)
    throw UsageError("--channel threads: found ranks that are processes, "
                     "expected threads; start the program without " +
                     launch->launcher + ", or use --channel mpi");
  if (backend.makeStagedDevice) {
    backend.makeDevice = backend.makeStagedDevice;
    backend.makeCommunicator = backend.makeStagedCommunicator;
    backend.makeReadback = nullptr;
  }
  return backend;
}

} // namespace

int partita::runProgramOn(int argc, char **argv, const Program &program,
                          const Backend &backend) {
  return runProgramOn(argc, argv, program, backend, TargetChecks());
}

int partita::runProgramOn(int argc, char **argv, const Program &program,
                          const Backend &targets, const TargetChecks &checks) {
  std::string executable = argc > 0 ? argv[0] : program.name;
  executable = executable.substr(executable.find_last_of('/') + 1);
  std::optional<Launch> launch = detectLaunch();
  bool speaks = !launch || launch->rank == 0;
  Options options;
  Backend backend = targets;
  try {
    options = parseOptions(argc, argv, program);
    if (!options.help.empty()) {
      if (speaks)
        std::fputs(options.help.c_str(), stdout);
      return 0;
    }
    checkTables(program);
    if (launch && !launch->isJoinable)
      throw Error(launch->obstacle());
    if (launch && launch->size != 1 && !backend.processes)
      throw Error("this program was built without MPI and cannot run under " +
                  launch->launcher +
                  "; run it by itself, its ranks are threads then, or "
                  "install MPI (Debian: libopenmpi-dev) and build it again");
    backend = withChannel(targets, options, program, launch);
  } catch (const UsageError &error) {
    if (speaks)
      std::fprintf(stderr, "%s: error: %s\ntry %s --help\n", executable.c_str(),
                   error.what(), executable.c_str());
    return 2;
  } catch (const std::exception &error) {
    if (speaks)
      std::fprintf(stderr, "%s: error: %s\n", executable.c_str(), error.what());
    return 1;
  }
  SignalThread signals;
  Run run(executable,
          std::vector<std::string>(argv + std::min(argc, 1), argv + argc),
          program, backend, checks, options);
  if (launch && backend.processes)
    return run.asProcess(*launch);
  return run.asThreads();
}
