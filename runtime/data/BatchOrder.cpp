//===- BatchOrder.cpp - Batches of several sizes --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/BatchOrder.h"

#include <algorithm>

using namespace partita;

BatchShape BatchSizes::shapeFor(std::int64_t left) const {
  const std::int64_t rows = std::min(left, batch());
  const auto exact =
      std::find_if(all.begin(), all.end(),
                   [&](const Size &each) { return each.rows == rows; });
  return {(exact == all.end() ? all.front() : *exact).entry, rows};
}

std::int64_t BatchSizes::countBatches(std::int64_t samples,
                                      RestRule rule) const {
  samples = std::max<std::int64_t>(samples, 0);
  const std::int64_t rest = samples % batch();
  const bool isCompiled =
      std::any_of(all.begin(), all.end(), [&](const Size &each) {
        return each.rows == rest && !each.isRest;
      });
  const bool isKept = rule == RestRule::kept ||
                      (rule == RestRule::keptIfCompiled && isCompiled);
  return samples / batch() + (rest > 0 && isKept ? 1 : 0);
}
