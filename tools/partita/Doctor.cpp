//===- Doctor.cpp - partita doctor ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "GpuTarget.h"
#include "HostOptions.h"
#include "codegen/Program/LinkFile.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "runtime/io/Json.h"
#include "tools/doctor/MemoryReport.h"
#include "tools/doctor/Models.h"
#include "tools/doctor/Sanitizer.h"
#include "tools/doctor/ScriptTrial.h"
#include "tools/doctor/TimedSteps.h"
#include "tools/doctor/Trials.h"
#include "tools/frontend/Version.h"
#include "tools/launcher/Hosts/GpuAdvice.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"
#include <nlohmann/json.hpp>

namespace partita::driver {

using llvm::StringRef;
using Stage = doctor::TrialOptions::Stage;

namespace {

struct Doctor {
  /// Checks the hosts, and trains one model on all their devices.
  void checkInstallation();
  /// Runs the trials on this host.
  void checkInFull();

  launch::HostList hosts;
  launch::RemoteOptions remote;
  bool areSites = false;
  std::string folder, target;
  /// The report's file, beside which the calibration goes.
  std::string output = "partita-doctor.txt";
  double profileMinutes = 2;
  doctor::TrialOptions trials;
  doctor::Log log{frontend::describeVersion() + "\n"};

private:
  /// Returns false if no program can be built for the GPUs of the trials.
  bool checkToolchain();
  /// Measures the GPUs' kernels and links, and keeps the file.
  void calibrate();
  std::optional<launch::Survey> survey(const launch::HostList &surveyed);
  /// Returns false, after saying why, if no run could use the hosts' GPUs.
  bool admits(const launch::Survey &found, bool isHere);
  /// Trains the tiny model, and returns its losses or none.
  std::vector<double> train(const std::string &name, Words flags);
  Words clusterFlags(const launch::Survey &survey,
                     const std::string &machineFile) const;

