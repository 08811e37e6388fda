//===- Ethernet.h - Ethernet of any rate ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_ETHERNET_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_ETHERNET_H

#include "dialects/Dist/Machine/Machine.h"

namespace partita::cost {

/// Returns the link that a name like "10GbE" or "2.5 GbE" means. A rate without
/// a preset has the latency of the next slower preset.
std::optional<LinkKind> ethernetLink(llvm::StringRef name);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_ETHERNET_H
