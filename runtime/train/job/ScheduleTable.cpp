//===- ScheduleTable.cpp - Rates, momenta and decays by step --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/ScheduleTable.h"

#include "data/FileNames.h"
#include "io/Digest.h"
#include "text/TextFile.h"

#include <algorithm>
#include <cmath>
#include <locale>
#include <sstream>

using namespace partita;

/// Cells hold names and numbers, so a comma inside one is a decimal comma.
static std::vector<std::string> cellsOf(const std::string &line,
                                        char separator) {
  std::vector<std::string> cells(1);
  bool isQuoted = false;
  for (char letter : line)
    if (letter == '"')
      isQuoted = !isQuoted;
    else if (letter == separator && !isQuoted)
      cells.emplace_back();
    else
      cells.back() +=
          letter == ',' ? '.' : std::tolower(letter, std::locale::classic());
  for (std::string &cell : cells) {
    cell.erase(cell.find_last_not_of(" \t") + 1);
    cell.erase(0, cell.find_first_not_of(" \t"));
  }
  return cells;
}

static double numberInCell(const std::string &cell) {
  char *end = nullptr;
  double number = std::strtod(cell.c_str(), &end);
  return cell.empty() || *end ? NAN : number;
}

ScheduleTable::ScheduleTable(const std::string &path,
                             std::vector<std::string> known) {
  constexpr std::size_t kMostBytes = 512 << 20;
  std::string where = std::string(kScheduleTableFlag) + ": '" + path + "'",
              bytes, problem;
  if (std::error_code code = readUpTo(path, kMostBytes, bytes))
    throw Error(where + ": " + code.message());
  std::optional<std::string> text = decodeText(bytes, kMostBytes, problem);
  if (!text)
    throw Error(where + ": " + problem);
  known.insert(known.begin(), {"step", "lr"});
  char separator =
      (*text)[std::min(text->find_first_of(",;\t|"), text->size())];
  std::istringstream lines(*text);
  std::int64_t number = 1;
  try {
    for (std::string line; std::getline(lines, line); ++number) {
      if (line.find_first_not_of(" ,;\t") == std::string::npos ||
          line.starts_with("sep="))
        continue;
      if (columns.empty())
        readHeader(cellsOf(line, separator), known);
      else
        readRow(cellsOf(line, separator));
    }
    if (lastStep == 0)
      throw Error("the file ends, expected a row for step 1");
  } catch (const Error &error) {
    throw Error(where + ", line " + std::to_string(number) + ": " +
                error.what());
  }
}

std::string ScheduleTable::digestUpTo(std::int64_t step) const {
  Digest digest;
  for (const auto &[name, changes] : columns) {
    auto later = std::upper_bound(changes.begin(), changes.end(),
                                  std::pair(step, HUGE_VAL));
    if (later == changes.begin())
      continue;
    digest.add(name);
    digest.add(changes.data(),
               std::size_t(later - changes.begin()) * sizeof(changes[0]));
  }
  return digest.str();
}

void ScheduleTable::readHeader(const std::vector<std::string> &cells,
                               const std::vector<std::string> &known) {
  for (const std::string &name : cells) {
    // All parameters of a group may be frozen, or without a gradient.
    if (std::size_t dot = name.find('.');
        dot != std::string::npos && known.size() > 2 &&
        !std::count(known.begin(), known.end(), "lr" + name.substr(dot))) {
      columns.emplace_back();
      continue;
    }
    // The index that pandas writes has no name.
    if (!name.empty() && !std::count(known.begin(), known.end(), name))
      throw Error("found the column '" + name.substr(0, 80) +
                  "', expected some of " + quoteNames(known) +
                  "; --group 'PATTERN:schedule=N' adds lr.N, and the group's "
                  "momentum and decay unless they are 0");
    if (!name.empty() && std::count(cells.begin(), cells.end(), name) > 1)
      throw Error("the column '" + name + "' stands twice");
    columns.push_back({name});
  }
  stepColumn = std::find(cells.begin(), cells.end(), "step") - cells.begin();
  if (stepColumn == cells.size())
    throw Error("expected a column 'step'");
}

void ScheduleTable::readRow(const std::vector<std::string> &cells) {
  if (cells.size() > columns.size() || cells.size() <= stepColumn)
    throw Error("found " + std::to_string(cells.size()) + " cells, expected " +
                std::to_string(columns.size()));
  const std::string &given = cells[stepColumn];
  double step = numberInCell(given);
  // The step 2.000 may mean two thousand.
  bool isGrouped = given.size() > 4 && given[given.size() - 4] == '.';
  if (isGrouped || step != std::floor(step) || step <= double(lastStep) ||
      step > (lastStep > 0 ? 1e18 : 1))
    throw Error("found the step '" + given.substr(0, 80) +
                "', expected whole numbers that begin at 1 and rise");
  lastStep = std::int64_t(step);
  for (std::size_t i = 0; i < cells.size(); ++i) {
    auto &[name, changes] = columns[i];
    if (i == stepColumn || name.empty() || cells[i].empty())
      continue;
    double value = numberInCell(cells[i]);
    bool isFraction = name.starts_with("momentum") || name.starts_with("beta");
    // A group that joins a run later has had fewer updates than the run.
    bool isSigned = name.starts_with("prior_updates");
    if (!std::isfinite(value) || (value < 0 && !isSigned) ||
        (isFraction && value >= 1))
      throw Error("found '" + cells[i].substr(0, 80) + "' for " + name +
                  ", expected a number not below 0" +
                  (isFraction ? ", and below 1" : ""));
    changes.emplace_back(lastStep, value);
  }
}

std::map<std::string, double> ScheduleTable::rowOf(std::int64_t step) const {
  std::map<std::string, double> row;
  for (const auto &[name, changes] : columns)
    if (auto later = std::upper_bound(changes.begin(), changes.end(),
                                      std::pair(step, HUGE_VAL));
        later != changes.begin())
      row[name] = std::prev(later)->second;
  return row;
}
