//===- AttentionAdvice.cpp - The cost of reproducible attention -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "AttentionAdvice.h"
#include "codegen/Program/BuildProgram.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Cost/AttentionRoute.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;

namespace partita::driver {

namespace {

/// A smaller share of the kernels' time is not worth giving up reproducibility.
constexpr double kNotableGain = 0.05;

/// The simulated kernels of one step on one GPU, in seconds.
struct AttentionTimes {
  std::string device;
  double kernels = 0, attention = 0, fast = 0;
  /// Why an attention that could use cuDNN does not, or "".
  std::string obstacle = {};

  double gain() const { return attention - fast; }
};

cost::LaunchShape madeFast(cost::LaunchShape shape) {
  auto place = llvm::partition_point(
      shape.params, [](const auto &param) { return param.name < "fast"; });
  shape.params.insert(place, {"fast", {1}});
  return shape;
}

AttentionTimes attentionTimesOf(func::FuncOp step,
                                const cost::DeviceKind &device) {
  AttentionTimes times = {device.name};
  const int capability = cost::computeCapabilityOf(device);
  for (const spmd::FragmentRun &run : spmd::unroll(step, /*mostTrips=*/1))
    for (Operation *action : run.actions) {
      auto launch = dyn_cast<spmd::LaunchOp>(action);
      if (!launch)
        continue;
      const cost::LaunchShape shape = cost::launchShapeOf(launch);
      double seconds = double(run.times) * cost::launchSeconds(shape, device);
      times.kernels += seconds;
      if (!launch.getKernel().starts_with("nn.attention"))
        continue;
      const cost::LaunchShape fast = madeFast(shape);
      bool helps = cost::attentionRoute(fast, capability).obstacle.empty();
      times.attention += seconds;
      times.fast += helps
                        ? double(run.times) * cost::launchSeconds(fast, device)
                        : seconds;
      if (helps && times.obstacle.empty())
        times.obstacle = cost::attentionRoute(shape, capability).obstacle;
    }
  return times;
}

} // namespace

std::vector<cost::DeviceKind>
gpusFor(const std::optional<cost::Machine> &machine,
        ArrayRef<std::string> architectures) {
  std::vector<cost::DeviceKind> gpus;
  if (machine)
    for (const cost::DeviceGroup &group : machine->groups)
      if (cost::computeCapabilityOf(group.kind) > 0)
        gpus.push_back(group.kind);
  for (const std::string &architecture : llvm::reverse(architectures))
    for (const cost::DeviceKind &preset : cost::deviceKinds())
      if (gpus.empty() && cost::computeCapabilityOf(preset) ==
                              codegen::numberOfArch(architecture))
        gpus.push_back(preset);
  return gpus;
}

std::string adviseOnAttention(ModuleOp module,
                              const std::optional<cost::Machine> &machine,
                              ArrayRef<std::string> architectures) {
  AttentionTimes worst;
  for (const cost::DeviceKind &gpu : gpusFor(machine, architectures))
    for (auto classOp : module.getOps<spmd::ClassOp>())
      if (func::FuncOp step = classOp.getFunction(spmd::Phase::step))
        if (AttentionTimes times = attentionTimesOf(step, gpu);
            times.gain() > worst.gain())
          worst = times;
  if (worst.gain() <= kNotableGain * worst.kernels)
    return "";
  std::string advice = llvm::formatv(
      "attention takes {0:F3} of {1:F3} ms that a step computes, as simulated "
      "on {2}; with --attention fast it takes {3:F3} ms, but runs are not "
      "reproducible",
      1e3 * worst.attention, 1e3 * worst.kernels, worst.device,
      1e3 * worst.fast);
  if (worst.obstacle.empty())
    return advice;
  // What follows a semicolon in an obstacle is advice, which is given above.
  return advice + ". It now runs without cuDNN: " +
         StringRef(worst.obstacle).split(';').first.str();
}

} // namespace partita::driver
