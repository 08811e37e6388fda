//===- Doctor.cpp - partita doctor ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "DoctorModel.h"
#include "HostOptions.h"
#include "codegen/Program/LinkFile.h"
#include "runtime/base/HostShare.h"
#include "tools/lib/Launch/Survey.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/JSON.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Program.h"
#include "llvm/Support/Regex.h"

namespace partita::driver {

using llvm::StringRef;

namespace {

std::string contentOf(const std::string &path) {
  auto file = llvm::MemoryBuffer::getFile(path);
  return file ? (*file)->getBuffer().str() : "";
}

/// Replaces `word` where no letter or digit stands beside it.
void replaceWord(std::string &text, const std::string &word,
                 const std::string &by) {
  for (size_t at = 0;
       word.size() > 1 && (at = text.find(word, at)) != std::string::npos;) {
    bool isWhole = (at == 0 || !llvm::isAlnum(text[at - 1])) &&
                   !llvm::isAlnum(text[at + word.size()]);
    if (isWhole)
      text.replace(at, word.size(), by);
    at += isWhole ? by.size() : 1;
  }
}

class Doctor {
public:
  Doctor(launch::HostList hosts, launch::RemoteOptions remote,
         std::string folder)
      : hosts(std::move(hosts)), remote(std::move(remote)),
        folder(std::move(folder)) {}

  /// Returns whether all checks have passed.
  bool run(const std::string &target);
  /// Returns the log of all checks, without names and addresses.
  std::string report() const;

private:
  /// Runs a program for at most five minutes, logs what it prints, and returns
  /// the line that tells why it has failed, or "".
  std::string call(const Words &command);
  bool conclude(StringRef check, const std::string &fault,
                const std::string &found = "");
  /// Trains the tiny model, and returns its losses or none.
  std::vector<double> train(const std::string &name, Words flags);
  Words clusterFlags(const launch::Survey &survey,
                     const std::string &machineFile) const;

