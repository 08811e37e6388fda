//===- Cluster.cpp - The hosts of a job, lost ones too --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/Cluster.h"
#include "runtime/base/Clock.h"
#include "runtime/io/File.h"
#include "tools/lib/Launch/Datasets.h"
#include "tools/lib/Launch/Launcher.h"
#include "tools/lib/Launch/Shipping.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;

/// The highest level of x86-64 that all descriptions have the flags of.
static std::string commonLevel(const Words &cpus) {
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
                                      "PYTHONPATH=",
                                      "UCX_"};

Cluster::Cluster(HostList given, const RemoteOptions &options,
                 const RunDirectory &run, bool asksGpus, bool measuresLinks,
                 std::function<void()> meanwhile, Flags flags)
    : hosts(std::move(given)), options(options), run(run), asksGpus(asksGpus),
      meanwhile(std::move(meanwhile)), flags(std::move(flags)),
      absences(hosts.size()),
      launcher(HostFacts::ofThisHost(/*asksGpus=*/false)) {
  for (const HostSlots &host : hosts)
    members.push_back(logIn(host));
  for (Member &member : members)
    provide(member);
  probed =
      probe(llvm::to_vector(llvm::make_pointer_range(members)), measuresLinks);
  for (const HostSlots &host : hosts)
    tryMpi(host);
}

Network Cluster::probe(llvm::ArrayRef<Member *> some, bool measures) const {
  try {
    return probeNetwork(some, measures);
  } catch (const HostLost &) {
    throw;
  } catch (const Error &error) {
    // Whoever has chosen a network for Open MPI may have closed that of the
    // hosts' names on purpose.
    if (!launcher.configuresMpi &&
        !std::getenv("OMPI_MCA_btl_tcp_if_include") &&
        !std::getenv("OMPI_MCA_btl_tcp_if_exclude"))
      throw;
    for (Member *member : some)
      member->interfaces.clear();
    return {{}, {}, error.what()};
  }
}

Member Cluster::logIn(const HostSlots &host) {
  Member member;
  try {
    member.connection =
        std::make_unique<Connection>(host.name, options, run, meanwhile);
  } catch (const Error &error) {
    throw Error(error.what() + ("; '" + options.ssh) + " " + host.name +
                " true' must work without a password, or leave the host out of "
                "--hosts");
  }
  Connection &connection = *member.connection;
  HostFacts &facts = member.facts = HostFacts::of(connection, asksGpus);
  if (connection.isLocal)
    return member;
  auto familyOf = [](const HostFacts &of) {
    return of.cpu.substr(0, of.cpu.find(' '));
  };
  if (familyOf(facts) != familyOf(launcher))
    throw Error("host " + host.name + " is " + familyOf(facts) + ", expected " +
                familyOf(launcher) +
                " like this host, which compiles the program");
  // The program and its source need this much, before any data or weights.
  constexpr double kLeastBytes = 64e6;
  connection.requireRoom(kLeastBytes, "the program");
  tryDatasets(connection, flags);
  return member;
}

void Cluster::provide(Member &member) {
  if (member.connection->isLocal)
    return;
  if (!dependencies)
    dependencies.emplace(mpi);
  if (member.providedFiles == dependencies->files().size())
    return;
  ship(*dependencies, *member.connection,
       /*needsGlibc=*/member.facts.glibc < launcher.glibc, options);
  member.providedFiles = dependencies->files().size();
}

std::string Cluster::cpuArch() const {
  Words cpus;
  for (const Member &member : members)
    cpus.push_back(member.facts.cpu);
  if (llvm::all_equal(cpus) && cpus.front() == launcher.cpu)
    return "native";
  if (!llvm::StringRef(launcher.cpu).starts_with("x86_64"))
    throw Error(
        "the hosts have different CPUs; give a --cpu-arch that all support");
  return commonLevel(cpus);
}

/// The arguments are in a script because mpirun would interpret some of them.
void Cluster::prepareStart(const HostSlots &host, const std::string &program,
                           const Words &arguments) {
  Connection &connection = connectionTo(host);
  std::string script =
      chooseInterfaces(host) + "cd \"${0%/*}\" && echo $$ >> pids && exec env";
  for (char **variable = environ; *variable; ++variable)
    for (const char *prefix : kForwarded)
      if (llvm::StringRef(*variable).starts_with(prefix))
        script += " " + shellQuote(*variable);
  script += std::string(" ") + kMemoryReportVariable + "=memory";
  if (!connection.isLocal) {
    dependencies->addLibrariesOf(program);
    provide(memberOf(host));
    script += std::string(" sh ") + kRunner;
  }
  script += " " + shellQuote("." / fs::path(program).filename()) + " \"$@\"";
  for (const std::string &word : arguments)
    script += " " + shellQuote(word);
  connection.run("printf %s " + shellQuote(script) + " > start");
}

