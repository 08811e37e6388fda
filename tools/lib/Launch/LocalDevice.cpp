//===- LocalDevice.cpp - The memory that a single rank has ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/LocalDevice.h"
#include "partita/host.h"
#include "runtime/base/HostShare.h"
#include "tools/lib/Launch/Process.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Program.h"

namespace partita::launch {

/// Returns 0 if there are GPUs of different sizes, because nvidia-smi and CUDA
/// may number them differently.
static double memoryOfGpu() {
  constexpr double kPatience = 20, kMebibyte = 1 << 20;
  if (!llvm::sys::findProgramByName("nvidia-smi"))
    return 0;
  Process query(Words{"nvidia-smi", "--query-gpu=memory.total",
                      "--format=csv,noheader,nounits"},
                {/*captures=*/true});
  if (query.waitAtMost(kPatience, [] {}) != 0)
    return 0;
  llvm::SmallVector<llvm::StringRef> sizes;
  llvm::SplitString(query.output, sizes);
  int64_t mebibytes = 0;
  if (sizes.empty() || !llvm::all_equal(sizes) ||
      sizes.front().getAsInteger(10, mebibytes))
    return 0;
  return double(mebibytes) * kMebibyte;
}

void planForLocalDevice(PipelineOptions &options) {
  if (options.machine || options.ranks > 1 || options.extraRanks() > 0 ||
      !options.planFile.empty() || !planner::leavesPlanOpen(options))
    return;
  double memory =
      options.forGpus
          ? memoryOfGpu()
          : double(std::min(describeHost().memory, memoryLimit().bytes));
  if (memory <= 0)
    return;
  cost::Machine machine = cost::nominalMachine(
      1, options.forGpus ? cost::DeviceType::cuda : cost::DeviceType::cpu);
  // The name of a preset would choose the GPU architecture, too.
  machine.name = machine.groups.front().kind.name = "this device";
  machine.groups.front().kind.memory = memory;
  options.machine = machine;
}

} // namespace partita::launch
