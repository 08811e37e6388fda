//===- MachineOptions.cpp - What --machine decides ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Phases with the speeds of the machine file, and whether what they make fits.
//
//===----------------------------------------------------------------------===//

#include "Frontend.h"
#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Pass/PassManager.h"
#include "partita/host.h"
#include "passes/Analysis/Cost/Calibration.h"
#include "passes/Analysis/Cost/MachineAttribute.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Format.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/ToolOutputFile.h"
#include <ctime>

using namespace mlir;
using namespace partita;
using namespace partita::driver;

std::string partita::driver::formatBytes(int64_t bytes) {
  std::string text;
  llvm::raw_string_ostream os(text);
  if (bytes < 10 * 1024)
    os << bytes << " bytes";
  else if (bytes < 10 * 1024 * 1024)
    os << llvm::format("%.1f KB", bytes / 1e3);
  else
    os << llvm::format("%.1f MB", bytes / 1e6);
  return text;
}

std::vector<std::string> partita::driver::splitList(StringRef given) {
  SmallVector<StringRef> parts;
  given.split(parts, ',');
  return {parts.begin(), parts.end()};
}

/// The product name of this host's first GPU, as NVIDIA's driver tells it;
/// empty without one.
static std::string nameOfGpu() {
  std::error_code code;
  llvm::sys::fs::directory_iterator gpu("/proc/driver/nvidia/gpus", code), end;
  if (code || gpu == end)
    return "";
  auto text = llvm::MemoryBuffer::getFileAsStream(gpu->path() + "/information");
  if (!text)
    return "";
  StringRef line = (*text)->getBuffer().split("Model:").second;
  return line.split('\n').first.trim().str();
}

/// What `calibration` should have been measured on to be right here. Where this
/// host has no such device, the times are those of the machine to come.
static cost::Fingerprint hostOf(const cost::Calibration &calibration) {
  cost::Fingerprint here = calibration.fingerprint;
  here.runtime = runtimeVersion();
  if (here.device == cost::DeviceType::cuda) {
    std::string gpu = nameOfGpu();
    here.processor = gpu.empty() ? here.processor : gpu;
    return here;
  }
  Host host = describeHost();
  here.processor = host.processor;
  here.cores = host.cores;
  here.memory = double(host.memory);
  return here;
}

void partita::driver::warnOfCalibrations(ArrayRef<cost::Machine> machines) {
  // Clocks, drivers and neighbours change within months.
  constexpr int64_t kOldDays = 90;
  llvm::StringSet<> seen;
  for (const cost::Machine &machine : machines)
    for (const auto &calibration : machine.calibrations) {
      if (!seen.insert(calibration->name).second)
        continue;
      std::string target = cost::nameOf(calibration->fingerprint.device).str();
      int64_t days = cost::ageInDays(*calibration, std::time(nullptr));
      if (days > kOldDays)
        llvm::errs() << "partita: warning: '" << calibration->name
                     << "' was measured " << days
                     << " days ago; measure anew with partita profile --target "
                     << target << '\n';
      std::string reason = cost::foreignTo(*calibration, hostOf(*calibration));
      if (!reason.empty())
        llvm::errs() << "partita: warning: '" << calibration->name << "' "
                     << reason
                     << "; its times are right for programs that run there\n";
    }
}

int64_t partita::driver::ranksOf(ModuleOp module) {
  int64_t ranks = 1;
  if (auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr))
    ranks = grid.getNumRanks();
  return ranks + dist::serversOf(module);
}

/// Gives the schedule the speeds of the machine's links, and of the slowest of
/// its devices beside a nominal core.
static void useMachine(const ModelOptions &options, ModuleOp module,
                       PipelineOptions &pipeline) {
  const std::optional<cost::Machine> &machine = options.machine;
  if (!machine)
    return;
  cost::AlphaBeta link = machine->linkOf(ranksOf(module)).cost;
  if (!options.hasNetwork && link.beta > 0) {
    pipeline.linkBytesPerSecond = 1 / link.beta;
    pipeline.linkLatency = link.alpha;
  }
  double core = cost::findDeviceKind("cpu-core")->flops;
  pipeline.slowness = 0;
  for (const cost::DeviceGroup &group : machine->groups)
    pipeline.slowness = std::max(pipeline.slowness, core / group.kind.flops);
}

