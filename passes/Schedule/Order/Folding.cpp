//===- Folding.cpp - Loops in the actions of a rank -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/Folding.h"
#include "llvm/ADT/STLExtras.h"
#include <map>

namespace partita::pipeline {
namespace {

/// The most actions in the body of a loop.
constexpr size_t kLongestPeriod = 512;

/// Names the fragment of a call, or the channels of a transfer. Each of these
/// takes the micro-batches in order.
llvm::SmallVector<int64_t, 2> seriesOf(const Action &action) {
  if (!action.isTransfer())
    return {-1 - 3 * action.call.stage - int64_t(action.call.kind)};
  llvm::SmallVector<int64_t, 2> channels;
  for (const Message &message : action.messages)
    channels.push_back(message.channel);
  return channels;
}

/// A loop adds one stride to all micro-batches, so each series must occur
/// equally often in its body.
bool hasOneStride(llvm::ArrayRef<Action> body) {
  std::map<int64_t, int64_t> counts;
  for (const Action &action : body)
    for (int64_t series : seriesOf(action))
      ++counts[series];
  return llvm::all_of(counts, [&](const auto &count) {
    return count.second == counts.begin()->second;
  });
}

} // namespace

std::vector<Stretch> fold(llvm::ArrayRef<Action> actions,
                          int64_t microBatches) {
  // Actions that differ only in their micro-batches get the same number.
  std::map<std::pair<llvm::SmallVector<int64_t, 2>, bool>, size_t> numbers;
  std::vector<size_t> shapes;
  shapes.reserve(actions.size());
  for (const Action &action : actions) {
    bool isLast =
        !action.isTransfer() && action.call.microBatch == microBatches - 1;
    shapes.push_back(
        numbers.try_emplace({seriesOf(action), isLast}, numbers.size())
            .first->second);
  }
  std::vector<Stretch> stretches;
  for (size_t begin = 0; begin < shapes.size();) {
    Stretch best{begin, 1, 1};
    // The loop itself takes two lines.
    size_t mostSaved = 2, left = shapes.size() - begin;
    for (size_t size = 1; size <= std::min(kLongestPeriod, left / 2); ++size) {
      size_t same = 0;
      while (size + same < left &&
             shapes[begin + same] == shapes[begin + size + same])
        ++same;
      size_t further = same / size;
      if (further * size > mostSaved &&
          hasOneStride(actions.slice(begin, size))) {
        mostSaved = further * size;
        best = {begin, size, int64_t(further) + 1};
      }
    }
    if (best.trips == 1 && !stretches.empty() && stretches.back().trips == 1)
      ++stretches.back().size;
    else
      stretches.push_back(best);
    begin += best.size * size_t(best.trips);
  }
  return stretches;
}

} // namespace partita::pipeline
