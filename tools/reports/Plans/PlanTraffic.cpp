//===- PlanTraffic.cpp - what a plan communicates -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Plans/PlanTraffic.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "runtime/text/Quantity.h"
#include "tools/reports/Plans/PlanLayers.h"
#include "llvm/ADT/StringExtras.h"
#include <map>
#include <numeric>

using llvm::StringRef;
using partita::cost::SimAction;
using partita::cost::SimTraffic;

namespace partita::sweep {

static bool communicates(const SimAction &action) {
  // The runtime's own calls have no collective, and belong to no plan.
  return action.kind == SimAction::Kind::transfer ||
         (action.kind == SimAction::Kind::call && !action.collective.empty());
}

std::string nameOfCalls(SimTraffic traffic, StringRef collective) {
  std::string kind = collective.str();
  std::replace(kind.begin(), kind.end(), '_', '-');
  switch (traffic) {
  case SimTraffic::activations:
    return kind + " of activations";
  case SimTraffic::gradients:
    return kind + " of gradients";
  case SimTraffic::parameters:
    return kind + " of parameters";
  case SimTraffic::gossip:
    return "mixing of parameters";
  case SimTraffic::stages:
    return "transfers between stages";
  case SimTraffic::other:
    break;
  }
  return "small collectives";
}

std::string PlanTraffic::describe() const {
  std::vector<std::string> parts;
  for (const Kind &kind : kinds)
    parts.push_back(kind.name + (kind.bytes > 0
                                     ? " (" + formatBytes(kind.bytes) + ")"
                                     : std::string()));
  return parts.empty() ? "none" : llvm::join(parts, ", ");
}

PlanTraffic trafficOf(llvm::ArrayRef<cost::SimClass> classes,
                      const cost::Simulation &simulation) {
  // For each kind of call, the bytes that a rank of each class sends.
  std::map<std::pair<SimTraffic, std::string>, std::map<size_t, double>> sent;
  auto bytesOf = [&](SimTraffic traffic, StringRef collective) -> auto & {
    return sent[{traffic, nameOfCalls(traffic, collective)}];
  };
  double ranks = 0, inside = 0, between = 0;
  for (const cost::SimClass &program : classes)
    ranks += program.isServer ? 0 : double(program.ranks);
  for (const cost::SimSpan &span : simulation.spans) {
    const cost::SimClass &program = classes[span.inClass];
    if (program.isServer || span.action >= program.step.size() ||
        !communicates(program.step[span.action]))
      continue;
    const SimAction &call = program.step[span.action];
    if (!span.isTransfer)
      bytesOf(call.traffic, call.collective)[span.inClass] +=
          double(span.times) * span.bytes;
    auto isBetween = [](const SimAction &action) {
      return action.link == cost::SimLink::between;
    };
    (isBetween(call) || llvm::any_of(call.rounds, isBetween) ? between
                                                             : inside) +=
        double(program.ranks) * span.exposedMoving();
  }
  // The bytes of a transfer include those that a rank receives.
  for (const cost::SimMessage &message : simulation.messages)
    if (message.isSend)
      bytesOf(SimTraffic::stages, "")[message.inClass] += message.bytes;

  if (!classes.empty() && classes.front().outer) {
    bytesOf(SimTraffic::gossip, "")[0] = simulation.mixedBytes / ranks;
    between += ranks * simulation.outerWaitSeconds;
  }

  PlanTraffic made;
  for (const auto &[kind, ofClasses] : sent)
    made.kinds.push_back(
        {kind.first, kind.second,
         *llvm::max_element(llvm::make_second_range(ofClasses))});
  llvm::stable_sort(made.kinds, [](const auto &a, const auto &b) {
    return a.bytes > b.bytes;
  });
  made.exposed =
      (inside + between) / std::max(ranks * simulation.stepSeconds, 1e-12);
  made.isBetweenNodes = between > inside;
  return made;
}

PlanTraffic trafficOf(const planner::Candidate &plan,
                      const cost::Machine &machine) {
  PlanTraffic made;
  auto add = [&](bool holds, SimTraffic traffic, const char *name) {
    if (holds && !made.has(traffic))
      made.kinds.push_back({traffic, name});
  };
  const planner::Setup &setup = plan.setup;
  add(setup.pipeline.hasStages(), SimTraffic::stages,
      "transfers between stages");
  for (const planner::LayerEstimate &layer : layersOf(plan)) {
    bool mixes = layer.sync == "gossip" || layer.sync == "diloco";
    add(mixes, SimTraffic::gossip, "mixing of parameters");
    add(!mixes && !layer.sync.empty(), SimTraffic::gradients, "gradients");
    add(layer.sentBytes > 0, SimTraffic::activations, "activations");
  }
  add(made.has(SimTraffic::gradients) && (setup.zero > 0 || setup.servers > 0),
      SimTraffic::parameters, "parameters");
  made.isBetweenNodes =
      cost::selectDevices(machine,
                          cost::devicesOfRanks(ranksOf(plan), setup.devices))
          .nodes() > 1;
  return made;
}

int64_t ranksOf(const planner::Candidate &plan) {
  const planner::Setup &setup = plan.setup;
  int64_t ranks = plan.numRanks();
  // A plan that was not searched has its stages only in its settings.
  if (setup.pipeline.hasStages() && plan.pipeRanks.empty()) {
    const std::vector<int64_t> &widths = setup.pipeline.widths;
    ranks = widths.empty() ? ranks * setup.pipeline.numPipeRanks()
                           : ranks *
                                 std::accumulate(widths.begin(), widths.end(),
                                                 int64_t(0)) /
                                 *llvm::max_element(widths);
  }
  return ranks + setup.extraRanks();
}

} // namespace partita::sweep
