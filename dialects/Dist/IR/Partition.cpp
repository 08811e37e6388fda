//===- Partition.cpp - How a dimension is cut into parts ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The balanced cut of a dimension.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Partition.h"
#include <algorithm>

std::pair<int64_t, int64_t> partita::dist::partBounds(int64_t size,
                                                      int64_t parts,
                                                      int64_t part,
                                                      int64_t block) {
  int64_t blocks = size / block;
  int64_t least = blocks / parts, larger = blocks % parts;
  int64_t begin = part * least + std::min(part, larger);
  return {block * begin, block * (begin + least + (part < larger))};
}

std::vector<int64_t> partita::dist::partTable(int64_t size, int64_t parts,
                                              int64_t block) {
  int64_t blocks = size / block;
  int64_t least = blocks / parts, larger = blocks % parts;
  std::vector<int64_t> table(parts + 1);
  for (int64_t part = 0; part < parts; ++part)
    table[part + 1] = table[part] + block * (least + (part < larger));
  return table;
}