bool partita::driver::hasPlaceFor(const cost::Machine &machine, int64_t ranks,
                                  llvm::raw_ostream &errors) {
  if (ranks <= machine.devices())
    return true;
  errors << "partita: error: --machine: the plan has " << ranks
         << " ranks, expected at most the " << machine.devices()
         << " devices of the machine; take a smaller grid, or add "
            "nodes to the machine file\n";
  return false;
}

/// Arenas are exact: what is larger than the memory does not fit.
static bool fitsInMemory(const ModelOptions &options, ModuleOp module,
                         llvm::raw_ostream &errors) {
  const std::optional<cost::Machine> &machine = options.machine;
  if (!machine)
    return true;
  const cost::DeviceKind *least = &machine->groups.front().kind;
  for (const cost::DeviceGroup &group : machine->groups)
    if (group.kind.memory < least->memory)
      least = &group.kind;
  bool fits = true;
  for (auto classOp : module.getOps<spmd::ClassOp>()) {
    int64_t bytes = classOp.getArenaBytes().value_or(0);
    if (double(bytes) <= least->memory)
      continue;
    fits = false;
    errors << "partita: error: --machine: class " << classOp.getSymName()
           << " needs " << formatBytes(bytes) << ", expected at most the "
           << formatBytes(int64_t(least->memory)) << " of '" << least->name
           << "'; try more ranks, a smaller batch, or splits of the "
              "layers with the largest parameters (model) or "
              "activations (batch, domain)\n";
  }
  return fits;
}

LogicalResult partita::driver::runPhase(const ModelOptions &options,
                                        ModuleOp module, Phase phase,
                                        llvm::raw_ostream &errors) {
  PipelineOptions pipeline = options.pipeline;
  // From here on the module knows, also when it is written and read again.
  if (options.machine)
    cost::setMachine(module, *options.machine);
  if (phase == Phase::schedule)
    useMachine(options, module, pipeline);
  PassManager manager(module.getContext());
  // The verifier of operations, too, takes as long as some passes.
  manager.enableVerifier(pipeline.checks);
  addPhase(manager, phase, pipeline);
  // Every pass checks what it made; the text tells which phase failed.
  if (failed(manager.run(module))) {
    errors << "partita: phase " << phaseName(phase)
           << " failed; nothing was written\n";
    return failure();
  }
  if (phase == Phase::plan)
    return success(!options.machine ||
                   hasPlaceFor(*options.machine, ranksOf(module), errors));
  return success(phase != Phase::schedule ||
                 fitsInMemory(options, module, errors));
}

LogicalResult partita::driver::scheduleModel(const ModelOptions &options,
                                             const Model &model) {
  for (Phase phase : {Phase::import, Phase::train, Phase::plan, Phase::spmd,
                      Phase::schedule}) {
    if (phase < model.phase || (phase == model.phase && phase != Phase::import))
      continue;
    if (failed(runPhase(options, *model.module, phase)))
      return failure();
  }
  return success();
}

bool partita::driver::writeFile(
    const std::string &path,
    llvm::function_ref<void(llvm::raw_ostream &)> write) {
  std::error_code error;
  llvm::ToolOutputFile file(path, error, llvm::sys::fs::OF_Text);
  if (error) {
    llvm::errs() << "partita: error: cannot write " << path << ": "
                 << error.message() << '\n';
    return false;
  }
  write(file.os());
  file.os().flush();
  if (file.os().has_error()) {
    llvm::errs() << "partita: error: cannot write " << path << ": "
                 << file.os().error().message() << '\n';
    file.os().clear_error();
    return false;
  }
  file.keep();
  return true;
}
