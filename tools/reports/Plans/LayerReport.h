//===- LayerReport.h - the report of partita explain ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_PLANS_LAYERREPORT_H
#define PARTITA_TOOLS_REPORTS_PLANS_LAYERREPORT_H

#include "tools/reports/Plans/Explainer.h"
#include "tools/reports/Writers/Printer.h"

namespace partita::sweep {

/// Prints why a layer has its split and sync method, and what their rivals
/// cost. In CSV these are one table, and all else is comments.
void printExplanation(const report::Printer &out, const Explainer &explainer,
                      const LayerExplanation &explanation);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_PLANS_LAYERREPORT_H