/// This word stands for the daemon in the command that mpirun has for a host.
static const std::string kDaemon = "partita-daemon";

/// mpirun logs in through this script. It drops what mpirun puts around the
/// daemon's command, which assumes the same installation everywhere.
void Cluster::writeLoginScript(const HostList &placement,
                               bool namesInterfaces) {
  std::string script = "host=$1; shift; words=$*; words=${words#*" + kDaemon +
                       " }; words=${words% )*}\ncd " +
                       shellQuote(fs::current_path()) + "\ncase $host in\n";
  for (const HostSlots &host : placement) {
    const Connection &connection = connectionTo(host);
    if (connection.isLocal)
      continue;
    // The last value of a parameter counts.
    std::string arguments = " \"$@\"";
    if (namesInterfaces)
      for (const std::string &word :
           mpi.option(OpenMpi::daemonInterfaces,
                      llvm::join(memberOf(host).interfaces, ",")))
        arguments += " " + shellQuote(word);
    Words command = connection.login(
        "exec sh " + shellQuote(joinPath(connection.directory, kRunner)) + " " +
        fs::path(mpi.daemon).filename().string() + arguments);
    script += shellQuote(host.name) + ") exec";
    for (const std::string &word : command)
      script += " " + shellQuote(word);
    script += "\" sh $words\";;\n";
  }
  writeFile(run.scripts() + "/login", script + "esac\nexit 255\n");
}

HostList Cluster::remaining() const {
  HostList list = hosts;
  llvm::erase_if(
      list, [&](const HostSlots &host) { return absences[host.node].isLost; });
  return list;
}

Words Cluster::mpirun(
    const HostList &placement, const std::string &script,
    const std::function<Words(const HostSlots &)> &variablesOf) {
  // mpirun splits the login command at spaces, so it gets a relative path. If
  // it were itself called by its path, it would impose that on all ranks.
  Words command = {"sh",
                   "-c",
                   "cd \"$0\" && PATH=$1:$PATH && shift && exec mpirun \"$@\"",
                   run.scripts(),
                   fs::path(mpi.mpirun).parent_path(),
                   "--allow-run-as-root",
                   "--oversubscribe",
                   "--bind-to",
                   "none"};
  auto set = [&](OpenMpi::Parameter parameter, const std::string &value) {
    llvm::append_range(command, mpi.option(parameter, value));
  };
  set(OpenMpi::loginCommand, "sh ./login");
  set(OpenMpi::daemonCommand, kDaemon);
  // Without tree spawn, only this host needs to log in to others.
  set(OpenMpi::noTreeSpawn, "1");
  set(OpenMpi::keepHostNames, "1");
  // One list serves all daemons of Open MPI 4, which ignore the names that they
  // lack. Those of Open MPI 5 crash on them, so each gets its own.
  std::set<std::string> interfaces = probed.ownInterfaces;
  bool isChosen = launcher.configuresMpi ||
                  std::getenv("OMPI_MCA_oob_tcp_if_include") ||
                  std::getenv("OMPI_MCA_oob_tcp_if_exclude");
  for (const HostSlots &host : placement) {
    const Member &member = memberOf(host);
    if (!mpi.hasPrrte || connectionTo(host).isLocal)
      interfaces.insert(member.interfaces.begin(), member.interfaces.end());
    isChosen |= member.facts.configuresMpi || member.interfaces.empty();
  }
  writeLoginScript(placement, !isChosen && mpi.hasPrrte);
  if (!isChosen && !interfaces.empty())
    set(OpenMpi::daemonInterfaces, llvm::join(interfaces, ","));
  for (const HostSlots &host : placement) {
    command.insert(command.end(), {"-np", std::to_string(host.slots), "--host",
                                   printHosts({host}), "--wdir", "/"});
    if (Words variables = variablesOf ? variablesOf(host) : Words();
        !variables.empty()) {
      command.emplace_back("/usr/bin/env");
      llvm::append_range(command, variables);
    }
    command.insert(
        command.end(),
        {"/bin/sh", joinPath(connectionTo(host).directory, script), ":"});
  }
  command.pop_back();
  return command;
}

