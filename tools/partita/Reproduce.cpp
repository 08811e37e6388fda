//===- Reproduce.cpp - partita reproduce ----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the tables of tools/lib/Published. Nothing here is measured.
//
//===----------------------------------------------------------------------===//

#include "Arguments.h"
#include "Subcommands.h"
#include "tools/lib/Published/Papers.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/raw_ostream.h"

using namespace partita;
using namespace partita::driver;
using namespace partita::published;

namespace {

/// A field of CSV, in quotes where it needs them (RFC 4180).
std::string csvField(const std::string &text) {
  if (text.find_first_of(",\"\n") == std::string::npos)
    return text;
  std::string quoted = "\"";
  for (char c : text)
    quoted += c == '"' ? std::string("\"\"") : std::string(1, c);
  return quoted + "\"";
}

void printCsv(const Table &table) {
  llvm::raw_ostream &os = llvm::outs();
  os << "# " << table.title << '\n';
  std::vector<std::vector<std::string>> rows = {table.head};
  llvm::append_range(rows, table.rows);
  for (const std::vector<std::string> &row : rows) {
    llvm::interleave(
        row, os, [&](const std::string &text) { os << csvField(text); }, ",");
    os << '\n';
  }
  for (const std::string &note : table.notes)
    os << "# " << note << '\n';
}

/// Names to the left, numbers below each other to the right.
void printText(const Table &table) {
  llvm::raw_ostream &os = llvm::outs();
  std::vector<std::vector<std::string>> rows = {table.head};
  llvm::append_range(rows, table.rows);
  std::vector<size_t> widths(table.head.size(), 0);
  for (const std::vector<std::string> &row : rows)
    for (auto [i, text] : llvm::enumerate(row))
      widths[i] = std::max(widths[i], text.size());
  os << table.title << '\n';
  for (const std::vector<std::string> &row : rows) {
    for (auto [i, text] : llvm::enumerate(row)) {
      std::string space(widths[i] - text.size(), ' ');
      os << "  " << (i == 0 ? text + space : space + text);
    }
    os << '\n';
  }
  for (const std::string &note : table.notes)
    os << "  " << note << '\n';
  os << '\n';
}

void listPapers() {
  for (const Paper &paper : papers())
    llvm::outs() << llvm::formatv("{0,-24}{1}: {2}\n", paper.name,
                                  paper.reference, paper.summary);
}

std::string paperNames() {
  std::string names;
  for (const Paper &paper : papers())
    names += (names.empty()                ? ""
              : &paper == &papers().back() ? " or "
                                           : ", ") +
             std::string(paper.name);
  return names;
}

} // namespace

int partita::driver::runReproduce(llvm::ArrayRef<const char *> given) {
  Arguments arguments(
      "reproduce PAPER [options]",
      "Prints tables of a paper from its own formulas, as Partita uses them, "
      "and its published measurements beside what the simulator says, with the "
      "deviation of each. What the simulator takes from a publication is "
      "marked as input, what was fitted is said, and a deviation of more than "
      "15 % has its reason beneath the table. Nothing is measured.");
  bool csv = false, list = false;
  arguments.toggle("--csv",
                   "comma-separated values, titles and notes as # "
                   "comments",
                   csv);
  arguments.toggle("--list", "list the papers", list);
  int exitCode = kSuccess;
  if (!arguments.parse(given, exitCode))
    return exitCode;
  if (list) {
    if (!arguments.getPositional().empty())
      return arguments.usageError("--list takes no paper");
    listPapers();
    return kSuccess;
  }
  if (arguments.getPositional().size() != 1)
    return arguments.usageError("expected one paper: " + paperNames());
  const std::string &name = arguments.getPositional().front();
  const Paper *paper = findPaper(name);
  if (!paper)
    return arguments.usageError("found paper '" + name + "', expected " +
                                paperNames());
  std::vector<Table> tables = paper->tables();
  for (const Comparison &comparison : paper->comparisons())
    tables.push_back(tableOf(comparison));
  for (const Table &table : tables)
    csv ? printCsv(table) : printText(table);
  return kSuccess;
}
