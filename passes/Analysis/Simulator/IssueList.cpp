//===- IssueList.cpp - What a class issues in a step ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/IssueList.h"
#include "llvm/ADT/DenseMap.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::cost {

void IssueList::fill(const SimClass &program) {
  if (program.order.empty())
    return addInTurn(program);
  addPieces(program);
  waitForLatest();
}

void IssueList::addInTurn(const SimClass &program) {
  llvm::DenseMap<int64_t, int32_t> numbers;
  for (const SimAction &action : program.step)
    if (action.kind == SimAction::Kind::record &&
        numbers.try_emplace(action.event, events).second)
      ++events;
  issues.reserve(program.step.size());
  for (auto [place, action] : llvm::enumerate(program.step)) {
    Issue &issue = issues.emplace_back(Issue{&action, uint32_t(place)});
    issue.isPrevious = action.isPrevious;
    if (auto number = numbers.find(action.event); number != numbers.end())
      issue.event = number->second;
  }
}

std::vector<Issue> IssueList::issuesOf(const SimClass &program,
                                       const SimPiece &piece,
                                       bool mergesLaunches) {
  auto computes = [](const SimAction &action) {
    return action.kind == SimAction::Kind::launch &&
           action.stream == SimStream::compute && action.hostSeconds == 0;
  };
  auto crowdedSecondsOf = [](const SimAction &action) {
    return std::max(action.seconds, action.crowdedSeconds);
  };
  std::vector<Issue> own;
  for (size_t place = piece.begin; place < piece.end; ++place) {
    const SimAction &action = program.step[place];
    if (!mergesLaunches || own.empty() || !computes(action) ||
        !computes(*own.back().action)) {
      own.push_back({&action, uint32_t(place)});
      continue;
    }
    if (own.back().count++ == 1)
      own.back().action = &merged.emplace_front(*own.back().action);
    SimAction &sum = merged.front();
    sum.crowdedSeconds = crowdedSecondsOf(sum) + crowdedSecondsOf(action);
    sum.seconds += action.seconds;
  }
  return own;
}

void IssueList::addPieces(const SimClass &program) {
  struct Known {
    int64_t times = 0;
    std::vector<Issue> issues;
  };
  llvm::DenseMap<std::pair<size_t, size_t>, Known> pieces;
  for (const SimPiece &piece : program.order)
    ++pieces[{piece.begin, piece.end}].times;
  size_t size = 0;
  for (const SimPiece &piece : program.order) {
    Known &known = pieces[{piece.begin, piece.end}];
    if (known.issues.empty())
      known.issues = issuesOf(program, piece, known.times > 1);
    size += known.issues.size();
  }
  issues.reserve(size);
  for (const SimPiece &piece : program.order)
    for (const Issue &issue : pieces[{piece.begin, piece.end}].issues)
      issues.emplace_back(issue).fragment = int32_t(piece.fragment);
}

/// Gives each run of a record an event of its own. A wait that precedes all
/// records of its event is for the last one of the previous step.
void IssueList::waitForLatest() {
  llvm::DenseMap<int64_t, int32_t> latest;
  std::vector<Issue *> early;
  for (Issue &issue : issues) {
    if (issue.action->kind == SimAction::Kind::record)
      latest[issue.action->event] = issue.event = events++;
    if (issue.action->kind != SimAction::Kind::wait)
      continue;
    if (auto record = latest.find(issue.action->event); record != latest.end())
      issue.event = record->second;
    else
      early.push_back(&issue);
  }
  for (Issue *wait : early)
    if (auto record = latest.find(wait->action->event);
        record != latest.end()) {
      wait->event = record->second;
      wait->isPrevious = true;
    }
}

} // namespace partita::cost
