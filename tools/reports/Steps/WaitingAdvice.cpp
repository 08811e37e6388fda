//===- WaitingAdvice.cpp - The warning about devices that wait ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/WaitingAdvice.h"
#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Analysis/Simulator/Waiting.h"
#include "runtime/text/Quantity.h"
#include "tools/reports/Plans/PlanTraffic.h"
#include "tools/reports/Steps/PipelineUse.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;
using llvm::formatv;
using partita::cost::SimTraffic;

namespace partita::sweep {

namespace {

constexpr double kMostWaiting = 0.5;

/// Names the largest cause of waiting, and remedies that are not in use yet.
class WaitingAdvisor {
public:
  WaitingAdvisor(ModuleOp module, const cost::Machine &machine,
                 const std::vector<cost::SimClass> &classes,
                 const cost::Simulation &simulation)
      : module(module), machine(machine), classes(classes),
        simulation(simulation),
        cause(cost::causeOfWaiting(classes, simulation)),
        pipeline(pipelineUseOf(module, machine, classes, simulation)) {}

  std::string advise() {
    std::string what;
    if (cause.communication >= std::max(cause.bubbles, cause.imbalance))
      what = blameCommunication();
    else if (cause.imbalance >= cause.bubbles)
      what = blameSlowRanks();
    else
      what = blameBubbles();
    std::string last = remedies.pop_back_val();
    return what + "; try " + llvm::join(remedies, ", ") +
           (remedies.empty() ? "" : " or ") + last;
  }

private:
  void suggest(const char *remedy, bool applies = true) {
    if (applies)
      remedies.emplace_back(remedy);
  }

  std::string nameCalls() const {
    bool isPlural = cause.traffic == SimTraffic::stages ||
                    cause.traffic == SimTraffic::other;
    return (isPlural ? "" : "the ") +
           nameOfCalls(cause.traffic, cause.collective);
  }

  std::string blameCommunication() {
    bool mayCut = cause.isBetweenNodes && !pipeline.hasStages();
    bool mayDowncast =
        !cause.isLatency && !module->hasAttr(dist::kDowncastAttr);
    switch (cause.traffic) {
    case SimTraffic::activations:
      suggest("--pipeline auto", mayCut);
      suggest("--comm-precision bf16", mayDowncast);
      suggest(cause.isBetweenNodes
                  ? "a --grid that splits layers only inside nodes"
                  : "a --grid that splits layers over fewer ranks");
      break;
    case SimTraffic::gradients:
    case SimTraffic::parameters:
      suggest("--pipeline auto", mayCut);
      suggest("--comm-precision bf16",
              mayDowncast && cause.traffic == SimTraffic::gradients);
      // From stage 2 on, ZeRO communicates for every micro-batch.
      suggest("a lower --zero", dist::PlanSettings::of(module).zero > 1);
      suggest("a larger --batch");
      suggest("fewer ranks");
      break;
    case SimTraffic::gossip:
      suggest("a larger --mix-every");
      if (auto outer = dist::PlanSettings::of(module).outer; outer.delay) {
        suggest("a larger --mix-delay", cause.isLatency || outer.delay == 0);
        suggest("--mix-bits 4", !cause.isLatency && outer.bits > 4);
      }
      suggest("a larger --batch");
      break;
    case SimTraffic::stages:
      suggest("--comm-precision bf16", mayDowncast);
      suggest("a larger --pipeline-warmup",
              pipeline.order != dist::PipelineOrder::gpipe);
      suggest("a larger --micro-batch", cause.isLatency);
      suggest("fewer stages");
      break;
    case SimTraffic::other:
      suggest("a larger --batch");
      suggest("fewer ranks");
      break;
    }
    // Where links differ by pair, no single figure describes them.
    if (cause.isBetweenNodes && !machine.pairs.empty())
      return formatv("for {0} on the links between nodes", nameCalls());
    const cost::LinkKind &link =
        cause.isBetweenNodes ? machine.between : machine.inside;
    return formatv("for {0} on the link {1} nodes ({2})", nameCalls(),
                   cause.isBetweenNodes ? "between" : "inside",
                   cause.isLatency
                       ? formatSeconds(link.cost.alpha) + " latency"
                       : formatValue(8 / link.cost.beta, Unit::bitsPerSecond));
  }

  std::string blameSlowRanks() {
    const cost::SimClass &busiest = classes[cause.busiestClass];
    std::vector<int64_t> devices =
        cost::devicesOfRanks(cost::ranksOf(module), cost::devicesOf(module));
    int64_t rank = busiest.members.front();
    const cost::DeviceKind &device =
        machine.groups[cost::placeOf(machine, devices[size_t(rank)]).group]
            .kind;
    std::string who = formatv("rank {0}", rank);
    if (pipeline.hasStages()) {
      ArrayRef<int64_t> stages =
          pipeline.pipeRanks[size_t(busiest.pipeRank)].stages;
      who = formatv("stage{0} {1:$[, ]}", stages.size() > 1 ? "s" : "",
                    llvm::iterator_range(stages));
      suggest("other stage boundaries with --stage");
      suggest("--pipeline-widths");
    } else {
      suggest("--search on");
      suggest("fewer ranks");
    }
    return formatv("for {0} on {1}, which computes for {2:F0} % of it", who,
                   device.name,
                   100 * simulation.utilisation[cause.busiestClass]);
  }

  std::string blameBubbles() {
    if (2 * simulation.copies[cause.busiestClass].exposed >
        cause.bubbles * simulation.stepSeconds) {
      suggest("a larger --batch");
      suggest("a larger --micro-batch");
      suggest("fewer kinds in --offload",
              !dist::PlanSettings::of(module).offloadsAsNeeded());
      return "for copies from and to host memory";
    }
    if (!pipeline.hasStages()) {
      suggest("a larger --batch");
      return "for updates and inputs";
    }
    suggest("a smaller --micro-batch");
    suggest("a larger --batch");
    suggest("--pipeline-schedule zero-bubble",
            pipeline.order != dist::PipelineOrder::zero_bubble);
    suggest("fewer stages");
    return formatv("in the bubbles of {0} stages with {1} micro-batch{2}",
                   pipeline.stages, pipeline.microBatches,
                   pipeline.microBatches == 1 ? "" : "es");
  }

  ModuleOp module;
  const cost::Machine &machine;
  const std::vector<cost::SimClass> &classes;
  const cost::Simulation &simulation;
  cost::WaitingCause cause;
  PipelineUse pipeline;
  SmallVector<std::string> remedies;
};

} // namespace

std::string describeWaiting(ModuleOp module, const cost::Machine &machine,
                            const std::vector<cost::SimClass> &classes,
                            const cost::Simulation &simulation) {
  double share = cost::waitingShareOf(classes, simulation);
  if (share <= kMostWaiting || cost::ranksOf(module) < 2)
    return "";
  return formatv("devices wait for {0:F1} % of the simulated step, mostly {1}",
                 100 * share,
                 WaitingAdvisor(module, machine, classes, simulation).advise());
}

std::string describeWaiting(ModuleOp module, const cost::Machine &machine,
                            double jitter) {
  if (cost::ranksOf(module) < 2)
    return "";
  std::vector<cost::SimClass> classes =
      cost::simulationOf(module, machine, jitter);
  return describeWaiting(module, machine, classes, cost::simulate(classes));
}

void warnOfWaiting(llvm::raw_ostream &os, StringRef text) {
  if (text.empty())
    return;
  // Both streams may go to one file.
  llvm::outs().flush();
  os << "partita: warning: " << text << '\n';
}

} // namespace partita::sweep
