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

#include "tools/lib/Compare/Comparison.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/JSON.h"
#include "llvm/Support/raw_ostream.h"

using llvm::formatv;
using llvm::StringRef;

namespace partita::compare {

static double milli(double seconds) { return 1e3 * seconds; }
static double percent(double share) { return 100 * share; }

/// Names of models may hold anything.
static std::string shown(StringRef text, size_t most) {
  std::string printable = text.str();
  for (char &c : printable)
    if (c < ' ' || c > '~')
      c = '?';
  if (printable.size() > most)
    printable = printable.substr(0, most - 3) + "...";
  return printable;
}

static double shareOf(const Comparison &comparison, const Pair &pair) {
  return comparison.step.measured > 0 ? pair.measured / comparison.step.measured
                                      : 0;
}

static StringRef sectionOf(const Row &row) {
  return row.isOnComm && row.call.empty() ? StringRef("update, on comm")
                                          : StringRef(row.section);
}

static void printRow(const Comparison &comparison, StringRef name,
                     StringRef section, double count, const Pair &pair,
                     StringRef basis, llvm::raw_ostream &os) {
  os << formatv("  {0,-44}{1,-16}{2,7:F1}{3,11:F3}{4,10:F3}{5,10:F3}{6,8:F1}  "
                "{7}\n",
                shown(name, 43), shown(section, 15), count,
                milli(pair.predicted), milli(pair.measured),
                milli(pair.residual()), percent(shareOf(comparison, pair)),
                basis);
}

static void printSum(const Comparison &comparison, StringRef name,
                     const Pair &pair, llvm::raw_ostream &os) {
  os << formatv("  {0,-67}{1,11:F3}{2,10:F3}{3,10:F3}{4,8:F1}\n", name,
                milli(pair.predicted), milli(pair.measured),
                milli(pair.residual()), percent(shareOf(comparison, pair)));
}

static void printHead(StringRef name, StringRef section, StringRef count,
                      llvm::raw_ostream &os) {
  os << formatv("  {0,-44}{1,-16}{2,7}{3,11}{4,10}{5,10}{6,8}  {7}\n", name,
                section, count, "simulated", "measured", "residual", "share %",
                "constants");
}

static void printMemory(const Comparison &comparison, llvm::raw_ostream &os) {
  if (!comparison.memoryFault.empty()) {
    os << "memory      NOT as planned: " << comparison.memoryFault << '\n';
    return;
  }
  int64_t least = comparison.arenaBytes.front(), most = least;
  for (int64_t bytes : comparison.arenaBytes) {
    least = std::min(least, bytes);
    most = std::max(most, bytes);
  }
  os << "memory      arenas of " << least;
  if (most != least)
    os << " to " << most;
  os << " bytes measured, on every rank to the byte what was planned\n";
}

static void printBlames(const Comparison &comparison, llvm::raw_ostream &os) {
  double off = 0;
  for (const Blame &blame : comparison.blames)
    off += blame.off;
  os << "constants   of the residuals by row, " << formatv("{0:F3}", milli(off))
     << " ms in all:\n";
  for (const Blame &blame : comparison.blames)
    os << formatv("  {0,-13}{1,5} rows, {2,9:F3} ms simulated, {3,9:F3} "
                  "measured, {4,5:F1} % of the residuals\n",
                  cost::nameOf(blame.basis), blame.rows,
                  milli(blame.seconds.predicted), milli(blame.seconds.measured),
                  off > 0 ? percent(blame.off / off) : 0.0);
}

void printText(const Comparison &comparison, const Trace &trace,
               llvm::raw_ostream &os) {
  os << formatv("run         {0}, {1} {2} as {3}, {4} {5} each, {6} samples "
                "per step, on {7}\n",
                shown(trace.program, 60), trace.ranks,
                trace.ranks == 1 ? "rank" : "ranks", trace.ranksAre,
                trace.threads, trace.threads == 1 ? "thread" : "threads",
                trace.batch, shown(trace.device, 20));
  os << formatv("step        {0:F3} ms simulated, {1:F3} ms measured (median "
                "of {2} {3}, {4:F3} to {5:F3}); accuracy {6:F1} %\n",
                milli(comparison.step.predicted),
                milli(comparison.step.measured), comparison.steps,
                comparison.steps == 1 ? "step" : "steps",
                milli(comparison.fastest), milli(comparison.slowest),
                percent(comparison.step.accuracy()));
  os << "milliseconds per rank and step, mean of the ranks; share: of the "
        "measured step\n";
  if (comparison.hasLayers) {
    printHead("layer", "section", "launches", os);
    for (const Row &row : comparison.layers)
      printRow(comparison, row.layer, sectionOf(row), row.count, row.seconds,
               cost::nameOf(row.basis), os);
    printSum(comparison, "computing", comparison.computing, os);
    if (comparison.updating.predicted + comparison.updating.measured > 0)
      printSum(comparison, "computing on the comm stream, beside that",
               comparison.updating, os);
  } else {
    os << "  kernels of a GPU are not timed; layers cannot be compared\n";
  }
  if (!comparison.calls.empty()) {
    os << "calls from when the last rank has begun them; waits of the compute "
          "stream are what is not hidden\n";
    printHead("call", "layer", "calls", os);
    Pair late;
    for (const Row &row : comparison.calls) {
      printRow(comparison, row.call, row.layer, row.count, row.seconds,
               cost::nameOf(row.basis), os);
      late += row.wait;
    }
    printSum(comparison, "communicating", comparison.communicating, os);
    printSum(comparison, "waiting for later ranks", late, os);
    printSum(comparison, "the compute stream waits", comparison.waiting, os);
  }
  if (comparison.hasLayers)
    printSum(comparison, "rest of the step", comparison.other, os);
  printSum(comparison, "step", comparison.step, os);
  printMemory(comparison, os);
  printBlames(comparison, os);
  if (!comparison.advice.empty())
    os << "advice      " << comparison.advice << '\n';
}

//===----------------------------------------------------------------------===//
// For other programs
//===----------------------------------------------------------------------===//

static std::string quotedForCsv(StringRef text) {
  if (text.find_first_of(",\"\n\r") == StringRef::npos)
    return text.str();
  std::string quoted = "\"";
  for (char c : text)
    quoted += c == '"' ? "\"\"" : std::string(1, c);
  return quoted + "\"";
}

void printCsv(const Comparison &comparison, llvm::raw_ostream &os) {
  os << "what,name,layer,section,count,ms_simulated,ms_measured,ms_residual,"
        "share_of_step,accuracy,constants\n";
  auto line = [&](StringRef what, StringRef name, StringRef layer,
                  StringRef section, double count, const Pair &pair,
                  StringRef basis) {
    os << what << ',' << quotedForCsv(name) << ',' << quotedForCsv(layer) << ','
       << section << ','
       << formatv("{0:F2},{1:F6},{2:F6},{3:F6},{4:F4},{5:F4},", count,
                  milli(pair.predicted), milli(pair.measured),
                  milli(pair.residual()), shareOf(comparison, pair),
                  pair.accuracy())
       << basis << '\n';
  };
  for (const Row &row : comparison.layers)
    line(row.isOnComm ? "update" : "layer", "", row.layer, row.section,
         row.count, row.seconds, cost::nameOf(row.basis));
  for (const Row &row : comparison.calls)
    line("call", row.call, row.layer, row.section, row.count, row.seconds,
         cost::nameOf(row.basis));
  auto sum = [&](StringRef name, const Pair &pair) {
    line("sum", name, "", "", 1, pair, "");
  };
  if (comparison.hasLayers) {
    sum("computing", comparison.computing);
    sum("updating", comparison.updating);
  }
  sum("communicating", comparison.communicating);
  sum("waiting", comparison.waiting);
  if (comparison.hasLayers)
    sum("other", comparison.other);
  sum("step", comparison.step);
}

void printJson(const Comparison &comparison, const Trace &trace,
               llvm::raw_ostream &os) {
  llvm::json::OStream json(os, /*IndentSize=*/1);
  auto pair = [&](const Pair &seconds) {
    json.attribute("seconds_simulated", seconds.predicted);
    json.attribute("seconds_measured", seconds.measured);
    json.attribute("residual", seconds.residual());
    json.attribute("accuracy", seconds.accuracy());
  };
  auto text = [&](StringRef key, StringRef value) {
    json.attribute(key, llvm::json::fixUTF8(value));
  };
  auto rows = [&](StringRef key, const std::vector<Row> &list) {
    json.attributeArray(key, [&] {
      for (const Row &row : list)
        json.object([&] {
          if (!row.call.empty())
            text("call", row.call);
          text("layer", row.layer);
          text("section", row.section);
          json.attribute("on_comm_stream", row.isOnComm);
          json.attribute("count", row.count);
          pair(row.seconds);
          json.attribute("share_of_step", shareOf(comparison, row.seconds));
          text("constants", cost::nameOf(row.basis));
          if (row.call.empty())
            return;
          json.attribute("wait_for_later_ranks_simulated", row.wait.predicted);
          json.attribute("wait_for_later_ranks_measured", row.wait.measured);
        });
    });
  };
  json.object([&] {
    text("program", trace.program);
    text("schedule", trace.schedule);
    json.attribute("ranks", trace.ranks);
    text("ranks_are", trace.ranksAre);
    json.attribute("threads_per_rank", trace.threads);
    json.attribute("batch", trace.batch);
    json.attribute("steps", comparison.steps);
    json.attributeObject("step", [&] { pair(comparison.step); });
    if (comparison.hasLayers) {
      json.attributeObject("computing", [&] { pair(comparison.computing); });
      json.attributeObject("updating", [&] { pair(comparison.updating); });
      json.attributeObject("other", [&] { pair(comparison.other); });
      rows("layers", comparison.layers);
    }
    json.attributeObject("communicating",
                         [&] { pair(comparison.communicating); });
    json.attributeObject("waiting", [&] { pair(comparison.waiting); });
    rows("calls", comparison.calls);
    json.attributeArray("constants", [&] {
      for (const Blame &blame : comparison.blames)
        json.object([&] {
          text("constants", cost::nameOf(blame.basis));
          json.attribute("rows", blame.rows);
          pair(blame.seconds);
          json.attribute("sum_of_residuals", blame.off);
        });
    });
    auto bytes = [&](StringRef key, const std::vector<int64_t> &list) {
      json.attributeArray(key, [&] {
        for (int64_t value : list)
          json.value(value);
      });
    };
    bytes("arena_bytes_scheduled", comparison.scheduledBytes);
    bytes("arena_bytes_planned", comparison.plannedBytes);
    bytes("arena_bytes_measured", comparison.arenaBytes);
    text("advice", comparison.advice);
  });
  os << '\n';
}

} // namespace partita::compare
