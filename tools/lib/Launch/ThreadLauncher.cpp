//===- ThreadLauncher.cpp - Ranks as threads of one process ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "tools/lib/Launch/Launcher.h"
#include "tools/lib/Launch/Process.h"
#include <filesystem>
#include <fstream>

namespace partita::launch {

Words variablesFor(llvm::ArrayRef<Gpu> gpus) {
  std::string list;
  for (const Gpu &gpu : gpus)
    list += (list.empty() ? "" : ",") + gpu.id;
  return {"CUDA_VISIBLE_DEVICES=" + list, "CUDA_DEVICE_ORDER=PCI_BUS_ID"};
}

namespace {

class ThreadLauncher : public Launcher {
public:
  ThreadLauncher(const Training &training, const RunDirectory &run)
      : training(training), directory(run),
        facts(HostFacts::ofThisHost(training.pipeline.forGpus)) {}

  std::vector<DetectedHost> detectedHosts() override {
    const PipelineOptions &options = training.pipeline;
    return {{"this host", facts,
             std::max<int64_t>(planner::ranksAskedFor(options), 1) +
                 options.merged().extraRanks()}};
  }

  Ending run(const HostList &, llvm::ArrayRef<int64_t> devices,
             Flags flags) override {
    // Whatever a host still holds of this run becomes stale.
    std::filesystem::remove(directory.mirrorMark());
    std::string report = directory.path() + "/.partita/memory";
    std::filesystem::remove(report);
    Words command = {"env", kMemoryReportVariable + ("=" + report)};
    if (std::vector<Gpu> gpus = gpusOf(devices); !gpus.empty())
      llvm::append_range(command, variablesFor(gpus));
    // env would take a path with an equals sign for a variable.
    llvm::append_values(command, "sh", "-c", "exec \"$0\" \"$@\"",
                        directory.program());
    llvm::append_range(command, flags.words());
    // An orphan saves and stops; after a second Ctrl-C, this is its second too.
    Process job(command, {/*captures=*/false, SIGINT, directory.lock()});
    int forwarded = 0;
    Ending ending{job.wait([&] {
      whileRunning();
      if (int pending = SignalWatch::pending(); pending != forwarded)
        job.signal(forwarded = pending);
    })};
    std::ifstream lines(report);
    for (std::string line; std::getline(lines, line);)
      ending.memoryReports.push_back(line);
    return ending;
  }

private:
  /// Returns the detected GPUs that the plan uses, in ascending order.
  std::vector<Gpu> gpusOf(llvm::ArrayRef<int64_t> devices) const {
    std::vector<Gpu> gpus;
    // For a plan of a larger machine, the user has chosen the GPUs.
    if (!devices.empty() &&
        *llvm::max_element(devices) >= int64_t(facts.gpus.size()))
      return gpus;
    for (auto [index, gpu] : llvm::enumerate(facts.gpus))
      if (!training.pipeline.machine &&
          (devices.empty() || llvm::is_contained(devices, int64_t(index))))
        gpus.push_back(gpu);
    return gpus;
  }

  const Training &training;
  const RunDirectory &directory;
  HostFacts facts;
};

} // namespace

std::unique_ptr<Launcher> makeThreadLauncher(const Training &training,
                                             const RunDirectory &run) {
  for (const Flag &flag : training.programFlags)
    if (flag.isInput() && !fileExists(flag.file()))
      throw Error(flag.name + ": '" + flag.value + "' does not exist");
  return std::make_unique<ThreadLauncher>(training, run);
}

} // namespace partita::launch
