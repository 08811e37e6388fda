//===- ComparisonText.cpp - Comparisons as tables -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Every number says whether it is simulated or measured.
//
//===----------------------------------------------------------------------===//

#include "runtime/io/Json.h"
#include "tools/reports/Compare/Comparison.h"
#include "tools/reports/Writers/Printer.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/raw_ostream.h"
#include <nlohmann/json.hpp>

using llvm::formatv;
using llvm::StringRef;
using partita::report::fixedCell;
using partita::report::millisecondsCell;
using partita::report::numberColumn;

namespace partita::compare {

/// Names of models may hold anything.
static std::string shown(std::string text) {
  std::replace_if(
      text.begin(), text.end(), [](char c) { return c < ' ' || c > '~'; }, '?');
  return report::truncated(text, 43);
}

static double shareOf(const Comparison &comparison, const Pair &pair) {
  return comparison.step.measured > 0 ? pair.measured / comparison.step.measured
                                      : 0;
}

/// The totals of a step, by their keys in CSV and JSON.
static std::vector<std::pair<const char *, Pair>> sumsOf(const Comparison &of) {
  if (!of.hasLayers)
    return {{"communicating", of.communicating},
            {"waiting", of.waiting},
            {"step", of.step}};
  return {{"computing", of.computing},
          {"updating", of.updating},
          {"communicating", of.communicating},
          {"waiting", of.waiting},
          {"other", of.other},
          {"step", of.step}};
}

report::Table tableOf(const Comparison &comparison) {
  using report::Origin;
  report::Table table{"Milliseconds per step",
                      "Averages over the ranks. A collective counts from when "
                      "its last rank joins."};
  table.columns = {{"layer or collective"},
                   {"in"},
                   numberColumn("count", Origin::none),
                   numberColumn("simulated", Origin::none),
                   numberColumn("measured", Origin::none),
                   numberColumn("residual", Origin::none),
                   numberColumn("share %", Origin::measured),
                   {"constants"}};
  auto add = [&](const std::string &name, const Pair &pair,
                 const Row *row = nullptr, const std::string &in = "") {
    table.add({name, in, row ? fixedCell(row->count, 1) : "",
               millisecondsCell(pair.predicted),
               millisecondsCell(pair.measured),
               millisecondsCell(pair.residual()),
               fixedCell(100 * shareOf(comparison, pair), 1),
               row ? cost::nameOf(row->basis).str() : ""},
              /*isMarked=*/!row);
  };
  for (const Row &row : comparison.layers)
    add(row.layer, row.seconds, &row,
        row.isOnComm ? "update, on comm" : row.section);
  if (comparison.hasLayers)
    add("compute", comparison.computing);
  if (comparison.updating.predicted + comparison.updating.measured > 0)
    add("compute on the communication stream", comparison.updating);
  Pair late;
  for (const Row &row : comparison.calls) {
    add(row.call, row.seconds, &row, row.layer);
    late += row.wait;
  }
  if (!comparison.calls.empty()) {
    add("communication", comparison.communicating);
    add("waiting for stragglers", late);
    add("exposed communication", comparison.waiting);
  }
  if (comparison.hasLayers)
    add("rest of the step", comparison.other);
  add("step", comparison.step);
  return table;
}

std::string describeRun(const Trace &trace) {
  return formatv("{0}, {1} rank(s) as {2}, {3} thread(s) each, global batch "
                 "{4}, on {5}",
                 shown(trace.program), trace.ranks, shown(trace.ranksAre),
                 trace.threads, trace.batch, shown(trace.device));
}

void printText(const Comparison &comparison, const Trace &trace,
               llvm::raw_ostream &os) {
  os << "run         " << describeRun(trace) << '\n';
  os << formatv("step        {0:F3} ms simulated, {1:F3} ms measured ({7} "
                "of {2} {3}, {4:F3} to {5:F3}); accuracy {6:F1} %\n",
                1e3 * comparison.step.predicted, 1e3 * comparison.step.measured,
                comparison.steps, comparison.steps == 1 ? "step" : "steps",
                1e3 * comparison.fastest, 1e3 * comparison.slowest,
                100 * comparison.step.accuracy(),
                comparison.isPeriodic ? "mean" : "median");
  os << "milliseconds per step, averaged over ranks; a collective counts from "
        "when its last rank joins\n";
  if (!comparison.hasLayers)
    os << "  kernels of a GPU are not timed; layers cannot be compared\n";
  report::Table table = tableOf(comparison);
  for (report::Row &row : table.rows) {
    row.cells[0] = (row.isMarked ? "" : "  ") + shown(row.cells[0].text);
    row.cells[1] = shown(row.cells[1].text);
  }
  report::Printer(os).table(table);

  int64_t least = *llvm::min_element(comparison.arenaBytes),
          most = *llvm::max_element(comparison.arenaBytes);
  if (comparison.memoryFault.empty())
    os << "memory      arenas of " << least
       << (most == least ? "" : " to " + std::to_string(most))
       << " bytes measured, exactly as planned on every rank\n";
  else
    os << "memory      NOT as planned: " << comparison.memoryFault << '\n';

  double off = 0;
  for (const Blame &blame : comparison.blames)
    off += blame.off;
  os << formatv("constants   residuals of {0:F3} ms in total, by the source of "
                "the prediction:\n",
                1e3 * off);
  for (const Blame &blame : comparison.blames)
    os << formatv("  {0,-13}{1,5} rows, {2,9:F3} ms simulated, {3,9:F3} "
                  "measured, {4,5:F1} % of the residuals\n",
                  cost::nameOf(blame.basis), blame.rows,
                  1e3 * blame.seconds.predicted, 1e3 * blame.seconds.measured,
                  off > 0 ? 100 * blame.off / off : 0.0);
  if (!comparison.advice.empty())
    os << "advice      " << comparison.advice << '\n';
}

void printCsv(const Comparison &comparison, llvm::raw_ostream &os) {
  report::Table table;
  for (const char *key :
       {"what", "name", "layer", "section", "count", "ms_simulated",
        "ms_measured", "ms_residual", "share_of_step", "accuracy", "constants"})
    table.columns.push_back({key});
  auto add = [&](const char *what, const Row &row, StringRef basis) {
    const Pair &pair = row.seconds;
    table.add({what, row.call, row.layer, row.section, fixedCell(row.count, 2),
               fixedCell(1e3 * pair.predicted, 6),
               fixedCell(1e3 * pair.measured, 6),
               fixedCell(1e3 * pair.residual(), 6),
               fixedCell(shareOf(comparison, pair), 4),
               fixedCell(pair.accuracy(), 4), basis.str()});
  };
  for (const Row &row : comparison.layers)
    add(row.isOnComm ? "update" : "layer", row, cost::nameOf(row.basis));
  for (const Row &row : comparison.calls)
    add("call", row, cost::nameOf(row.basis));
  for (auto [key, pair] : sumsOf(comparison))
    add("sum", {key, "", "", /*isOnComm=*/false, /*count=*/1, pair, {}}, "");
  report::Printer(os, /*isCsv=*/true).table(table);
}

static void addSeconds(Json &object, const Pair &seconds) {
  object["seconds_simulated"] = seconds.predicted;
  object["seconds_measured"] = seconds.measured;
  object["residual"] = seconds.residual();
  object["accuracy"] = seconds.accuracy();
}

static Json rowsAsJson(const Comparison &comparison,
                       const std::vector<Row> &rows) {
  Json list = Json::array();
  for (const Row &row : rows) {
    Json &entry = list.emplace_back();
    if (!row.call.empty())
      entry["call"] = row.call;
    entry["layer"] = row.layer;
    entry["section"] = row.section;
    entry["on_comm_stream"] = row.isOnComm;
    entry["count"] = row.count;
    addSeconds(entry, row.seconds);
    entry["share_of_step"] = shareOf(comparison, row.seconds);
    entry["constants"] = std::string(cost::nameOf(row.basis));
    if (row.call.empty())
      continue;
    entry["wait_for_later_ranks_simulated"] = row.wait.predicted;
    entry["wait_for_later_ranks_measured"] = row.wait.measured;
  }
  return list;
}

void printJson(const Comparison &comparison, const Trace &trace,
               llvm::raw_ostream &os) {
  Json json = {{"program", trace.program},
               {"schedule", trace.schedule},
               {"ranks", trace.ranks},
               {"ranks_are", trace.ranksAre},
               {"threads_per_rank", trace.threads},
               {"batch", trace.batch},
               {"steps", comparison.steps}};
  for (const auto &[name, seconds] : sumsOf(comparison))
    addSeconds(json[std::string(name)], seconds);
  if (comparison.hasLayers)
    json["layers"] = rowsAsJson(comparison, comparison.layers);
  json["calls"] = rowsAsJson(comparison, comparison.calls);
  json["constants"] = Json::array();
  for (const Blame &blame : comparison.blames) {
    Json &entry = json["constants"].emplace_back();
    entry["constants"] = std::string(cost::nameOf(blame.basis));
    entry["rows"] = blame.rows;
    addSeconds(entry, blame.seconds);
    entry["sum_of_residuals"] = blame.off;
  }
  json["arena_bytes_scheduled"] = comparison.scheduledBytes;
  json["arena_bytes_planned"] = comparison.plannedBytes;
  json["arena_bytes_measured"] = comparison.arenaBytes;
  json["advice"] = comparison.advice;
  os << dumpJson(json, /*indent=*/1) << '\n';
}

} // namespace partita::compare
