//===- AttentionAdvice.cpp - The cost of reproducible attention -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "AttentionAdvice.h"
#include "codegen/Program/BuildProgram.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Cost/AttentionRoute.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;

namespace partita::driver {

namespace {

/// A smaller share of the kernels' time is not worth giving up reproducibility.
constexpr double kNotableGain = 0.05;
/// From this share on, --attention auto gives it up without being asked.
constexpr double kDecisiveGain = 0.1;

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

/// Counts only the attention FLOPs within each packed sample of `length`
/// tokens, if the kernel skips the scores between samples. A launch with a
/// sliding window is unchanged, since the window already excludes most of them.
cost::LaunchShape withinSamples(cost::LaunchShape shape, double length,
                                int capability) {
  const kernels::AttentionProblem problem = cost::attentionProblemOf(shape);
  if (length <= 0 || problem.hasWindow() ||
      problem.mask != kernels::AttentionProblem::Mask::packing)
    return shape;
  const kernels::CudnnChoice route = cost::attentionRoute(shape, capability);
  if (!route.obstacle.empty() || route.tileSide > 0 ||
      route.form == kernels::MaskForm::ragged)
    shape.operations *= std::min(1.0, length / double(problem.keys));
  return shape;
}

AttentionTimes attentionTimesOf(func::FuncOp step,
                                const cost::DeviceKind &device,
                                double sampleLength) {
  AttentionTimes times = {device.name};
  const int capability = cost::computeCapabilityOf(device);
  for (const spmd::FragmentRun &run : spmd::unroll(step, /*mostTrips=*/1))
    for (Operation *action : run.actions) {
      auto launch = dyn_cast<spmd::LaunchOp>(action);
      if (!launch)
        continue;
      const cost::LaunchShape shape = cost::launchShapeOf(launch);
      auto secondsOf = [&](const cost::LaunchShape &each) {
        return double(run.times) * cost::launchSeconds(each, device);
      };
      if (!launch.getKernel().starts_with("nn.attention")) {
        times.kernels += secondsOf(shape);
        continue;
      }
      const cost::LaunchShape fast = madeFast(shape);
      bool helps = cost::attentionRoute(fast, capability).obstacle.empty();
      double seconds =
          secondsOf(withinSamples(shape, sampleLength, capability));
      times.kernels += seconds;
      times.attention += seconds;
      times.fast +=
          helps ? secondsOf(withinSamples(fast, sampleLength, capability))
                : seconds;
      if (helps && times.obstacle.empty())
        times.obstacle = cost::attentionRoute(shape, capability).obstacle;
    }
  return times;
}

/// Returns the times of the GPU and the rank class that gain most.
AttentionTimes largestGainOf(ModuleOp module, const AttentionSetting &setting) {
  AttentionTimes worst;
  for (const cost::DeviceKind &gpu : setting.gpus)
    for (auto classOp : module.getOps<spmd::ClassOp>())
      if (func::FuncOp step = classOp.getFunction(spmd::Phase::step))
        if (AttentionTimes times =
                attentionTimesOf(step, gpu, setting.sampleLength);
            times.gain() > worst.gain())
          worst = times;
  return worst;
}

/// Returns the model's schedule for one GPU of any size. It is null if the
/// model has no attention, or a fault, which its compilation will report.
OwningOpRef<ModuleOp> scheduleForOneGpu(ModuleOp model,
                                        PipelineOptions options) {
  static_cast<planner::SearchOptions &>(options) = {};
  options.search = planner::SearchMode::off;
  options.forGpus = true;
  options.checks = false;
  options.machineFile.clear();
  options.onLayerFound = nullptr;
  options.inspection = nullptr;
  const HideDiagnostics hidden(model.getContext());
  OwningOpRef<ModuleOp> copy = model.clone();
  if (failed(runPhases(*copy, Phase::train, options)) ||
      !copy->walk([](nn::AttentionOp) { return WalkResult::interrupt(); })
           .wasInterrupted() ||
      failed(runPhases(*copy, Phase::schedule, options)))
    return nullptr;
  return copy;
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

std::string chooseAttention(ModuleOp model, PipelineOptions &options,
                            const AttentionSetting &setting) {
  if (options.attention != AttentionMode::automatic)
    return "";
  options.attention = AttentionMode::reproducible;
  if (!options.forGpus || phaseOf(model) != Phase::import ||
      (options.precision != Precision::bf16 &&
       options.precision != Precision::fp16))
    return "";
  // The plan depends on the choice, so the choice cannot depend on the plan.
  OwningOpRef<ModuleOp> alone = scheduleForOneGpu(model, options);
  AttentionTimes times =
      alone ? largestGainOf(*alone, setting) : AttentionTimes();
  if (times.gain() <= kDecisiveGain * times.kernels)
    return "";
  options.attention = AttentionMode::fast;
  return llvm::formatv(
      "fast, which saves {0:F0} % of a step as simulated on {1}, but runs do "
      "not repeat bit for bit; with --attention reproducible they do",
      100 * times.gain() / times.kernels, times.device);
}

std::string adviseOnAttention(ModuleOp module,
                              const AttentionSetting &setting) {
  const AttentionTimes worst = largestGainOf(module, setting);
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
