//===- IntegratedParallelism.cpp - AlexNet on grids of processes ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The tables of integrated model, batch and domain parallelism: by the paper's
// formulas, and as the simulator plays the same steps with computation.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/IntegratedParallelism.h"
#include "passes/Analysis/Cost/Machine.h"
#include "tools/lib/Published/GridSteps.h"
#include "tools/lib/Published/Networking.h"
#include "tools/lib/Published/Numbers.h"
#include "tools/lib/Published/Papers.h"

namespace partita::published {

using cost::Grid;
using cost::GridUse;

namespace {

/// What a process of the paper's machine computes, as a part of the data
/// sheet's peak: fitted to the gain of 512 processes when nothing is hidden.
constexpr double kKnlEfficiency = 0.070;

/// NERSC's Cori; words of four bytes.
cost::AlphaBeta cori() {
  cost::AlphaBeta link = cost::findLinkKind("cori")->cost;
  return {link.alpha, kFloatBytes * link.beta};
}

const char kEfficiencyInput[] =
    "a Xeon Phi computes at 7 % of its peak, fitted to the published gain "
    "of the step on 512 of them when nothing is hidden";

std::string gridText(Grid grid) {
  return std::to_string(grid.pr) + "x" + std::to_string(grid.pc);
}

double milliseconds(GridUse convolutions, GridUse others, Grid grid,
                    double batch) {
  return 1e3 * cost::networkSeconds(cost::alexNet(), convolutions, others, grid,
                                    batch, cori());
}

Table crossovers() {
  Table table{"AlexNet: the batch below which splitting the model moves less "
              "than splitting the batch, by the paper's formulas",
              {"layer", "weights", "outputs", "batch"},
              {},
              {}};
  for (const cost::GridLayer &layer : cost::alexNet())
    table.rows.push_back({layer.name, fixed(layer.weights, 0),
                          fixed(layer.outputs, 0),
                          fixed(cost::crossoverBatch(layer), 2)});
  return table;
}

Table communication() {
  Table table{"AlexNet, batch 2048, latency 2 us, 6 GB/s: milliseconds of "
              "communication in a step, by the paper's formulas",
              {"ranks", "pure batch", "pure model", "best grid for all", "ms",
               "times faster", "best, convolutions by batch", "ms",
               "times faster"},
              {},
              {}};
  std::vector<cost::GridLayer> layers = cost::alexNet();
  for (int64_t ranks : {8, 16, 32, 64, 128, 256, 512}) {
    Grid all = cost::bestGrid(layers, GridUse::model, GridUse::model, ranks,
                              2048, cori());
    Grid mixed = cost::bestGrid(layers, GridUse::batch, GridUse::model, ranks,
                                2048, cori());
    double batch =
        milliseconds(GridUse::batch, GridUse::batch, {1, ranks}, 2048);
    double uniform = milliseconds(GridUse::model, GridUse::model, all, 2048);
    double least = milliseconds(GridUse::batch, GridUse::model, mixed, 2048);
    table.rows.push_back(
        {std::to_string(ranks), fixed(batch, 1),
         fixed(milliseconds(GridUse::model, GridUse::model, {ranks, 1}, 2048),
               1),
         gridText(all), fixed(uniform, 1), fixed(batch / uniform, 2),
         gridText(mixed), fixed(least, 1), fixed(batch / least, 1)});
  }
  table.notes = {"the optimum is neither pure batch nor pure model from 16 "
                 "ranks on, as the paper concludes"};
  return table;
}

Table domains() {
  Table table{"AlexNet, batch 512, more ranks than samples: convolutions by "
              "strips of the images, milliseconds of communication by the "
              "paper's formulas",
              {"ranks", "grid", "ms"},
              {},
              {}};
  for (int64_t pr : {1, 2, 4, 8})
    table.rows.push_back(
        {std::to_string(pr * 512), gridText({pr, 512}),
         fixed(milliseconds(GridUse::domain, GridUse::model, {pr, 512}, 512),
               1)});
  return table;
}

/// AlexNet as it was published: conv2, conv4 and conv5 in two groups.
GridShape shapeOf(bool isOverlapped) {
  GridShape shape;
  shape.layers = cost::alexNet();
  for (cost::GridLayer &layer : shape.layers)
    if (layer.name == "conv2" || layer.name == "conv4" || layer.name == "conv5")
      layer.weights /= 2;
  shape.batch = 2048;
  shape.word = cori();
  shape.operationsPerSecond =
      kKnlEfficiency * cost::findDeviceKind("knl")->flops;
  shape.isOverlapped = isOverlapped;
  return shape;
}

const char *nameOf(bool isOverlapped) {
  return isOverlapped ? "sums of gradients" : "nothing";
}

/// The grid found by the simulator, and its step over that of pure batch.
struct Found {
  Grid grid;
  double batch = 0, best = 0;
};
Found find(GridShape shape, int64_t ranks) {
  Found found;
  shape.grid = {1, ranks};
  found.batch = simulatedSeconds(shape);
  found.grid = bestSimulatedGrid(shape, ranks);
  shape.grid = found.grid;
  found.best = simulatedSeconds(shape);
  return found;
}

Table simulatedGrids() {
  Table table{
      "AlexNet, batch 2048, the same network: milliseconds of a step "
      "with its computation, simulated; convolutions by batch, the "
      "others by the grid",
      {"ranks", "hidden", "pure batch", "best grid", "ms", "times faster"},
      {},
      {"on 512 ranks the optimum is neither pure batch nor pure model "
       "for the simulator either, whatever is hidden; on fewer, pure "
       "batch is as good where its sums hide behind the computation",
       kEfficiencyInput}};
  for (bool isOverlapped : {false, true})
    for (int64_t ranks : {8, 32, 128, 512}) {
      Found found = find(shapeOf(isOverlapped), ranks);
      table.rows.push_back({std::to_string(ranks), nameOf(isOverlapped),
                            fixed(1e3 * found.batch, 1), gridText(found.grid),
                            fixed(1e3 * found.best, 1),
                            fixed(found.batch / found.best, 2)});
    }
  return table;
}

} // namespace

std::vector<Table> integratedTables() {
  return {crossovers(), communication(), domains(), simulatedGrids()};
}

std::vector<Comparison> integratedComparisons() {
  Comparison comparison;
  comparison.title = "AlexNet in two groups, batch 2048 on 512 Xeon Phi: the "
                     "best grid over pure batch, times as fast";
  comparison.columns = {"of the step", "hidden"};
  comparison.digits = 2;
  comparison.inputs = {"the network of NERSC's Cori: latency 2 us, 6 GB/s",
                       kEfficiencyInput};
  auto add = [&](const char *what, const GridShape &shape, double published,
                 Role role) {
    Found found = find(shape, 512);
    Cell cell;
    cell.keys = {what, nameOf(shape.isOverlapped)};
    cell.simulated = found.batch / found.best;
    cell.published = published;
    cell.role = role;
    cell.limit = "here sums of gradients hide behind the backward pass alone, "
                 "and layers wait for what they need; how the paper takes a "
                 "perfect overlap is not known";
    cell.provenance = "the paper's figures at second hand; its text was not "
                      "at hand to check them";
    comparison.cells.push_back(std::move(cell));
  };
  // Without computation a step is its communication.
  GridShape silent = shapeOf(/*isOverlapped=*/false);
  silent.operationsPerSecond = 1e30;
  add("communication", silent, 9.7, Role::result);
  add("all", shapeOf(/*isOverlapped=*/false), 2.5, Role::input);
  add("all", shapeOf(/*isOverlapped=*/true), 2.0, Role::result);
  return {comparison};
}

} // namespace partita::published
