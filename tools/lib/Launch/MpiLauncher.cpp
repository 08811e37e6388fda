//===- MpiLauncher.cpp - Ranks on hosts, through mpirun -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Hosts share no file system. Each gets a working directory with the program,
// the inputs that it lacks, and a script that starts a rank there.
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Clock.h"
#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "tools/lib/Launch/Launcher.h"
#include "tools/lib/Launch/Mirror.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Program.h"
#include <filesystem>
#include <list>
#include <nlohmann/json.hpp>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;

namespace {

constexpr char kDescribeCpu[] =
    "echo $(uname -m) $(grep -m1 -E '^(flags|Features)' /proc/cpuinfo)";

/// The highest level of x86-64 that all descriptions have the flags of.
std::string commonLevel(const Words &cpus) {
  constexpr std::pair<const char *, const char *> kLevels[] = {
      {"x86-64-v2", "cx16 lahf_lm popcnt pni ssse3 sse4_1 sse4_2"},
      {"x86-64-v3", "avx avx2 bmi1 bmi2 f16c fma abm movbe xsave"},
      {"x86-64-v4", "avx512f avx512bw avx512cd avx512dq avx512vl"}};
  std::string best = "x86-64";
  for (auto [level, flags] : kLevels) {
    for (const std::string &cpu : cpus)
      for (llvm::StringRef flag : llvm::split(flags, ' '))
        if (!llvm::is_contained(llvm::split(cpu, ' '), flag))
          return best;
    best = level;
  }
  return best;
}

/// How the variables begin that ranks get from this environment. Which GPUs are
/// visible differs between hosts, so CUDA_VISIBLE_DEVICES is not among them.
constexpr const char *kForwarded[] = {"CUBLAS",
                                      "CUDA_DEVICE_ORDER=",
                                      "CUDA_LAUNCH_BLOCKING=",
                                      "CUDNN_",
                                      "FI_",
                                      "LD_LIBRARY_PATH=",
                                      "NCCL_",
                                      "OMP_",
                                      "PARTITA_",
                                      "UCX_"};

/// The arguments are in a script because mpirun would interpret some of them.
std::string startScript(const Flags &flags) {
  std::string script = "cd \"${0%/*}\" && echo $$ >> pids && exec env";
  for (char **variable = environ; *variable; ++variable)
    for (const char *prefix : kForwarded)
      if (llvm::StringRef(*variable).starts_with(prefix))
        script += " " + shellQuote(*variable);
  script += " ./train \"$@\"";
  for (const std::string &word : flags.words())
    script += " " + shellQuote(word);
  return script;
}

/// The variable that hides all GPUs but `taken`, which count those that are
/// visible now.
std::string visibleDevices(llvm::ArrayRef<int64_t> taken, bool isLocal) {
  llvm::SmallVector<llvm::StringRef> visible;
  if (const char *given = std::getenv("CUDA_VISIBLE_DEVICES"); given && isLocal)
    llvm::StringRef(given).split(visible, ',');
  std::string list;
  for (int64_t device : taken)
    list += (list.empty() ? "" : ",") + (size_t(device) < visible.size()
                                             ? visible[size_t(device)].str()
                                             : std::to_string(device));
  return "CUDA_VISIBLE_DEVICES=" + list;
}

Flags withAbsolutePaths(Flags flags) {
  for (Flag &flag : flags)
    if (flag.isInput() || flag.isOutput())
      flag.value = absolutePath(flag.value);
  return flags;
}

void requireProgram(const std::string &name, const std::string &package) {
  if (!llvm::sys::findProgramByName(name))
    throw Error("--hosts needs " + name + "; install it (Debian: " + package +
                ")");
}

const HostSlots &hostOfRankZero(const HostList &placement) {
  for (const HostSlots &host : placement)
    if (llvm::is_contained(host.ranks, 0))
      return host;
  return placement.front();
}

class MpiLauncher : public Launcher {
public:
  MpiLauncher(const Training &training, const RunDirectory &run);

