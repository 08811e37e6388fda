//===- Inspection.cpp - Printing IR and timing passes ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/Inspection.h"
#include "mlir/Pass/Pass.h"

using namespace mlir;

namespace partita {

LogicalResult Inspection::run(PassManager &manager, Operation *module,
                              StringRef name) {
  // Larger tensors are weights, which would bury the operations.
  constexpr int64_t kMostElements = 16;
  if (printsAfterAll || !printsBefore.empty() || !printsAfter.empty())
    manager.enableIRPrinting(
        [this](Pass *pass, Operation *) {
          return llvm::is_contained(printsBefore, pass->getArgument());
        },
        [this](Pass *pass, Operation *) {
          return printsAfterAll ||
                 llvm::is_contained(printsAfter, pass->getArgument());
        },
        /*printModuleScope=*/false, /*printAfterOnlyOnChange=*/false,
        /*printAfterOnlyOnFailure=*/false, llvm::errs(),
        OpPrintingFlags()
            .elideLargeElementsAttrs(kMostElements)
            .elideLargeResourceString(kMostElements));
  TimingScope scope = time(name);
  manager.enableTiming(scope);
  return manager.run(module);
}

TimingScope Inspection::time(StringRef name) {
  if (!timesPasses)
    return {};
  if (!timer) {
    timer.emplace().setEnabled(true);
    total = timer->getRootScope();
  }
  return total.nest(&runs.emplace_back(), [&] { return name.str(); });
}

void Inspection::report() {
  total.stop();
  timer.reset();
}

} // namespace partita
