//===- Papers.cpp - Published tables beside simulated ones ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The list of papers, and comparisons as text.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Papers.h"
#include "tools/lib/Published/Numbers.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

namespace partita::published {

bool Cell::isMet() const {
  switch (role) {
  case Role::result:
    return std::fabs(deviation()) <= kLargestDeviation;
  case Role::input:
    return true;
  case Role::upperBound:
    return simulated < published;
  }
  return false;
}

namespace {

std::string deviationText(const Cell &cell) {
  switch (cell.role) {
  case Role::result: {
    std::string text = fixed(100 * cell.deviation(), 1);
    return (text[0] == '-' ? "" : "+") + text + " %";
  }
  case Role::input:
    return "input";
  case Role::upperBound:
    return cell.isMet() ? "met" : "not met";
  }
  return "";
}

/// Notes of cells that share a text are one.
void note(std::vector<std::string> &notes, const std::string &text) {
  if (!text.empty() && !llvm::is_contained(notes, text))
    notes.push_back(text);
}

} // namespace

Table tableOf(const Comparison &comparison) {
  Table table;
  table.title = comparison.title;
  table.head = comparison.columns;
  for (const char *column : {"simulated", "published", "deviation"})
    table.head.push_back(column);
  double largest = 0, sum = 0;
  int results = 0;
  for (const Cell &cell : comparison.cells) {
    std::vector<std::string> row = cell.keys;
    row.push_back(fixed(cell.simulated, comparison.digits));
    row.push_back((cell.role == Role::upperBound ? "< " : "") +
                  fixed(cell.published, comparison.digits));
    row.push_back(deviationText(cell));
    table.rows.push_back(std::move(row));
    if (cell.role != Role::result)
      continue;
    ++results;
    sum += std::fabs(cell.deviation());
    largest = std::max(largest, std::fabs(cell.deviation()));
  }
  if (results > 0)
    table.notes.push_back("deviations of " + std::to_string(results) +
                          (results == 1 ? " result" : " results") + ": mean " +
                          fixed(100 * sum / results, 1) + " %, largest " +
                          fixed(100 * largest, 1) + " %");
  for (const std::string &input : comparison.inputs)
    table.notes.push_back("input: " + input);
  for (const Cell &cell : comparison.cells)
    if (!cell.provenance.empty())
      note(table.notes, "published: " + cell.provenance);
  for (const Cell &cell : comparison.cells)
    if (!cell.isMet())
      note(table.notes, "limit: " + cell.limit);
  return table;
}

const std::vector<Paper> &papers() {
  static const std::vector<Paper> all = {
      {"poseidon", "Zhang et al., USENIX ATC 2017",
       "wait-free backpropagation, servers or factors for each layer",
       poseidonTables, poseidonComparisons},
      {"integrated-parallelism", "Gholami et al., SPAA 2018",
       "grids of model, batch and domain parallelism", integratedTables,
       integratedComparisons},
      {"byteps", "Jiang et al., OSDI 2020",
       "servers on machines with and without GPUs", bytePSTables,
       bytePSComparisons},
      {"horovod", "Sergeev and Del Balso, 2018", "rings over 16 to 512 GPUs",
       horovodTables, horovodComparisons},
  };
  return all;
}

const Paper *findPaper(const std::string &name) {
  for (const Paper &paper : papers())
    if (name == paper.name)
      return &paper;
  return nullptr;
}

} // namespace partita::published
