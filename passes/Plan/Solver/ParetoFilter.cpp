//===- ParetoFilter.cpp - Amounts that no others beat ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A sweep over the serial seconds, with the other two amounts in a tree.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/ParetoFilter.h"
#include <algorithm>

using namespace partita::search;

bool ParetoFilter::Key::operator<(const Key &other) const {
  if (serial != other.serial)
    return serial < other.serial;
  if (overlapped != other.overlapped)
    return overlapped < other.overlapped;
  if (memory != other.memory)
    return memory < other.memory;
  return index < other.index;
}

void ParetoFilter::add(const Amounts &amounts) {
  keys.push_back({amounts.serial, amounts.overlapped, amounts.memory,
                  uint32_t(keys.size())});
}

const std::vector<uint32_t> &ParetoFilter::keep() {
  std::sort(keys.begin(), keys.end());
  // What comes first is not beaten by what follows. Whether it was beaten
  // before, the least memory says of those that have no more overlapped
  // seconds: a binary indexed tree of minima by their rank (Fenwick, "A new
  // data structure for cumulative frequency tables", Software: Practice and
  // Experience 24, 1994).
  ranks.clear();
  for (const Key &key : keys)
    ranks.push_back(key.overlapped);
  std::sort(ranks.begin(), ranks.end());
  ranks.erase(std::unique(ranks.begin(), ranks.end()), ranks.end());
  minima.assign(ranks.size() + 1, std::numeric_limits<double>::infinity());
  kept.clear();
  for (const Key &key : keys) {
    size_t rank = std::lower_bound(ranks.begin(), ranks.end(), key.overlapped) -
                  ranks.begin() + 1;
    bool beaten = false;
    for (size_t i = rank; i > 0 && !beaten; i &= i - 1)
      beaten = minima[i] <= key.memory;
    if (beaten)
      continue;
    for (size_t i = rank; i <= ranks.size(); i += i & (~i + 1))
      minima[i] = std::min(minima[i], key.memory);
    kept.push_back(key.index);
  }
  return kept;
}