  bool hasJudgedThisHost = false;
};

} // namespace

std::optional<launch::Survey> Doctor::survey(const launch::HostList &surveyed) {
  llvm::Expected<launch::Survey> found = launch::surveyHosts(
      surveyed, remote,
      target.empty() ? std::nullopt : std::optional(target == "cuda"),
      areSites ? launch::Reach::sites : launch::Reach::direct,
      /*needsNccl=*/true);
  if (!found) {
    if (std::string fault = toString(found.takeError());
        !llvm::is_contained(log.failedChecks, "hosts"))
      log.conclude("hosts", fault);
    return std::nullopt;
  }
  if (!writeFile(folder + "/machine.yaml",
                 [&](auto &os) { os << found->machineFile; }))
    log.conclude("hosts", "cannot write the machine file");
  return *found;
}

bool Doctor::admits(const launch::Survey &found, bool isHere) {
  // A login node may have nvidia-smi and no GPU, and still trains on its CPU.
  for (const launch::DetectedHost &host : found.hosts)
    if (!host.facts.complaint.empty())
      log.say("note", "no GPU is used, because nvidia-smi fails: " +
                          host.facts.complaint);
  if (!found.hasGpus)
    return true;
  using Start = launch::GpuUse::Start;
  launch::GpuUse use{isHere ? Start::here : Start::hosts};
  use.build.target = codegen::Target::cuda;
  launch::GpuVerdict verdict = launch::judgeGpus(found.hosts, use);
  // With --full, this host is surveyed twice.
  if (!isHere || !std::exchange(hasJudgedThisHost, true)) {
    for (const std::string &note : verdict.notes)
      log.say("note", note);
    if (!verdict.refusal.empty())
      log.conclude("gpus", verdict.refusal);
  }
  return verdict.refusal.empty();
}

std::vector<double> Doctor::train(const std::string &name, Words flags) {
  std::string run = folder + "/" + name;
  flags.insert(flags.begin(),
               {"train", folder + "/doctor.onnx", "--synthetic", "--steps=5",
                "--lr=0.1", "--max-restarts=0", "--search=off",
                "--run-dir=" + run, "--cache-dir=" + folder + "/cache"});
  std::vector<double> losses;
  std::string fault = log.add(doctor::executePartita(flags));
  if (fault.empty())
    fault = log.add(doctor::execute({run + "/program/train", "--libraries"}));
  if (!log.conclude(name, fault))
    return losses;
  std::string metrics = doctor::contentOf(run + "/metrics.jsonl");
  for (StringRef line : llvm::split(metrics, '\n'))
    if (auto loss = realOf(memberOf(jsonOrNull(line), "loss")))
      losses.push_back(*loss);
  return losses;
}

Words Doctor::clusterFlags(const launch::Survey &survey,
                           const std::string &machineFile) const {
  // Without a search, all devices of the file train data parallel.
  Words flags = {"--machine=" + machineFile,
                 "--ranks=" + std::to_string(survey.devices),
                 survey.hasGpus ? "--target=cuda" : "--target=cpu"};
  if (hosts.empty())
    return flags;
  // With plain SGD, an average after every step equals exact training.
  if (areSites)
    llvm::append_values(flags, "--sync=diloco", "--mix-every=1",
                        "--mix-delay=0", "--outer-lr=1", "--outer-momentum=0");
  Words names;
  for (const launch::HostSlots &host : hosts)
    names.push_back(host.slots ? launch::printHosts({host}) : host.name);
  flags.push_back("--hosts=" + llvm::join(names, ","));
  flags.push_back("--host-timeout=" + std::to_string(remote.timeout));
  if (remote.trustsNetwork)
    flags.emplace_back("--trust-network");
  if (!remote.ssh.empty())
    flags.push_back("--ssh=" + remote.ssh);
  if (!remote.directory.empty())
    flags.push_back("--remote-dir=" + remote.directory);
  return flags;
}

void Doctor::checkInstallation() {
  for (const char *tool : {"c++", "nvcc", "mpirun"})
    if (std::string path = codegen::findClusterTool(tool); !path.empty())
      log.add(doctor::execute({path, "--version"}));
  std::optional<launch::Survey> devices = survey(hosts);
  if (devices) {
    log.add(devices->machineFile + llvm::join(devices->notes, "\n"));
    log.conclude("hosts", "");
    if (!admits(*devices, hosts.empty()))
      devices.reset();
  }
  if (!writeFile(folder + "/doctor.onnx",
                 [](auto &os) { os << doctor::classifier(); })) {
    log.conclude("cpu", "cannot write the model");
    return;
  }
  std::vector<double> expected = train("cpu", {});
  if (!devices || expected.empty() || (hosts.empty() && !devices->hasGpus))
    return;
  std::vector<double> found =
      train(devices->hasGpus ? "gpus" : "cluster",
            clusterFlags(*devices, folder + "/machine.yaml"));
  if (found.empty())
    return;
  constexpr double kTolerance = 1e-4;
  double worst = found.size() == expected.size() ? 0 : HUGE_VAL;
  for (auto [a, b] : llvm::zip(found, expected))
    worst = std::max(worst, std::abs(a - b) / b);
  std::string text =
      llvm::formatv("they differ from those of one CPU rank by {0:E1}", worst);
  log.conclude("losses", worst <= kTolerance ? "" : text, text);
}

bool Doctor::checkToolchain() {
  if (!trials.selects("toolchain"))
    return true;
  codegen::BuildOptions build;
  build.target = codegen::Target::cuda;
  build.archs.clear();
  for (int each : trials.architectures)
    build.archs.push_back("sm_" + std::to_string(each));
  std::string fault = toString(codegen::checkGpuArchs(build));
  if (fault.empty())
    fault = toString(codegen::buildInputs(build).takeError());
  return log.conclude("toolchain", fault);
}

/// Returns false for a report that goes to stdout, a pipe or a device.
static bool isPlainFile(const std::string &path) {
  return path != "-" &&
         (!llvm::sys::fs::exists(path) || llvm::sys::fs::is_regular_file(path));
}

void Doctor::calibrate() {
  constexpr const char *kName = "calibration";
  if (trials.architectures.empty() || !trials.selects(kName))
    return;
  if (profileMinutes == 0)
    return log.say(kName, "left out: --profile-minutes is 0");
  if (!isPlainFile(output))
    return log.say(kName, "left out: the report is no file");
  llvm::SmallString<128> path(output);
  llvm::sys::path::replace_extension(path, "calibration.json");
  // An earlier report's measurements must not mix with these.
  const std::string fresh = folder + "/calibration.json";
  Words names;
  for (int each : trials.architectures)
    names.push_back("sm_" + std::to_string(each));
  std::string fault = log.add(doctor::executePartita(
      {"profile", "--target=cuda", "--arch=" + llvm::join(names, ","),
       "--minutes=" + std::to_string(profileMinutes), "-o", fresh}));
  if (fault.empty() && !writeFile(path.c_str(), [&](auto &os) {
        os << doctor::contentOf(fresh);
      }))
    fault = "cannot write the file";
  log.conclude(kName, fault, llvm::sys::path::filename(path).str());
}

void Doctor::checkInFull() {
  // Ranks of the CPU target share the cores, and programs that are only built
  // need no device.
  trials.devices = INT64_MAX;
  if (trials.last == Stage::programs && !checkToolchain())
    return;
  if (trials.last != Stage::results)
    return runTrials(trials, log);
  std::optional<launch::Survey> here = survey({});
  if (!here || !admits(*here, /*isHere=*/true))
    return;
  if (here->hasGpus) {
    trials.devices = here->devices;
    auto machines = cost::readMachines(here->machineFile, "machine.yaml");
    if (!machines) {
      log.conclude("hosts", toString(machines.takeError()));
      return;
    }
    for (const std::string &name :
         architecturesOf(machines->front(), codegen::BuildOptions().archs))
      trials.architectures.push_back(codegen::numberOfArch(name));
    const cost::DeviceKind &first = machines->front().groups.front().kind;
    trials.peak = first.flops;
    trials.halfPeak = first.flops * std::max(first.tensorCores.half, 1.0);
  }
  runTrials(trials, log);
  // The trial's script would keep such a GPU from its own ranks.
  if (llvm::none_of(here->hosts.front().facts.gpus, [](const launch::Gpu &gpu) {
        return gpu.mode == launch::Gpu::Mode::exclusive;
      }))
    tryScript(trials, log);
  else if (here->hasGpus && trials.selects("script"))
    log.say("script", "left out: the GPU is in exclusive mode");
  measureMemory(trials, folder + "/machine.yaml", log);
  timeSteps(trials, folder + "/machine.yaml", log);
  calibrate();
}

/// Returns what is wrong with a pattern of --only, or "".
static std::string checkPattern(const std::string &pattern) {
  doctor::TrialOptions one;
  one.patterns = {pattern};
  Words names;
  for (const doctor::Trial &trial : doctor::allTrials())
    names.push_back(trial.name.str());
  llvm::append_values(names, "toolchain", doctor::kSanitizerCheck, "script",
                      doctor::kMemoryCheck, "step", "unet", "calibration");
  if (llvm::any_of(names, [&](StringRef name) { return one.selects(name); }))
    return "";
  return "--only: '" + pattern + "' matches none of " + llvm::join(names, ", ");
}

int runDoctor(const Words &words) {
  Command line(
      "doctor", "[--full] [--hosts HOST,...] [-o FILE]",
      "Checks an installation: detects the hosts, trains a tiny model on one "
      "CPU rank and on all devices, and compares the losses. Writes a "
      "file for a bug report, which has no host names, addresses, user names "
      "or environment variables.");
  Doctor doctor;
  const std::string &output = doctor.output;
  std::string architecture, sources;
  line.text("-o", "FILE", "the report (default partita-doctor.txt)",
            doctor.output, CommandLine::Path::outputFile);
  line.choice("--target", {"cpu", "cuda"},
              "the devices to check (default: cuda if all hosts have GPUs)",
              doctor.target);
  addHostOptions(
      line,
      "check these hosts, with N ranks each (default: this host, and all GPUs)",
      doctor.hosts, doctor.remote);
  line.toggle("--sites",
              "check the hosts for DiLoCo, which needs only ssh to each",
              doctor.areSites);
  line.heading("Trials");
  bool isFull = false;
  line.toggle("--full",
              "also train with every GPU kernel implementation and every kind "
              "of plan on this host, compare with the CPU target, measure the "
              "memory used beyond the planned tensors, time a decoder and a "
              "U-Net, and calibrate the GPUs",
              isFull);
  line.option("--only", "PATTERN",
              "run only the trials that match, such as 'attention-*'; may be "
              "repeated",
              [&](const std::string &pattern) {
                doctor.trials.patterns.push_back(pattern);
                return checkPattern(pattern);
              })
      .repeatable();
  // No command of the doctor may take more than five minutes.
  line.number("--profile-minutes", "N",
              "minutes for calibrating the GPUs; the calibration is written "
              "beside the report; 0 skips it (default 2)",
              doctor.profileMinutes, /*low=*/0, /*high=*/3);
  line.text("--build-for", "ARCH",
            "only build the trials' programs, for a GPU such as sm_75 that "
            "this host need not have",
            architecture);
  line.text("--sources", "DIR",
            "with --build-for: write their sources and the CPU's results to "
            "DIR instead",
            sources, CommandLine::Path::outputDirectory);
  line.leadWith({"--full", "--target", "--hosts", "-o"});
  if (std::optional<int> code = line.parse(words))
    return *code;
  if (!line.operands.empty())
    return line.usageError("found '" + line.operands.front() +
                           "', expected no operand");
  if (doctor.areSites && doctor.hosts.empty())
    return line.usageError("--sites needs --hosts");
  if (!sources.empty() && architecture.empty())
    return line.usageError("--sources needs --build-for, such as sm_80");
  if (!architecture.empty()) {
    int number = codegen::numberOfArch(architecture);
    if (number == 0)
      return line.usageError("--build-for: found '" + architecture +
                             "', expected an architecture such as sm_75");
    if (doctor.target == "cpu" || !doctor.hosts.empty())
      return line.usageError("--build-for builds for a GPU and runs nothing, "
                             "so leave out --target cpu and --hosts");
    doctor.trials.architectures = {number};
    doctor.trials.last = sources.empty() ? Stage::programs : Stage::sources;
  }
  llvm::SmallString<128> folder;
  if (std::error_code error = makeTemporaryFolder("partita-doctor", folder))
    return fail("cannot create a temporary directory: " + error.message());
  auto remove = llvm::make_scope_exit([&] {
    llvm::consumeError(
        llvm::errorCodeToError(llvm::sys::fs::remove_directories(folder)));
  });
  doctor.folder = folder.c_str();
  doctor.trials.folder = sources.empty() ? doctor.folder : sources;
  if (!makeDirectory(doctor.trials.folder))
    return kFailure;
  auto report = [&](llvm::raw_ostream &os) {
    os << doctor.log.anonymous(doctor.hosts, doctor.remote, doctor.folder);
  };
  // A check that hangs or is killed leaves all that came before it.
  if (isPlainFile(output))
    doctor.log.onLine = [&, canWrite = true]() mutable {
      canWrite = canWrite && writeFile(output, report);
    };
  bool isPart = !architecture.empty() || !doctor.trials.patterns.empty();
  if (isFull || isPart)
    doctor.log.width = 24;
  if (!isPart)
    doctor.checkInstallation();
  if (isFull || isPart)
    doctor.checkInFull();
  Words failed = doctor.log.failedChecks;
  if (isFull && !failed.empty())
    doctor.log.say("failed", llvm::join(failed, ", "));
  bool isWritten = writeOutput("report", output, report);
  return exitCode(failed.empty() && isWritten);
}

} // namespace partita::driver
