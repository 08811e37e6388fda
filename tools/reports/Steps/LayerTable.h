//===- LayerTable.h - the table of layers -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_LAYERTABLE_H
#define PARTITA_TOOLS_REPORTS_STEPS_LAYERTABLE_H

#include "tools/reports/Steps/LayerFigures.h"
#include "tools/reports/Writers/Printer.h"
#include "llvm/ADT/StringMap.h"

namespace partita::sweep {

/// Why layers have their splits, by their names.
using LayerReasons = llvm::StringMap<std::string>;

/// Prints the main layers, with repeated blocks once. CSV has every layer and
/// figure instead, and the reasons.
void printLayerTable(const report::Printer &out, const StepByLayers &step,
                     const LayerReasons &reasons = {});

/// Returns the rows of `printLayerTable` with more columns, for a page.
report::Table layerTable(const StepByLayers &step);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_LAYERTABLE_H
