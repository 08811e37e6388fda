//===- PackedWeights.cpp - Weights in the layouts of kernels --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/PackedWeights.h"

#include "base/Tile.h"

using namespace partita;

namespace {

constexpr std::int64_t kMostBytes = std::int64_t(512) << 20;

thread_local PackedWeights *inUse = nullptr;

/// ZeRO 3 and offloading bring a weight into a temporary, which is none of
/// these.
std::vector<PackedWeights::Bytes> variablesOf(const Program &program,
                                              const Rank &rank) {
  std::vector<PackedWeights::Bytes> variables;
  for (const Variable &variable : program.variables) {
    const Tensor &tensor = variable.tensor;
    if (tensor.bucket >= 0 || !hasTile(program, tensor, rank.index))
      continue;
    variables.emplace_back(rank.addressOf(tensor.offsets[rank.rankClass]),
                           tileOf(program, tensor, rank.index).elements() *
                               sizeOf(tensor.type));
  }
  return variables;
}

} // namespace

PackedWeights::PackedWeights(const std::vector<Bytes> &weights,
                             std::size_t budget)
    : budget(budget) {
  for (const Bytes weight : weights)
    if (!weight.empty())
      ends[weight.data()] = weight.data() + weight.size();
}

PackedWeights::PackedWeights(const Program &program, const Rank &rank)
    : PackedWeights(
          variablesOf(program, rank),
          std::min(program.arenaBytes[rank.rankClass] / 4, kMostBytes)) {}

PackedWeights::Use::Use(PackedWeights &weights) { inUse = &weights; }

PackedWeights::Use::~Use() { inUse = nullptr; }

bool PackedWeights::isWeight(const std::byte *address) const {
  const auto next = ends.upper_bound(address);
  return next != ends.begin() && address < std::prev(next)->second;
}

PackedWeights::Copy *PackedWeights::find(const void *kernel, const void *weight,
                                         std::size_t size) {
  if (!inUse)
    return nullptr;
  const std::pair key(kernel, weight);
  if (auto found = inUse->copies.find(key); found != inUse->copies.end())
    return &found->second;
  if (size > inUse->budget ||
      !inUse->isWeight(static_cast<const std::byte *>(weight)))
    return nullptr;
  inUse->budget -= size;
  Copy &copy = inUse->copies[key];
  copy.data = allocateAligned(size);
  return &copy;
}