  HostList hosts() const override { return remaining; }
  std::string cpuArch() override;
  int run(const HostList &placement, Flags flags) override;
  void cleanUp() override;

private:
  Connection &connectionTo(const HostSlots &host) {
    return *std::next(connections.begin(), host.node);
  }
  void connect(const HostSlots &host);
  void stageInput(const Flag &flag);
  void copyProgram(const HostSlots &slots, const std::string &program);
  void stageProgram(const HostSlots &slots, const Flags &flags);
  /// Runs a script, given by its path from the working directory, in each slot.
  Words mpirun(const HostList &placement, const std::string &script);
  void tryMpi(const HostSlots &host);
  int supervise(const HostList &placement, std::optional<Mirror> &mirror);
  void meanwhile();
  void dropLostHosts();

  const Training &training;
  const RunDirectory &directory;
  /// Of all hosts, in the order of --hosts.
  std::list<Connection> connections;
  HostList remaining;
  /// Inputs that some host has a copy of, by their path in working directories.
  Flags copied;

  std::optional<Process> job;
  std::chrono::steady_clock::time_point signalled;
};

MpiLauncher::MpiLauncher(const Training &training, const RunDirectory &run)
    : training(training), directory(run), remaining(training.hosts) {
  requireProgram("mpirun", "openmpi-bin");
  for (const HostSlots &host : remaining)
    connect(host);
  Flags flags = withAbsolutePaths(training.programFlags);
  // What a launcher that was killed has left.
  for (Connection &host : connections) {
    host.killRanks();
    if (Mirror mirror(host, flags, run); mirror.isUnfinished())
      mirror.finish();
  }
  for (const Flag &flag : flags)
    if (flag.isInput())
      stageInput(flag);
}

void MpiLauncher::connect(const HostSlots &host) {
  try {
    connections.emplace_back(host.name, training.remote, directory,
                             [this] { meanwhile(); });
  } catch (const Error &error) {
    throw Error(error.what() + ("; '" + training.remote.ssh) + " " + host.name +
                " true' must work without a password, or leave the host out of "
                "--hosts");
  }
  if (connections.back().isLocal)
    return;
  requireProgram("rsync", "rsync");
  if (connections.back().ask("command -v rsync || true").empty())
    throw Error("host " + host.name + " has no rsync; install it there");
  tryMpi(host);
}

void MpiLauncher::stageInput(const Flag &flag) {
  fs::path path = flag.value;
  std::string parent = "inputs/" + flag.name.substr(2);
  std::string staged = parent / path.filename(), quoted = shellQuote(staged);
  // The run directory may lie in the data, as with --data . by default.
  Words filter = {"--exclude=/" +
                  fs::path(directory.path())
                      .lexically_relative(path.parent_path())
                      .string() +
                  "/"};
  for (Connection &host : connections) {
    if (!fileExists(path) && !host.has(path))
      throw Error(flag.name + ": '" + flag.value +
                  "' exists neither here nor on host " + host.name);
    if (host.isLocal || !fileExists(path) || host.hasSame(path, filter)) {
      host.run("rm -rf " + parent + " && mkdir -p " + parent + " && ln -s " +
               shellQuote(path) + " " + quoted);
      continue;
    }
    training.say("copying", flag.value + " to " + host.name);
    host.run("mkdir -p " + parent + " && if [ -L " + quoted + " ]; then rm " +
             quoted + "; fi");
    host.push({path}, parent, {"--delete", "--chmod=u+w", filter.front()});
    copied.set({flag.name, staged});
  }
}

std::string MpiLauncher::cpuArch() {
  Process probe(Words{"sh", "-c", kDescribeCpu}, {/*captures=*/true});
  probe.wait(throwIfInterrupted);
  llvm::StringRef here = llvm::StringRef(probe.output).trim();
  llvm::StringRef family = here.split(' ').first;
  Words cpus;
  for (Connection &host : connections) {
    llvm::StringRef theirs =
        llvm::StringRef(cpus.emplace_back(host.ask(kDescribeCpu)))
            .split(' ')
            .first;
    if (theirs != family)
      throw Error("host " + host.name + " is " + theirs.str() + ", expected " +
                  family.str() + " like this host, which compiles the program");
  }
  if (llvm::all_equal(cpus) && cpus.front() == here)
    return "native";
  if (family != "x86_64")
    throw Error(
        "the hosts have different CPUs; give a --cpu-arch that all support");
  return commonLevel(cpus);
}

/// Whether the ranks of a host read a file of pretrained weights. Those of a
/// pipeline read their own stages', and rank 0 saves the frozen weights of all.
bool readsWeights(const HostSlots &host, const fs::path &link) {
  std::string path = link.parent_path() / "readers.json";
  Json readers;
  if (host.ranks.empty() || llvm::is_contained(host.ranks, 0) ||
      !fileExists(path) || parseJson(MappedFile(path).text(), readers))
    return true;
  const Json &ranks = memberOf(readers, link.filename().string());
  return !ranks.is_array() || llvm::any_of(ranks, [&](const Json &rank) {
    return llvm::is_contained(host.ranks, integerOf(rank).value_or(0));
  });
}

void MpiLauncher::copyProgram(const HostSlots &slots,
                              const std::string &program) {
  Connection &host = connectionTo(slots);
  host.push({program, program + ".src"}, ".",
            {"--checksum", "--exclude=weights-*.safetensors"});
  // Pretrained weights are large, and the host may have them or an earlier
  // copy.
  for (const auto &link : fs::directory_iterator(program + ".src")) {
    if (!link.is_symlink() || !readsWeights(slots, link.path()))
      continue;
    std::string weights = fs::read_symlink(link);
    std::string copy = shellQuote("train.src" / link.path().filename());
    if (host.hasSame(weights, {})) {
      host.run(("ln -sf " + shellQuote(weights)).append(" ").append(copy));
      continue;
    }
    training.say("copying", weights + " to " + host.name);
    host.run(
        ("if [ -L " + copy).append(" ]; then rm ").append(copy).append("; fi"));
    host.push({link.path()}, "train.src");
  }
}

void MpiLauncher::stageProgram(const HostSlots &slots, const Flags &flags) {
  Connection &host = connectionTo(slots);
  std::string program = directory.program();
  if (host.isLocal)
    host.run("ln -sf " + shellQuote(program) + " train");
  else
    copyProgram(slots, program);
  // A trial start finds missing libraries and instructions.
  host.run("printf %s " + shellQuote(startScript(flags)) +
           " > start && sh ./start --help > /dev/null && rm pids");
}

Words MpiLauncher::mpirun(const HostList &placement,
                          const std::string &script) {
  // Without tree spawn, only this host needs to log in to others.
  Words command = {"mpirun", "--allow-run-as-root", "--oversubscribe",
                   "--bind-to", "none"};
  auto set = [&](const char *name, const std::string &value) {
    command.insert(command.end(), {"--mca", name, value});
  };
  if (llvm::any_of(placement, [&](const HostSlots &host) {
        return !connectionTo(host).isLocal;
      }))
    set("plm_rsh_agent", training.remote.ssh);
  set("plm_rsh_no_tree_spawn", "1");
  set("orte_keep_fqdn_hostnames", "1");
  for (const HostSlots &host : placement) {
    command.insert(command.end(), {"-np", std::to_string(host.slots), "--host",
                                   printHosts({host}), "--wdir", "/"});
    if (!host.taken.empty())
      command.insert(command.end(),
                     {"/usr/bin/env",
                      visibleDevices(host.taken, connectionTo(host).isLocal)});
    command.insert(
        command.end(),
        {"/bin/sh", joinPath(connectionTo(host).directory, script), ":"});
  }
  command.pop_back();
  return command;
}

/// MPI may use another network than ssh, or be missing on the host.
void MpiLauncher::tryMpi(const HostSlots &host) {
  if (connectionTo(host).isLocal)
    return;
  Process trial(mpirun({host}, "/dev/null"), {/*captures=*/true});
  if (trial.waitAtMost(training.remote.timeout, [this] { meanwhile(); }) !=
      kSuccess)
    throw Error("mpirun cannot start a process on host " + host.name +
                (trial.output.empty() ? "" : ":\n") + trial.output);
}

void MpiLauncher::meanwhile() {
  if (!job)
    return throwIfInterrupted();
  // mpirun kills the ranks soon after SIGTERM, but only forwards SIGUSR1. It is
  // repeated because ranks that have yet to start would miss it.
  if (SignalWatch::pending() && secondsSince(signalled) > 10) {
    job->signal(SIGUSR1);
    signalled = std::chrono::steady_clock::now();
  }
}

int MpiLauncher::supervise(const HostList &placement,
                           std::optional<Mirror> &mirror) {
  Process &process = job.emplace(
      mpirun(placement, "start"),
      ProcessOptions{/*captures=*/false, SIGTERM, directory.lock()});
  auto isAlive = [&](const HostSlots &host) {
    return connectionTo(host).isAlive();
  };
  auto hasEndedRank = [&](const HostSlots &host) {
    return connectionTo(host).hasEndedRank();
  };
  // mpirun may wait for ever for a host that it cannot reach.
  std::optional<std::chrono::steady_clock::time_point> ending;
  for (; !process.poll() && llvm::all_of(placement, isAlive); sleepBriefly()) {
    if (llvm::none_of(placement, hasEndedRank))
      ending.reset();
    else if (!ending)
      ending = std::chrono::steady_clock::now();
    else if (secondsSince(*ending) > training.remote.timeout)
      break;
    meanwhile();
    try {
      if (mirror)
        mirror->update();
    } catch (const std::exception &error) {
      training.warn(std::string("cannot fetch the outputs of rank 0: ") +
                    error.what());
    }
  }
  // SIGTERM lets the ranks save, but crashes an mpirun that is already
  // aborting.
  if (!ending)
    process.signal(SIGTERM);
  return process.waitAtMost(/*seconds=*/5, [] {});
}

void MpiLauncher::dropLostHosts() {
  llvm::erase_if(remaining, [&](const HostSlots &host) {
    try {
      connectionTo(host).killRanks();
      tryMpi(host);
      return false;
    } catch (const Error &error) {
      training.warn("going on without " + host.name + ": " + error.what());
      return true;
    }
  });
}

int MpiLauncher::run(const HostList &placement, Flags flags) {
  auto endJob = llvm::make_scope_exit([&] { job.reset(); });
  flags = withAbsolutePaths(flags);
  for (Flag &flag : flags)
    if (flag.isInput())
      flag.value = copied.find(flag.name).value_or(flag.value);
  fs::remove(directory.mirrorMark());
  try {
    std::optional<Mirror> mirror;
    if (Connection &first = connectionTo(hostOfRankZero(placement));
        !first.isLocal) {
      training.say("mirroring", first.name + ":" + first.directory +
                                    "/outputs to this host");
      mirror.emplace(first, flags, directory).begin(flags);
    }
    for (const HostSlots &host : placement)
      stageProgram(host, flags);
    int code = supervise(placement, mirror);
    if (code != kSuccess)
      dropLostHosts();
    if (mirror)
      mirror->finish();
    return code;
  } catch (const HostLost &) {
    // Even a job that finished must run again if its outputs are incomplete.
    fs::remove(training.programFlags.find("--status").value_or(""));
    dropLostHosts();
    return kFailure;
  }
}

void MpiLauncher::cleanUp() {
  for (const HostSlots &each : remaining) {
    try {
      Connection &host = connectionTo(each);
      host.run("rm -rf " + shellQuote(host.directory));
    } catch (const Error &error) {
      training.warn(error.what());
    }
  }
}

} // namespace

std::unique_ptr<Launcher> makeMpiLauncher(const Training &training,
                                          const RunDirectory &run) {
  return std::make_unique<MpiLauncher>(training, run);
}

} // namespace partita::launch
