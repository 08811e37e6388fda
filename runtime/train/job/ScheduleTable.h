//===- ScheduleTable.h - Rates, momenta and decays by step ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A CSV file gives any schedule. A value holds from the step of its row until
// its column has the next one.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_SCHEDULETABLE_H
#define PARTITA_RUNTIME_TRAIN_JOB_SCHEDULETABLE_H

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace partita {

/// Under this name, the settings of a checkpoint have the digest of its table.
inline constexpr char kScheduleTableFlag[] = "--schedule-table";
/// Under this one, they have the step of its last row.
inline constexpr char kScheduleEndSetting[] = "schedule-table-end";

class ScheduleTable {
public:
  ScheduleTable() = default;
  /// The program reads the `known` columns, and "lr". Throws `Error`.
  ScheduleTable(const std::string &path, std::vector<std::string> known);

  /// Returns the values of a step, which counts from 1.
  std::map<std::string, double> rowOf(std::int64_t step) const;
  /// Identifies the rows up to `step`.
  std::string digestUpTo(std::int64_t step) const;
  /// The step of the last row, which is 0 without a file.
  std::int64_t end() const { return lastStep; }

private:
  struct Column {
    std::string name;
    std::vector<std::pair<std::int64_t, double>> changes = {};
  };

  void readHeader(const std::vector<std::string> &cells,
                  const std::vector<std::string> &known);
  void readRow(const std::vector<std::string> &cells);

  std::vector<Column> columns;
  std::size_t stepColumn = 0;
  std::int64_t lastStep = 0;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_SCHEDULETABLE_H
