//===- Sweep.h - Values that a simulation goes through ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// --sweep KEY=VALUE,VALUE,... names a dimension, and the dimensions together
// make points: all combinations, or one dimension at a time while the others
// keep what the machine file and the options say.
//
//   nodes        nodes of a machine of one group
//   devices      devices on each node
//   mix          the groups: 2xa100-80+4xv100, with @PRICE behind a kind
//   bandwidth    of the link between nodes: 1,10,40Gbit/s
//   latency      of that link: 5,50us
//   inside       bandwidth of the link inside nodes
//   batch        samples per step over all ranks
//   grid         grids as --grid takes them; * is as many as there is place for
//
// Values are joined by ',' or by ';', which grids with named axes need.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_SWEEP_H
#define PARTITA_TOOLS_PARTITA_SWEEP_H

#include "Frontend.h"
#include "tools/lib/Report/Report.h"

namespace partita::driver {

enum class SweepKey {
  nodes,
  devices,
  mix,
  bandwidth,
  latency,
  inside,
  batch,
  grid
};

/// "nodes", ...
llvm::StringRef nameOf(SweepKey key);
/// "a count of nodes", ... for the help.
llvm::StringRef helpOf(SweepKey key);
llvm::ArrayRef<SweepKey> sweepKeys();

struct SweepValue {
  /// As people read it: "40 Gbit/s".
  std::string text;
  /// In bits per second, seconds, or a count; 0 for mixes and grids.
  double number = 0;
};

struct SweepDimension {
  SweepKey key = SweepKey::nodes;
  std::vector<SweepValue> values;

  bool isNumber() const {
    return key != SweepKey::mix && key != SweepKey::grid;
  }
  report::Unit unit() const;
};

/// Parses KEY=VALUES; nothing after `error` says what was expected.
std::optional<SweepDimension> parseSweep(llvm::StringRef text,
                                         std::string &error);

/// One question of a sweep.
struct SweepPoint {
  /// What was asked, with the values of the point; and the same ready to be
  /// answered, with the grid filled and the number of ranks.
  ModelOptions asked, options;
  /// Its place among the machines, and the values by dimension.
  size_t machine = 0;
  std::vector<SweepValue> values;
  /// Not empty where the question cannot be put: why.
  std::string reason;
};

/// Makes the options of a point from what is asked, or says in `reason` why
/// nothing can be.
void finishPoint(SweepPoint &point);

constexpr size_t kMostSweepPoints = 10000;

/// The points in the order of machines and of values, the last dimension
/// fastest. With `eachAlone` dimensions are varied one at a time; points that
/// come up twice are there once. Nothing after `error` says what is wrong.
std::optional<std::vector<SweepPoint>>
pointsOf(const ModelOptions &options, llvm::ArrayRef<SweepDimension> dimensions,
         bool eachAlone, std::string &error);

/// The grid with its '*' replaced so that it fills `ranks`; the same grid where
/// it has none. Nothing after `error` says why that cannot be.
std::optional<std::string> filledGrid(llvm::StringRef grid, int64_t ranks,
                                      std::string &error);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_SWEEP_H
