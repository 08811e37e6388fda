//===- Offers.h - Several machines to choose from ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A file of offers is machine files one behind the other, with a line `---`
// between them:
//
//   name: eight old cards
//   groups: [{nodes: 2, devices: 4, kind: v100, price: 0.90}]
//   links: {inside: nvlink-2, between: ethernet-25}
//   ---
//   name: two new cards
//   groups: [{nodes: 1, devices: 2, kind: h100, price: 3.20}]
//   links: {inside: nvlink-4}
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_OFFERS_H
#define PARTITA_PASSES_ANALYSIS_COST_OFFERS_H

#include "passes/Analysis/Cost/Machine.h"

namespace partita::cost {

/// Reads one machine or several. Lines in `error` are those of the whole file.
/// Empty on failure; otherwise every machine has a name, which is the file's
/// and a number where it gives itself none.
std::vector<Machine> readMachines(llvm::StringRef text, llvm::StringRef name,
                                  std::string &error);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_OFFERS_H
