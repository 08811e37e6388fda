//===- RunProgram.cpp - From the command line to the exit code ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Parses the options, and starts the ranks as threads or joins the job of a
// launcher.
//
//===----------------------------------------------------------------------===//

#include "train/RunProgram.h"

#include "base/Replicas.h"
#include "base/Signals.h"
#include "text/ErrorReport.h"
#include "train/RankRun.h"
#include "train/Supervisor.h"
#include "train/job/DataListing.h"
#include "train/job/MissingEntries.h"
#include "train/start/LinkCheck.h"

#include <algorithm>

using namespace partita;

/// Runs one rank to its end. Whatever goes wrong becomes the job's failure.
static void superviseRank(Supervisor &supervisor, Job &job,
                          const TargetChecks &checks, World &world,
                          int localRank, RankLog &log) {
  std::unique_ptr<RankContext> run;
  LinkCheck links;
  Callbacks callbacks;
  log.enter();
  try {
    run = std::make_unique<RankContext>(job, world, localRank, log);
    links.run(*run);
    run->load();
    callbacks = makeCallbacks(*run);
    runRank(*run, callbacks, checks);
  } catch (...) {
    supervisor.noteException(world.rank);
  }
  // The ranks of an agreed error have saved together.
  if (job.failure.raised() && job.failure.rank() >= 0) {
    job.rescue();
    if (job.program.target == "cuda")
      supervisor.limitEnding();
  }
  if (run && run->steps && (world.rank == 0 || !job.oneProcess)) {
    supervisor.stepsDone = run->state.step;
    supervisor.signal = run->signal;
  }
  if (run)
    run->stop();
  if (job.oneProcess)
    log.leave();
  supervisor.awaitOthers();
}

static int runAsThreads(const std::string &executable, Job &job,
                        const TargetChecks &checks) {
  int ranks = job.program.ranks();
  Failure &failure = job.failure;
  Supervisor supervisor(executable, job, ranks);
  try {
    job.openForThreads();
    requireEntries(job);
  } catch (const std::exception &) {
    supervisor.noteException(-1);
    supervisor.printFailure();
    return supervisor.conclude(/*isFirst=*/true);
  }
  if (job.program.target == "cuda" && ranks > 1 &&
      job.options.channel.empty() && !job.options.quiet)
    std::printf("ranks               are threads, which can hang under NCCL; "
                "prefer mpirun -np %d\n",
                ranks);
  SignalWatch signals;
  signals.onBusError([&] { supervisor.reportBusError(); });
  std::vector<std::unique_ptr<World>> worlds =
      job.backend.makeThreadWorlds(ranks, failure);
  std::deque<RankLog> ownedLogs;
  std::vector<RankLog *> logs(ranks);
  for (int rank = 0; rank < ranks; ++rank)
    logs[rank] = &ownedLogs.emplace_back(rank, job.program.workers());
  std::vector<std::thread> threads(ranks);
  std::vector<int> order = ranksByDevice(job.program);
  for (int device = 0; device < ranks; ++device)
    threads[device] = std::thread([&, device, rank = order[device]] {
      superviseRank(supervisor, job, checks, *worlds[rank],
                    /*localRank=*/device, *logs[rank]);
    });
  std::unique_ptr<Watchdog> watchdog =
      supervisor.startWatchdog(logs, /*beacon=*/nullptr);
  for (std::thread &thread : threads)
    thread.join();
  supervisor.liftLimit();
  watchdog.reset();
  if (failure.raised()) {
    supervisor.printFailure();
    if (failure.rank() >= 0 || supervisor.halted)
      supervisor.leaveCalls(logs);
  }
  return supervisor.conclude(/*isFirst=*/true);
}

