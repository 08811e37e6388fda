//===- PlanFuzzer.cpp - Plan files ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/PlanReader.h"
#include <cassert>

using namespace partita::plan;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  std::string error;
  std::optional<Plan> plan =
      parsePlan({data, size},
                [&](PlanPosition, const std::string &text) { error = text; });
  assert(plan.has_value() == error.empty());
  if (!plan)
    return 0;
  assert(!checkGrid(plan->grid, /*ranks=*/0));
  // What is accepted can be written and read again.
  for (const PlanLayer &layer : plan->layers)
    assert(parseSplit(printSplit(layer.items)));
  for (const PlanParameter &parameter : plan->parameters)
    assert(!parameter.sync || parseSync(syncText(*parameter.sync)));
  return 0;
}
