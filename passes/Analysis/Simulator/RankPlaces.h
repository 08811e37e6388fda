//===- RankPlaces.h - Which ranks lie where on a machine --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each rank has a device. Nodes with equally many ranks of every class are
// alike and stand for each other.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_RANKPLACES_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_RANKPLACES_H

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Analysis/Cost/CallCost.h"
#include "passes/Analysis/Simulator/Simulator.h"
#include "llvm/ADT/SmallVector.h"

namespace partita::cost {

class RankPlaces {
public:
  /// `classes` has the ranks of each class; every rank is in one of them.
  RankPlaces(const DevicesInUse &devices,
             std::vector<llvm::SmallVector<int64_t>> classes);

  /// The devices of a class, which must be equally fast.
  const DeviceGroup &hostOf(size_t inClass) const {
    return groupOf(classes[inClass].front());
  }
  /// Fills in hosts, threads, nodes, isInline and overlaps.
  void place(size_t inClass, SimClass &made) const;
  /// What its cores do while a rank of the class computes: nobody else, or all
  /// others as well.
  Load aloneOf(size_t inClass) const;
  Load crowdedOf(size_t inClass) const;

  size_t classOfRank(int64_t rank) const { return classOf[size_t(rank)]; }
  int64_t firstRankOf(size_t inClass) const { return classes[inClass].front(); }
  bool shareNode(int64_t a, int64_t b) const {
    return nodeOf[size_t(a)] == nodeOf[size_t(b)];
  }
  /// Returns the link between two ranks, or nothing if they share a node.
  std::optional<Bottleneck> networkBetween(int64_t a, int64_t b) const {
    if (shareNode(a, b))
      return std::nullopt;
    return Bottleneck::between(machine, groups[size_t(a)], groups[size_t(b)]);
  }
  /// Returns the most ranks that a class has on one node.
  int64_t mostOnNode(size_t inClass) const { return most[inClass]; }

  /// Groups of ranks that communicate with each other, and all groups that some
  /// classes connect; `groups` has the members of each group.
  struct Communicator {
    /// The classes that take part, ascending.
    std::vector<size_t> classes;
    Placement place;
  };
  std::vector<Communicator>
  connect(const std::vector<llvm::SmallVector<int64_t>> &groups) const;

private:
  const DeviceGroup &groupOf(int64_t rank) const {
    return machine.groups[groups[size_t(rank)]];
  }
  int64_t threadsOf(size_t inClass) const;

  const Machine &machine;
  std::vector<llvm::SmallVector<int64_t>> classes;
  /// Of each rank its class, group of devices and node.
  std::vector<size_t> classOf, groups, nodeOf;
  /// Ranks on each node.
  std::vector<int64_t> ranksOn;
  std::vector<int64_t> most;
  /// Of each class nodes that are not alike, and machines with the ranks it has
  /// there.
  std::vector<std::vector<int64_t>> nodes;
  std::vector<std::vector<SimHost>> hosts;
};

/// Groups of ranks that communicate, with the members of each ascending.
using RankGroups = std::vector<llvm::SmallVector<int64_t>>;

/// The groups whose ranks differ only in their coordinates on `axes`.
RankGroups groupsOver(dist::GridAttr grid, mlir::ArrayAttr axes);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_RANKPLACES_H
