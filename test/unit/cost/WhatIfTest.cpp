//===- WhatIfTest.cpp - Machines of which something is faster -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/WhatIf.h"
#include "Outcome.h"

#include "passes/Analysis/Calibration/MachineFile.h"
#include "gtest/gtest.h"

using namespace partita::cost;

namespace {

Machine machineOf(const char *text) {
  std::string error;
  std::vector<Machine> machines =
      takeOrEmpty(readMachines(text, "m.yaml"), error);
  EXPECT_EQ(error, "");
  return machines.empty() ? Machine() : machines.front();
}

constexpr char kCluster[] =
    "groups: [{nodes: 2, devices: 4, kind: a100-80}, {kind: t4}]\n"
    "links: {inside: nvlink-3, between: ethernet-10}\n";

TEST(WhatIf, ResourcesAreThoseThatTheMachineHas) {
  using List = std::vector<Resource>;
  EXPECT_EQ(resourcesOf(machineOf(kCluster)),
            (List{Resource::flops, Resource::memoryBandwidth,
                  Resource::insideBandwidth, Resource::insideLatency,
                  Resource::betweenBandwidth, Resource::betweenLatency}));
  EXPECT_EQ(resourcesOf(machineOf("groups: [{nodes: 2, kind: t4}]\n"
                                  "links: {between: ethernet-10}\n")),
            (List{Resource::flops, Resource::memoryBandwidth,
                  Resource::betweenBandwidth, Resource::betweenLatency}));
}

TEST(WhatIf, OneFigureChanges) {
  Machine machine = machineOf(kCluster);
  Machine more = withMore(machine, Resource::flops, 2);
  EXPECT_EQ(more.groups[0].kind.flops, 2 * machine.groups[0].kind.flops);
  EXPECT_EQ(more.groups[1].kind.flops, 2 * machine.groups[1].kind.flops);
  EXPECT_EQ(more.groups[0].kind.bandwidth, machine.groups[0].kind.bandwidth);
  more = withMore(machine, Resource::betweenBandwidth, 4);
  EXPECT_EQ(more.between.cost.beta, machine.between.cost.beta / 4);
  EXPECT_EQ(more.between.cost.alpha, machine.between.cost.alpha);
  EXPECT_EQ(more.inside.cost.beta, machine.inside.cost.beta);
  more = withMore(machine, Resource::insideLatency, 2);
  EXPECT_EQ(more.inside.cost.alpha, machine.inside.cost.alpha / 2);
  EXPECT_EQ(more.inside.cost.beta, machine.inside.cost.beta);
}

// Nobody knows what measured times depend on, so the actions change.
TEST(WhatIf, MeasuredTimesAreDivided) {
  SimAction launch, inside, between;
  launch.seconds = 6;
  launch.crowdedSeconds = 8;
  inside.kind = between.kind = SimAction::Kind::call;
  inside.seconds = between.seconds = 4;
  inside.wireSeconds = between.wireSeconds = 2;
  inside.link = SimLink::inside;
  between.link = SimLink::between;
  std::vector<SimClass> classes = {{"c0", 2, {launch, inside, between}}};
  auto secondsWith = [&](Resource resource) {
    std::vector<double> seconds;
    std::vector<SimClass> changed = withMore(classes, resource, 2);
    for (const SimAction &action : changed.front().step) {
      seconds.push_back(action.seconds);
      seconds.push_back(action.crowdedSeconds + action.wireSeconds);
    }
    return seconds;
  };
  using List = std::vector<double>;
  EXPECT_EQ(secondsWith(Resource::devices), (List{3, 4, 4, 2, 4, 2}));
  EXPECT_EQ(secondsWith(Resource::insideLink), (List{6, 8, 2, 1, 4, 2}));
  EXPECT_EQ(secondsWith(Resource::betweenLink), (List{6, 8, 4, 2, 2, 1}));
  // A figure of the machine is not changed twice.
  EXPECT_EQ(secondsWith(Resource::flops), (List{6, 8, 4, 2, 4, 2}));
  EXPECT_EQ(secondsWith(Resource::betweenBandwidth), (List{6, 8, 4, 2, 4, 2}));
}

} // namespace
