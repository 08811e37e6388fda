//===- BucketMembers.cpp - The tensors of a bucket ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Tile.h"
#include "partita/bucket_members.h"
#include "partita/program.h"
#include "step/RankParts.h"

#include <algorithm>
#include <string>

using namespace partita;

/// FNV-1a. Stochastic rounding draws by this key, so another hash would change
/// the results of stored runs.
static std::uint64_t keyOfName(const std::string &name) {
  std::uint64_t hash = 0xCBF29CE484222325u;
  for (unsigned char letter : name)
    hash = (hash ^ letter) * 0x100000001B3u;
  return hash;
}

static GlobalIndex globalIndexOf(const Tensor &tensor, const Tile &tile) {
  GlobalIndex index;
  int cuts = 0;
  std::int64_t stride = 1, run = 1;
  for (std::size_t dim = tensor.dims.size(); dim-- > 0;) {
    index.start += std::uint32_t(tile.start[dim] * stride);
    run *= tile.size[dim];
    std::int64_t gap = (tensor.dims[dim] - tile.size[dim]) * stride;
    stride *= tensor.dims[dim];
    if (dim == 0 || gap == 0 || run == 0 || run > UINT32_MAX)
      continue;
    if (cuts == GlobalIndex::kMostCuts)
      throw Error("'" + tensor.name +
                  "' is split along too many dimensions for state in fewer "
                  "bits; split at most four");
    index.cuts[cuts++] = {std::uint32_t(run), std::uint32_t(gap)};
  }
  return index;
}

BucketMembers::BucketMembers(
    const Rank &rank,
    std::initializer_list<std::pair<const char *, std::int64_t>> parameters)
    : rank(rank) {
  const Program &program = rank.parts.program;
  for (const auto &parameter : parameters) {
    std::string name = parameter.first;
    auto variable = std::find_if(
        program.variables.begin(), program.variables.end(),
        [&](const Variable &each) { return each.tensor.name == name; });
    if (variable == program.variables.end())
      throw Error("a bucket has '" + name +
                  "', which is no variable of the program");
    Tile tile = tileOf(program, variable->tensor, rank.index);
    members.push_back({parameter.second, tile.elements(), keyOfName(name),
                       globalIndexOf(variable->tensor, tile)});
  }
}

BucketPart BucketMembers::from(std::int64_t begin) const {
  return {&members, begin, rank.seed, rank.stepIndex};
}
