//===- Inspection.h - Printing IR and timing passes -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_INSPECTION_H
#define PARTITA_PASSES_PHASES_INSPECTION_H

#include "mlir/Pass/PassManager.h"
#include "mlir/Support/Timing.h"
#include <deque>

namespace partita {

/// Attaches MLIR's instrumentation to the pass managers of all phases of a
/// command. Everything is printed to stderr.
class Inspection {
public:
  bool printsAfterAll = false, timesPasses = false;
  /// The names of passes, as partita-opt spells them.
  std::vector<std::string> printsBefore, printsAfter;

  /// Runs the passes, which the timing report lists under `name`.
  mlir::LogicalResult run(mlir::PassManager &manager, mlir::Operation *module,
                          llvm::StringRef name);
  /// Returns a scope that the report lists under `name`.
  mlir::TimingScope time(llvm::StringRef name);
  /// Prints the report if anything has been timed, as the destructor does.
  void report();

private:
  std::optional<mlir::DefaultTimingManager> timer;
  mlir::TimingScope total;
  /// MLIR tells timers apart by address, and a pass of a later run may get the
  /// address of another. So each run has a timer, whose identity is an element.
  std::deque<char> runs;
};

} // namespace partita

#endif // PARTITA_PASSES_PHASES_INSPECTION_H