std::string Cluster::chooseInterfaces(const HostSlots &host) {
  const Member &member = memberOf(host);
  std::string names = llvm::join(member.interfaces, ","), script;
  if (!names.empty() && !member.facts.configuresMpi)
    script +=
        "[ -n \"$OMPI_MCA_btl_tcp_if_include$OMPI_MCA_btl_tcp_if_exclude\" ] "
        "|| export OMPI_MCA_btl_tcp_if_include=" +
        shellQuote(names) + "\n";
  // Without the equals sign, NCCL takes the names as prefixes.
  if (!names.empty() && !member.facts.configuresNccl)
    script += "[ -n \"$NCCL_SOCKET_IFNAME\" ] || export NCCL_SOCKET_IFNAME=" +
              shellQuote("=" + names) + "\n";
  return script;
}

/// MPI may use another network than ssh.
void Cluster::tryMpi(const HostSlots &host) {
  if (connectionTo(host).isLocal)
    return;
  HostSlots one = host;
  one.slots = 1;
  // Open MPI 5 hangs now and then with a healthy host, so one failure proves
  // nothing. The first wait is short, so that a lost host costs little more.
  std::string output;
  for (double seconds : {options.timeout / 4, options.timeout}) {
    Process trial(mpirun({one}, "/dev/null"), {/*captures=*/true});
    if (trial.waitAtMost(seconds, meanwhile) == kSuccess)
      return;
    output = trial.output;
  }
  throw Error("mpirun cannot start a process on host " + host.name +
              "; this host must accept its TCP "
              "connections on ports 1024 to 65535" +
              (output.empty() ? "" : ":\n") + output);
}

Words Cluster::dropLostHosts() {
  Words warnings;
  for (const HostSlots &host : remaining())
    try {
      connectionTo(host).killRanks();
      tryMpi(host);
    } catch (const Error &error) {
      warnings.push_back("going on without " + host.name + ": " + error.what());
      Absence &absence = absences[host.node];
      absence = {true, 2 * absence.waitSeconds,
                 std::chrono::steady_clock::now(), nullptr};
    }
  return warnings;
}

bool Cluster::tryToReturn(const HostSlots &host) {
  try {
    Member member = logIn(host);
    provide(member);
    member.connection->killRanks();
    std::vector<Member *> all = {&member};
    for (const HostSlots &other : remaining())
      all.push_back(&memberOf(other));
    probe(all, /*measures=*/false);
    memberOf(host) = std::move(member);
    tryMpi(host);
    return true;
  } catch (const Error &) {
    return false;
  }
}

std::optional<std::string> Cluster::takeBackLostHost() {
  constexpr double kLongestWait = 600;
  for (auto [host, absence] : llvm::zip(hosts, absences)) {
    double waited = secondsSince(absence.since);
    if (!absence.isLost || waited < std::min(absence.waitSeconds, kLongestWait))
      continue;
    if (!absence.login)
      absence.login = std::make_unique<Process>(
          connectionTo(host).login("true"), ProcessOptions{/*captures=*/true});
    std::optional<int> code = absence.login->poll();
    if (!code && waited < absence.waitSeconds + options.timeout)
      continue;
    absence.login.reset();
    if (code == kSuccess && tryToReturn(host)) {
      absence.isLost = false;
      return host.name;
    }
    // A login is cheap, but the trials that follow it hold up the supervision.
    absence.waitSeconds *= code == kSuccess ? 2 : 1;
    absence.since = std::chrono::steady_clock::now();
  }
  return std::nullopt;
}

Words Cluster::cleanUp() {
  Words warnings;
  for (const HostSlots &host : remaining())
    try {
      // A replica of DiLoCo needs its last state if the run is continued.
      Connection &connection = connectionTo(host);
      Words states;
      if (!connection.isLocal)
        states = connection.askLines("ls -d " + std::string(kRemoteSites) +
                                     "/step-* 2>/dev/null; true");
      if (states.empty()) {
        connection.run("rm -rf " + shellQuote(connection.directory));
        continue;
      }
      connection.run(
          "mv " + shellQuote(states.back()) +
          " . && for each in *; do "
          "case $each in step-*) ;; *) rm -rf \"$each\" ;; esac; done && "
          "mkdir " +
          kRemoteSites + " && mv step-* " + kRemoteSites);
      warnings.push_back("host " + host.name +
                         " keeps the last state of its "
                         "replica in " +
                         connection.directory +
                         "; remove that unless you continue the run");
    } catch (const Error &error) {
      warnings.emplace_back(error.what());
    }
  return warnings;
}

} // namespace partita::launch