  launch::HostList hosts;
  launch::RemoteOptions remote;
  std::string folder, log = "partita " PARTITA_VERSION "\n";
};

std::string Doctor::call(const Words &command) {
  constexpr unsigned kLongestSeconds = 300;
  std::string output = folder + "/output", trouble;
  std::optional<StringRef> streams[] = {StringRef(""), output, output};
  llvm::consumeError(llvm::errorCodeToError(llvm::sys::fs::remove(output)));
  int code = llvm::sys::ExecuteAndWait(
      command.front(), std::vector<StringRef>(command.begin(), command.end()),
      std::nullopt, streams, kLongestSeconds, 0, &trouble);
  std::string text = contentOf(output);
  log += text + trouble + "\n";
  if (code == 0)
    return "";
  for (StringRef line : llvm::split(text, '\n'))
    if (line.contains("error: "))
      return line.split("error: ").second.str();
  return trouble.empty() ? "exit code " + std::to_string(code) : trouble;
}

bool Doctor::conclude(StringRef check, const std::string &fault,
                      const std::string &found) {
  std::string line = llvm::formatv("{0,-10}{1}\n", check,
                                   !fault.empty()  ? "FAILED: " + fault
                                   : found.empty() ? "ok"
                                                   : "ok: " + found);
  log += line + "\n";
  llvm::outs() << line;
  llvm::outs().flush();
  return fault.empty();
}

std::vector<double> Doctor::train(const std::string &name, Words flags) {
  static int anchor;
  std::string run = folder + "/" + name;
  flags.insert(flags.begin(),
               {llvm::sys::fs::getMainExecutable(nullptr, &anchor), "train",
                folder + "/doctor.onnx", "--synthetic", "--steps=5", "--lr=0.1",
                "--max-restarts=0", "--search=off", "--run-dir=" + run,
                "--cache-dir=" + folder + "/cache"});
  std::vector<double> losses;
  std::string fault = call(flags);
  if (fault.empty())
    fault = call({run + "/program/train", "--libraries"});
  if (!conclude(name, fault))
    return losses;
  std::string metrics = contentOf(run + "/metrics.jsonl");
  for (StringRef line : llvm::split(metrics, '\n'))
    if (auto row = llvm::expectedToOptional(llvm::json::parse(line));
        row && row->getAsObject())
      if (std::optional<double> loss = row->getAsObject()->getNumber("loss"))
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
  Words names;
  for (const launch::HostSlots &host : hosts)
    names.push_back(host.slots ? launch::printHosts({host}) : host.name);
  flags.push_back("--hosts=" + llvm::join(names, ","));
  flags.push_back("--host-timeout=" + std::to_string(remote.timeout));
  if (!remote.ssh.empty())
    flags.push_back("--ssh=" + remote.ssh);
  if (!remote.directory.empty())
    flags.push_back("--remote-dir=" + remote.directory);
  return flags;
}

bool Doctor::run(const std::string &target) {
  for (const char *tool : {"c++", "nvcc", "mpirun"})
    if (std::string path = codegen::findClusterTool(tool); !path.empty())
      call({path, "--version"});
  llvm::Expected<launch::Survey> survey = launch::surveyHosts(
      hosts, remote,
      target.empty() ? std::nullopt : std::optional(target == "cuda"));
  if (survey)
    log += survey->machineFile + llvm::join(survey->notes, "\n") + "\n";
  bool areHostsSound =
      conclude("hosts", survey ? "" : toString(survey.takeError()));
  if (!writeFile(folder + "/doctor.onnx", [](auto &os) { os << tinyModel(); }))
    return false;
  std::vector<double> expected = train("cpu", {});
  if (!areHostsSound || expected.empty() || (hosts.empty() && !survey->hasGpus))
    return areHostsSound && !expected.empty();
  std::string machineFile = folder + "/machine.yaml";
  if (!writeFile(machineFile, [&](auto &os) { os << survey->machineFile; }))
    return false;
  std::vector<double> found = train(survey->hasGpus ? "gpus" : "cluster",
                                    clusterFlags(*survey, machineFile));
  if (found.empty())
    return false;
  constexpr double kTolerance = 1e-4;
  double worst = found.size() == expected.size() ? 0 : HUGE_VAL;
  for (auto [a, b] : llvm::zip(found, expected))
    worst = std::max(worst, std::abs(a - b) / b);
  std::string text =
      llvm::formatv("they differ from those of one CPU rank by {0:E1}", worst);
  return conclude("losses", worst <= kTolerance ? "" : text, text);
}

std::string Doctor::report() const {
  std::string text = log;
  auto variable = [](const char *name) {
    return StringRef(std::getenv(name)).str();
  };
  // Longer texts go first, as they may hold the shorter ones.
  replaceWord(text, remote.ssh, "SSH");
  replaceWord(text, remote.directory, "REMOTE-DIR");
  replaceWord(text, folder, "TEMPORARY");
  replaceWord(text, variable("HOME"), "~");
  for (const launch::HostSlots &host : hosts)
    replaceWord(text, host.name, "HOST-" + std::to_string(host.node + 1));
  replaceWord(text, hostName(), "THIS-HOST");
  replaceWord(text, variable("USER"), "USER");
  for (auto [pattern, by] :
       {std::pair("([0-9]{1,3}\\.){3}[0-9]{1,3}", "ADDRESS"),
        std::pair("/(home|Users)/[^/ ]+", "~")})
    for (llvm::Regex regex(pattern); regex.match(text);)
      text = regex.sub(by, text);
  return text;
}

} // namespace

int runDoctor(const Words &words) {
  Command line(
      "doctor", "[--hosts HOST,...] [-o FILE]",
      "Checks an installation: detects the hosts, trains a tiny model on one "
      "CPU rank and on all devices, and compares the losses. Writes a "
      "file for a bug report, which has no host names, addresses, user names "
      "or environment variables.");
  std::string output = "partita-doctor.txt", target;
  line.text("-o", "FILE", "the report (default partita-doctor.txt)", output,
            CommandLine::Path::outputFile);
  line.choice("--target", {"cpu", "cuda"},
              "the devices to check (default: cuda if all hosts have GPUs)",
              target);
  launch::HostList hosts;
  launch::RemoteOptions remote;
  addHostOptions(
      line,
      "check these hosts, with N ranks each (default: this host, and all GPUs)",
      hosts, remote);
  if (std::optional<int> code = line.parse(words))
    return *code;
  if (!line.operands.empty())
    return line.usageError("found '" + line.operands.front() +
                           "', expected no operand");
  llvm::SmallString<128> folder;
  if (std::error_code error =
          llvm::sys::fs::createUniqueDirectory("partita-doctor", folder))
    return fail("cannot create a temporary directory: " + error.message());
  auto remove = llvm::make_scope_exit([&] {
    llvm::consumeError(
        llvm::errorCodeToError(llvm::sys::fs::remove_directories(folder)));
  });
  Doctor doctor(hosts, remote, folder.c_str());
  bool isSound = doctor.run(target);
  bool isWritten =
      writeOutput("report", output, [&](auto &os) { os << doctor.report(); });
  return exitCode(isSound && isWritten);
}

} // namespace partita::driver
