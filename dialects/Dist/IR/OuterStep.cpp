//===- OuterStep.cpp - The fragments of DiLoCo and their turns ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/OuterStep.h"
#include <cmath>

using namespace mlir;

namespace partita::dist {

LogicalResult
OuterStepAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                      FloatAttr lr, FloatAttr momentum, int64_t delay,
                      int64_t bits, DenseI64ArrayAttr) {
  // C1
  double rate = lr.getValueAsDouble(),
         decay = momentum ? momentum.getValueAsDouble() : 0;
  if (!(rate > 0 && std::isfinite(float(rate)) && decay >= 0 && decay < 1))
    return emitError() << "an outer step needs a positive lr and a momentum in "
                          "[0, 1), found "
                       << rate << " and " << decay;
  // C2
  if (delay < 0)
    return emitError() << "delay is " << delay << ", expected 0 or more";
  // C3
  if (!llvm::is_contained({4, 8, 16, 32}, bits))
    return emitError() << "bits is " << bits << ", expected 4, 8, 16 or 32";
  return success();
}

std::vector<Fragment>
cutFragments(std::vector<std::pair<StringRef, int64_t>> sizes, int64_t count) {
  llvm::sort(sizes);
  int64_t total = 0, before = 0, number = 0;
  for (int64_t size : llvm::make_second_range(sizes))
    total += size;
  std::vector<Fragment> fragments(count);
  for (auto [name, size] : sizes) {
    for (int64_t begin = 0; begin < size;) {
      int64_t end = std::min(size, total * (number + 1) / count - before);
      if (begin < end)
        fragments[number].push_back({name, std::exchange(begin, end), end});
      else
        ++number;
    }
    before += size;
  }
  return fragments;
}

StringRef MixAction::name() const {
  constexpr StringLiteral kNames[] = {"send", "await", "apply"};
  return kNames[kind];
}

std::vector<MixAction> mixPeriodOf(GossipAttr gossip) {
  int64_t every = gossip.getEvery(), delay = gossip.getOuter().getDelay(),
          count = countFragments(every, delay);
  std::vector<MixAction> actions;
  for (int64_t fragment : llvm::seq(count)) {
    int64_t sent = every * (fragment + 1) / count;
    actions.push_back({sent, MixAction::send, fragment});
    actions.push_back({sent + delay, MixAction::await, fragment});
    actions.push_back({sent + delay, MixAction::apply, fragment});
  }
  // The last exchange ends in the next period, before the first one begins.
  if (delay > 0) {
    std::rotate(actions.begin(), actions.end() - 2, actions.end());
    actions[0].after = actions[1].after = delay;
  }
  return actions;
}

} // namespace partita::dist
