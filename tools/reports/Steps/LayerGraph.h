//===- LayerGraph.h - the picture of a plan ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_LAYERGRAPH_H
#define PARTITA_TOOLS_REPORTS_STEPS_LAYERGRAPH_H

#include "tools/reports/Steps/LayerFigures.h"
#include "tools/reports/Writers/Report.h"

namespace partita::sweep {

/// Returns the main layers and their joins with repeated blocks once, coloured
/// by their splits, and with the collectives of activations on the edges. It
/// has no nodes if the layers' sources are not known.
report::Graph layerGraph(const StepByLayers &step);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_LAYERGRAPH_H
