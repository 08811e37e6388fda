//===- LayerTable.cpp - the table of layers -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/LayerTable.h"
#include "tools/reports/Steps/LayerBlocks.h"
#include "tools/reports/Writers/Wrapping.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

using namespace partita::report;
using llvm::formatv;

namespace partita::sweep {

namespace {

/// A row with its figures. A heading has no layer, and neither have the rows
/// for what belongs to none.
struct FilledRow {
  LayerRow row;
  PlannedLayer layer;
  std::optional<LayerFigures> figures;
};

void addRowsOfNoLayer(std::vector<FilledRow> &rows, const StepByLayers &step,
                      const LayerFigures &others) {
  for (auto [name, figures] : {std::pair("(others)", others),
                               std::pair("(stages)", step.betweenStages)})
    if (figures.compute() + figures.exposed + figures.memory > 0)
      rows.push_back({{name, name, 0, {}}, {}, figures});
}

std::vector<FilledRow> foldedRowsOf(const StepByLayers &step) {
  std::vector<FilledRow> rows;
  for (const LayerRow &row : foldLayers(step.layers)) {
    FilledRow &filled = rows.emplace_back(row, PlannedLayer(), std::nullopt);
    if (row.isHeading())
      continue;
    filled.layer = step.layers[row.layers.front()];
    filled.layer.parameterBytes = 0;
    filled.figures.emplace();
    for (size_t main : row.layers)
      for (size_t i : llvm::seq(main, endOfRow(step.layers, main))) {
        filled.figures->add(step.figures[i]);
        filled.layer.parameterBytes += step.layers[i].parameterBytes;
      }
  }
  LayerFigures others = step.others;
  for (auto [layer, figures] : llvm::zip(step.layers, step.figures)) {
    if (layer.kind == PlannedLayer::Kind::main)
      break;
    others.add(figures);
  }
  addRowsOfNoLayer(rows, step, others);
  return rows;
}

Cell timeCell(const StepByLayers &step, double seconds) {
  return step.ranks.empty() ? Cell() : millisecondsCell(seconds);
}

Cell memoryCell(const StepByLayers &step, const LayerFigures &figures) {
  return step.hasMemory() ? megabytesCell(figures.memory) : Cell();
}

std::string captionOf(const StepByLayers &step) {
  if (step.ranks.empty())
    return "without times, since the step cannot be simulated";
  return step.ranks.size() == 1
             ? "simulated per step on rank " + std::to_string(step.ranks[0])
             : "simulated per step on a rank of their stage";
}

/// Says how the columns add up to the step.
std::string describeSums(const StepByLayers &step) {
  LayerFigures sum = step.total();
  std::string text = formatv("{0:F3} ms of computation and {1:F3} ms exposed",
                             1e3 * sum.compute(), 1e3 * sum.exposed);
  if (step.hostWaits > 0)
    text += formatv(" ({0:F3} ms for host memory)", 1e3 * step.hostWaits);
  if (step.ranks.size() > 1)
    return formatv("{0} make the step of {1:F3} ms on {2} pipeline ranks", text,
                   1e3 * step.stepSeconds, step.ranks.size());
  return formatv("{0}, in a step of {1:F3} ms", text, 1e3 * step.stepSeconds);
}

void printEveryLayer(const Printer &out, const StepByLayers &step,
                     const LayerReasons &reasons) {
  std::vector<FilledRow> rows;
  for (auto [layer, figures] : llvm::zip(step.layers, step.figures))
    if (layer.kind != PlannedLayer::Kind::input)
      rows.push_back({{layer.name, layer.name, 0, {}}, layer, figures});
  addRowsOfNoLayer(rows, step, step.others);
  Table table;
  for (const char *title : {"layer", "split", "sync", "compute ms",
                            "activations ms", "gradients ms", "exposed ms",
                            "memory MB", "why", "operator", "shape", "shards"})
    table.columns.push_back({title});
  for (const auto &[row, layer, figures] : rows)
    table.add({row.name, layer.pin, layer.sync,
               timeCell(step, figures->compute()),
               timeCell(step, figures->activations),
               timeCell(step, figures->gradients),
               timeCell(step, figures->exposed), memoryCell(step, *figures),
               reasons.lookup(layer.name), layer.op, layer.shape, layer.split});
  out.table(table);
}

} // namespace

void printLayerTable(const Printer &out, const StepByLayers &step,
                     const LayerReasons &reasons) {
  if (out.isCsv()) {
    out.line("layers, " + captionOf(step));
    return printEveryLayer(out, step, reasons);
  }
  Table table;
  table.columns = {{"layer"},
                   {"op"},
                   {"shape"},
                   {"split"},
                   {"sync"},
                   numberColumn("compute ms"),
                   numberColumn("exposed ms"),
                   numberColumn("memory MB")};
  bool repeats = false;
  for (const auto &[row, layer, figures] : foldedRowsOf(step)) {
    std::string label = std::string(2 * size_t(row.depth), ' ') + row.label;
    repeats |= row.layers.size() > 1;
    if (!figures)
      table.add({label});
    else
      table.add({label, layer.op, layer.shape, layer.split, layer.sync,
                 timeCell(step, figures->compute()),
                 timeCell(step, figures->exposed), memoryCell(step, *figures)});
  }
  printWrapped(out,
               "layers, " + captionOf(step) +
                   (repeats ? "; figures are sums over the repetitions" : ""));
  printFitted(out, table, /*indent=*/0, {"split"}, "memory MB");
  if (!step.ranks.empty())
    printWrapped(out, "sum: " + describeSums(step));
}

Table layerTable(const StepByLayers &step) {
  Table table{"Time and memory",
              "Layers, " + captionOf(step) +
                  ". A row sums up all repetitions, and includes the norms and "
                  "activations that follow."};
  if (!step.ranks.empty())
    table.note += " In all, " + describeSums(step) + ".";
  table.keepsLines = true;
  table.columns = {
      {"layer"},
      {"op"},
      {"shape", Origin::none, false, "of the result, for the global batch"},
      {"split", Origin::planned},
      {"sync", Origin::planned},
      numberColumn("compute ms", Origin::simulated,
                   "both passes, the loss and the update"),
      numberColumn("collectives ms", Origin::simulated,
                   "of activations, gradients and parameters"),
      numberColumn("exposed ms", Origin::simulated,
                   "the rank waits, and computes nothing"),
      numberColumn("parameters", Origin::planned, "in fp32, before sharding")};
  if (step.hasMemory())
    table.columns.push_back(numberColumn("memory MB", Origin::planned,
                                         "on the fullest rank, at its peak"));
  auto rowOf = [&](const LayerRow &row, const PlannedLayer &layer,
                   const LayerFigures &figures) {
    return Row{{row.layers.size() > 1
                    ? formatv("{0} x {1}", row.layers.size(), row.name).str()
                    : row.name,
                layer.op, layer.shape, layer.split, layer.sync,
                timeCell(step, figures.compute()),
                timeCell(step, figures.activations + figures.gradients),
                timeCell(step, figures.exposed),
                layer.parameterBytes > 0
                    ? numberCell(layer.parameterBytes, Unit::bytes)
                    : "",
                memoryCell(step, figures)}};
  };
  for (const auto &[row, layer, figures] : foldedRowsOf(step))
    if (figures)
      table.rows.push_back(rowOf(row, layer, *figures));
  PlannedLayer all;
  for (const PlannedLayer &layer : step.layers)
    all.parameterBytes += layer.parameterBytes;
  table.total = rowOf({"total", "", 0, {}}, all, step.total());
  return table;
}

} // namespace partita::sweep
