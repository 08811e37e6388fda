//===- Papers.h - Published results beside simulated ones -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What `partita reproduce` prints; see docs/reference/benchmarks.md.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_PUBLISHED_PAPERS_H
#define PARTITA_TOOLS_REPORTS_PUBLISHED_PAPERS_H

#include "llvm/Support/Error.h"
#include <string>
#include <vector>

namespace partita::published {

class Experiments;

using Row = std::vector<std::string>;

struct Table {
  std::string title;
  Row head;
  std::vector<Row> rows = {};
  /// Lines below it.
  std::vector<std::string> notes = {};
};

/// A number with so many decimals.
std::string fixed(double value, int digits);

/// A table whose rows end in a simulated figure, the published one and the
/// deviation.
class Comparison : public Table {
public:
  Comparison(std::string title, Row keys, int digits);

  /// A figure that an input was fitted to shows nothing, and is not counted.
  void add(Row keys, double simulated, double published, bool isFitted = false);
  /// A system that no options of the compiler describe.
  void addInexpressible(Row keys, const std::string &published);
  /// The table with a summary of the deviations and `more` notes.
  Table finish(const std::vector<std::string> &more) const;

private:
  int digits, results = 0;
  double sum = 0, largest = 0;
};

struct Paper {
  /// What the command line calls it.
  const char *name;
  const char *reference;
  const char *summary;
  std::vector<Table> (*run)(Experiments &);
};

const std::vector<Paper> &papers();
/// Null where there is none of this name.
const Paper *findPaper(const std::string &name);
llvm::Expected<std::vector<Table>> reproduce(const Paper &paper);

std::vector<Table> poseidonTables(Experiments &experiments);
std::vector<Table> integratedTables(Experiments &experiments);
std::vector<Table> bytePSTables(Experiments &experiments);
std::vector<Table> horovodTables(Experiments &experiments);
std::vector<Table> poplarTables(Experiments &experiments);
std::vector<Table> decentralizedTables(Experiments &experiments);

} // namespace partita::published

#endif // PARTITA_TOOLS_REPORTS_PUBLISHED_PAPERS_H
