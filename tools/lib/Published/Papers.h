//===- Papers.h - Published tables beside simulated ones --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What `partita reproduce` prints: tables of papers from their own formulas,
// and published measurements beside what the simulator says. Published
// throughput of one device is an input of the latter and marked so, as is every
// parameter that was fitted.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_PAPERS_H
#define PARTITA_TOOLS_LIB_PUBLISHED_PAPERS_H

#include <string>
#include <vector>

namespace partita::published {

/// A deviation beyond this needs an explanation.
constexpr double kLargestDeviation = 0.15;

/// What a published figure is to the model.
enum class Role {
  /// Something to be reproduced.
  result,
  /// The model takes it, so that nothing is shown by meeting it.
  input,
  /// Published is only that the value is smaller than this one.
  upperBound
};

struct Cell {
  /// What identifies it: as many as the comparison has columns of them.
  std::vector<std::string> keys;
  double simulated = 0, published = 0;
  Role role = Role::result;
  /// Where the published figure is not in the paper's own words: how it was
  /// come by.
  std::string provenance;
  /// Why it deviates: a limit of the model.
  std::string limit;

  /// Of the published figure.
  double deviation() const { return simulated / published - 1; }
  /// Whether it is near enough, or below its bound. An input always is.
  bool isMet() const;
};

/// Published figures of one unit beside simulated ones.
struct Comparison {
  std::string title;
  std::vector<std::string> columns;
  int digits = 3;
  std::vector<Cell> cells;
  /// What the model takes from elsewhere, and from where.
  std::vector<std::string> inputs;
};

struct Table {
  std::string title;
  std::vector<std::string> head;
  std::vector<std::vector<std::string>> rows;
  /// Lines beneath it.
  std::vector<std::string> notes;
};

/// The comparison as text: deviations in per cent, inputs and limits as notes.
Table tableOf(const Comparison &comparison);

struct Paper {
  /// What the command line calls it.
  const char *name;
  const char *reference;
  const char *summary;
  /// Tables from formulas or from the simulator alone; their titles say which.
  std::vector<Table> (*tables)();
  /// Simulated beside published.
  std::vector<Comparison> (*comparisons)();
};

const std::vector<Paper> &papers();
/// Null where there is none of this name.
const Paper *findPaper(const std::string &name);

/// Zhang et al., "Poseidon: An Efficient Communication Architecture for
/// Distributed Deep Learning on GPU Clusters", USENIX ATC 2017.
std::vector<Table> poseidonTables();
std::vector<Comparison> poseidonComparisons();

/// Gholami et al., "Integrated Model, Batch, and Domain Parallelism in Training
/// Neural Networks", SPAA 2018.
std::vector<Table> integratedTables();
std::vector<Comparison> integratedComparisons();

/// Jiang et al., "A Unified Architecture for Accelerating Distributed DNN
/// Training in Heterogeneous GPU/CPU Clusters", OSDI 2020.
std::vector<Table> bytePSTables();
std::vector<Comparison> bytePSComparisons();

/// Sergeev and Del Balso, "Horovod: fast and easy distributed deep learning in
/// TensorFlow", 2018, and the benchmarks of its documentation.
std::vector<Table> horovodTables();
std::vector<Comparison> horovodComparisons();

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_PAPERS_H
