//===- IssueList.h - What a class issues in a step --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pipeline repeats each fragment for up to thousands of micro-batches. The
// list therefore only points to actions, and within a repeated fragment it has
// one launch for all consecutive launches of the compute stream.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_ISSUELIST_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_ISSUELIST_H

#include "passes/Analysis/Simulator/Simulator.h"
#include <forward_list>

namespace partita::cost {

/// One run of an action.
struct Issue {
  static constexpr int32_t kNever = -1;

  const SimAction *action;
  /// It stands for the `count` actions of the step from `place` on.
  uint32_t place, count = 1;
  /// The entry of `SimClass::fragments` that it belongs to, or -1.
  int32_t fragment = -1;
  /// For a record or a wait, a number below `IssueList::events`. A wait for an
  /// event that is never recorded has kNever.
  int32_t event = kNever;
  bool isPrevious = false;
};

class IssueList {
public:
  IssueList() = default;
  IssueList(const IssueList &) = delete;

  /// `program` must outlive the list.
  void fill(const SimClass &program);

  std::vector<Issue> issues;
  int32_t events = 0;

private:
  void addInTurn(const SimClass &program);
  void addPieces(const SimClass &program);
  std::vector<Issue> issuesOf(const SimClass &program, const SimPiece &piece,
                              bool mergesLaunches);
  void waitForLatest();

  std::forward_list<SimAction> merged;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_ISSUELIST_H
