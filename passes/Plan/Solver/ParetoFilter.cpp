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
  // No key is beaten by a later one. The earlier ones that can beat it form a
  // staircase, on which memory falls as overlapped seconds grow.
  stairs.clear();
  kept.clear();
  for (const Key &key : keys) {
    auto step =
        std::partition_point(stairs.begin(), stairs.end(), [&](Step each) {
          return each.overlapped <= key.overlapped;
        });
    if (step != stairs.begin() && std::prev(step)->memory <= key.memory)
      continue;
    auto lower = std::find_if(step, stairs.end(), [&](Step each) {
      return each.memory < key.memory;
    });
    stairs.insert(stairs.erase(step, lower), {key.overlapped, key.memory});
    kept.push_back(key.index);
  }
  return kept;
}
