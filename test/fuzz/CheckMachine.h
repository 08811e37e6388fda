//===- CheckMachine.h - What holds for an accepted machine ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_FUZZ_CHECKMACHINE_H
#define PARTITA_TEST_FUZZ_CHECKMACHINE_H

#include "passes/Analysis/Calibration/MachineFile.h"
#include <cmath>

/// The cost model divides by these figures.
inline void checkMachine(const partita::cost::Machine &machine) {
  auto isPositive = [](double value) {
    return value > 0 && std::isfinite(value);
  };
  assert(machine.devices() > 0 && std::isfinite(machine.price()));
  for (const auto &group : machine.groups)
    assert(isPositive(group.kind.memory) && isPositive(group.kind.flops) &&
           isPositive(group.kind.bandwidth));
  for (const auto &link : {machine.inside, machine.between})
    assert(link.name.empty() ||
           (link.cost.alpha >= 0 && isPositive(1 / link.cost.beta)));
}

#endif // PARTITA_TEST_FUZZ_CHECKMACHINE_H
