//===- Cohorts.cpp - Ranks that do not keep in step -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/Cohorts.h"
#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include <cmath>
#include <map>
#include <numeric>
#include <random>

using namespace mlir;

namespace partita::cost {

std::vector<RankGroups> mixingGroupsOf(ModuleOp module) {
  auto gossip = dist::GossipAttr::of(module);
  if (!gossip)
    return {};
  auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  // Each has the same rank of every replica.
  RankGroups counterparts = groupsOver(grid, gossip.getAxes());
  std::vector<RankGroups> rounds;
  for (const dist::MixingRound &round : dist::mixingRounds(gossip)) {
    RankGroups &groups = rounds.emplace_back();
    for (ArrayRef<int64_t> ranks : counterparts) {
      std::map<int64_t, SmallVector<int64_t>> byFirst;
      for (auto [first, rank] : llvm::zip(round, ranks))
        byFirst[first].push_back(rank);
      llvm::append_range(groups, llvm::make_second_range(byFirst));
    }
  }
  return rounds;
}

std::vector<size_t> cohortsOf(ModuleOp module, const DevicesInUse &devices,
                              bool hasJitter) {
  // Every cohort is played, so this bounds time and memory.
  constexpr int64_t kMostReplicas = 64;
  auto ranks = size_t(ranksOf(module));
  std::vector<size_t> cohorts(ranks, 0);
  auto gossip = dist::GossipAttr::of(module);
  if (!gossip)
    return cohorts;
  auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  SmallVector<int64_t> all = llvm::to_vector(llvm::seq(int64_t(ranks)));
  RankPlaces places(devices, {all});
  std::vector<std::vector<int64_t>> traits(ranks);
  if (hasJitter)
    for (int64_t rank : all)
      traits[size_t(rank)] = {dist::replicaOf(gossip, grid, rank) %
                              kMostReplicas};
  for (const RankGroups &groups : mixingGroupsOf(module))
    for (const SmallVector<int64_t> &members : groups) {
      Placement place = places.connect({members}).front().place;
      for (int64_t rank : members)
        llvm::append_values(traits[size_t(rank)], place.ranks, place.perNode);
    }
  std::map<std::vector<int64_t>, size_t> known;
  for (auto [cohort, own] : llvm::zip(cohorts, traits))
    cohort = known.try_emplace(own, known.size()).first->second;
  return cohorts;
}

void separateByPeers(ModuleOp module, const DevicesInUse &devices,
                     std::vector<size_t> &numbers) {
  if (!dist::PipelineAttr::of(module))
    return;
  std::vector<SmallVector<size_t>> peers(numbers.size());
  for (auto classOp : module.getOps<spmd::ClassOp>())
    if (func::FuncOp step = classOp.getFunction(spmd::Phase::step))
      for (auto buffer : step.getOps<spmd::BufferOp>())
        for (auto [rank, peer] :
             llvm::zip(classOp.getRanks(),
                       buffer.getPeers().value_or(ArrayRef<int64_t>())))
          if (size_t(peer) < numbers.size())
            peers[size_t(rank)].push_back(size_t(peer));
  auto nodeOf = [&](size_t rank) {
    return placeOf(devices.machine, devices.ofRanks[rank]).node;
  };
  // Each round carries a difference one stage further.
  for (size_t count = 0;;) {
    std::map<std::vector<size_t>, size_t> known;
    std::vector<size_t> refined;
    refined.reserve(numbers.size());
    for (auto [rank, own] : llvm::enumerate(peers)) {
      std::vector<size_t> traits = {numbers[rank]};
      for (size_t peer : own)
        llvm::append_values(traits, numbers[peer],
                            size_t(nodeOf(peer) == nodeOf(rank)));
      refined.push_back(known.try_emplace(traits, known.size()).first->second);
    }
    numbers = std::move(refined);
    if (std::exchange(count, known.size()) == known.size())
      return;
  }
}

/// Normal numbers by Box and Muller, as the library's differ between systems.
/// They are standardized, so that no rank is slower than another in the long
/// run.
static std::vector<double> drawsOf(int64_t rank, size_t count) {
  std::mt19937_64 bits{uint64_t(rank)};
  auto uniform = [&] { return std::ldexp(double(bits() >> 11) + 0.5, -53); };
  std::vector<double> draws(count);
  for (double &draw : draws) {
    double radius = std::sqrt(-2 * std::log(uniform()));
    draw = radius * std::cos(2 * llvm::numbers::pi * uniform());
  }
  double mean =
      std::accumulate(draws.begin(), draws.end(), 0.0) / double(count);
  double variance = 0;
  for (double draw : draws)
    variance += (draw - mean) * (draw - mean) / double(count);
  for (double &draw : draws)
    draw = (draw - mean) / std::sqrt(variance);
  return draws;
}

std::vector<double> paceOf(ArrayRef<int64_t> ranks, double jitter,
                           size_t period) {
  constexpr size_t kLeastSteps = 32;
  constexpr double kFastest = 0.1;
  if (jitter <= 0)
    return {};
  std::vector<double> pace(llvm::alignTo(kLeastSteps, period), kFastest);
  for (int64_t rank : ranks)
    for (auto [factor, draw] : llvm::zip(pace, drawsOf(rank, pace.size())))
      factor = std::max(factor, 1 + jitter * draw);
  return pace;
}

} // namespace partita::cost