static int runAsProcess(const std::string &executable, Job &job,
                        const TargetChecks &checks, const Launch &launch,
                        const std::vector<std::string> &arguments) {
  const ProcessLauncher &processes = *job.backend.processes;
  Failure &failure = job.failure;
  Supervisor supervisor(executable, job, /*ranks=*/1);
  std::optional<SignalWatch> signals;
  std::unique_ptr<World> world;
  std::unique_ptr<RankLog> log;
  std::unique_ptr<Watchdog> watchdog;
  try {
    // Processes of a large job start at different times.
    constexpr double kStartFactor = 2;
    std::vector<int> ranks = ranksByDevice(job.program);
    std::optional<Sites::Layout> layout = Sites::Layout::fromEnvironment(ranks);
    supervisor.limitJoining(kStartFactor * job.options.watchdog, [&] {
      world = processes.joinAs ? processes.joinAs(ranks, failure)
                               : processes.join(failure);
      world->barrier();
    });
    if (layout) {
      auto sites = std::make_unique<Sites>(*layout, std::move(world),
                                           kRelaySocket, failure);
      job.sites = sites.get();
      world = std::move(sites);
    }
    job.openTogether(*world, launch, arguments);
    requireEntries(job);
    signals.emplace().onBusError([&] { supervisor.reportBusError(); });
    int localRank = processes.localRank();
    log = std::make_unique<RankLog>(world->rank, job.program.workers());
    std::unique_ptr<Beacon> beacon;
    if (job.options.watchdog > 0 && world->size > 1)
      beacon = job.makeBeacon();
    watchdog = supervisor.startWatchdog({log.get()}, std::move(beacon));
    superviseRank(supervisor, job, checks, *world, localRank, *log);
    supervisor.liftLimit();
    // The others listen for signs of life as long as they work.
    if (!failure.raised()) {
      RankLog::Doing doing(*log, Activity::ranks);
      world->barrier();
    }
    watchdog.reset();
  } catch (...) {
    supervisor.noteException(world ? world->rank : -1);
  }
  if (failure.raised()) {
    bool agreed = failure.rank() < 0 && world;
    // The launcher reports a lost site.
    if (!agreed || (world->rank == 0 && !supervisor.hasLostSites))
      supervisor.printFailure();
    if (!agreed && log)
      supervisor.leaveCalls({log.get()});
    watchdog.reset();
    // The others may wait for this rank for ever.
    if (!agreed)
      processes.abort(1);
  }
  // Processes that MPI has not connected are all rank 0 of a world of their
  // own.
  int code = supervisor.conclude(world && world->rank == 0 &&
                                 (world->size > 1 || launch.rank == 0));
  job.beacons.clear();
  world.reset();
  processes.leave();
  return code;
}

/// Returns the backend that --channel asks for.
static Backend withChannel(Backend backend, const Options &options,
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

int partita::runProgramOn(int argc, char **argv, const Program &program,
                          const Backend &backend) {
  return runProgramOn(argc, argv, Entries(program), backend, TargetChecks());
}

/// Returns the program against which options are checked. It has the metrics of
/// the entry that evaluates.
static Program withResultsOfEvaluation(const Entries &entries) {
  Program program = entries.first;
  const Program &evaluator = entries[entries.select(/*forTraining=*/false)[0]];
  for (auto result : {&Program::evalLoss, &Program::evalCorrect,
                      &Program::evalLabelRank, &Program::evalCrossEntropy})
    program.*result = evaluator.*result;
  program.evalSums = evaluator.evalSums;
  return program;
}

int partita::runProgramOn(int argc, char **argv, const Entries &entries,
                          const Backend &targets, const TargetChecks &checks) {
  const Program &program = entries.first;
  std::string executable = argc > 0 ? argv[0] : program.name;
  executable = executable.substr(executable.find_last_of('/') + 1);
  std::optional<Launch> launch = detectLaunch();
  bool speaks = !launch || launch->rank <= 0;
  Options options;
  Backend backend = targets;
  try {
    options = parseOptions(argc, argv, withResultsOfEvaluation(entries));
    if (!options.help.empty()) {
      if (speaks)
        std::fputs(options.help.c_str(), stdout);
      return 0;
    }
    if (options.libraries) {
      if (speaks)
        std::printf("%s\n",
                    describeLibraries(checks, backend.processes).c_str());
      return 0;
    }
    entries.check();
    if (options.listsData) {
      if (speaks)
        std::printf("%s\n", listData(entries, options).c_str());
      return 0;
    }
    if (options.listsReplicas) {
      for (int rank = 0; speaks && rank < program.ranks(); ++rank)
        std::printf("%d\n", replicaOf(program, rank));
      return 0;
    }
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
    reportToCaller(error.what());
    return 2;
  } catch (const std::exception &error) {
    if (speaks)
      std::fprintf(stderr, "%s: error: %s\n", executable.c_str(), error.what());
    reportToCaller(error.what());
    return 1;
  }
  SignalThread signals;
  Failure failure;
  Job job(entries, std::move(options), backend, failure);
  if (launch && backend.processes)
    return runAsProcess(executable, job, checks, *launch,
                        {argv + std::min(argc, 1), argv + argc});
  return runAsThreads(executable, job, checks);
}
