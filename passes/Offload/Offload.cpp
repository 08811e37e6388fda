//===- Offload.cpp - Chooses what lives in host memory --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/SPMD/IR/Entries.h"
#include "passes/Offload/Passes.h"
#include "passes/Offload/Segments.h"
#include "passes/Offload/Staging.h"
#include "llvm/Support/MathExtras.h"
#include <map>
#include <ranges>

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_OFFLOADBUFFERS
#include "passes/Offload/Passes.h.inc"
} // namespace partita

namespace partita::offload {
namespace {

/// Returns the segments in the order in which they leave the device.
std::vector<Segment *> inOrderOfLeaving(MutableArrayRef<Segment> segments) {
  std::map<dist::OffloadKind, std::vector<Segment *>> byKind;
  for (Segment &segment : segments)
    byKind[segment.kind].push_back(&segment);
  std::map<std::tuple<bool, dist::OffloadKind, bool, uint32_t>, Segment *>
      ordered;
  for (const auto &[kind, members] : byKind) {
    std::vector<int64_t> sizes;
    for (const Segment *segment : members)
      sizes.push_back(segment->slotBytes);
    int64_t typical = typicalBytes(std::move(sizes));
    for (auto [i, segment] : llvm::enumerate(members)) {
      // A bias is not worth a copy, and an embedding table takes as much room
      // in the staging area as it frees.
      bool isTiny = 64 * segment->slotBytes < typical;
      bool isHuge = segment->slotBytes > 2 * typical;
      // Any prefix in bit-reversed order is spread evenly over the model, so
      // copies also hide behind the layers that need none.
      ordered[{isTiny, kind, isHuge, llvm::reverseBits(uint32_t(i))}] = segment;
    }
  }
  return std::ranges::to<std::vector>(std::views::values(ordered));
}

/// Moves segments to the host until the arena fits, or none is left. The
/// staging area grows with them, which may take further rounds. Those before
/// the offset `first` stay as they are.
void offloadToFit(Segments &segments, int64_t capacity, int64_t first) {
  int64_t excess = 0;
  for (Segment *segment : inOrderOfLeaving(segments.get())) {
    if (segment->begin < first)
      continue;
    if (excess <= 0)
      excess = segments.getArenaSizes().overlapping - capacity;
    if (excess <= 0)
      return;
    segment->isOnHost = true;
    excess -= segment->bytes();
  }
}

void offloadClass(spmd::ClassOp rankClass, const SymbolTable &symbols,
                  dist::Offload request) {
  auto capacity = int64_t(*rankClass.getArenaBytes());
  if (int64_t excess = capacity - request.budgetOf(rankClass.getRanks());
      excess > 0)
    capacity -= spmd::alignUp(excess);
  Segments segments(rankClass, symbols);
  std::optional<spmd::StateLayout> leader =
      spmd::StateLayout::ofLeader(rankClass);
  const int64_t decided = leader ? leader->bytes : 0;
  for (Segment &segment : segments.get())
    segment.isOnHost = leader && segment.begin < decided
                           ? llvm::binary_search(leader->onHost, segment.begin)
                           : request.moves(segment.kind);
  if (request.isAuto())
    offloadToFit(segments, capacity, decided);
  if (std::optional<spmd::StateLayout> own = spmd::StateLayout::of(rankClass)) {
    for (const Segment &segment : segments.get())
      if (segment.isOnHost && segment.begin < own->bytes)
        own->onHost.push_back(segment.begin);
    own->recordOn(rankClass);
  }
  if (llvm::none_of(segments.get(), std::mem_fn(&Segment::isOnHost)))
    return;

  ArenaSizes sizes = segments.getArenaSizes();
  int64_t arena = std::clamp(capacity, sizes.least, sizes.overlapping);
  rankClass.setArenaBytes(arena);
  segments.relocate();
  for (const Scope &scope : segments.getScopes())
    stageOperands(*scope.body, segments.stagingBegin(scope), arena);
  llvm::for_each(rankClass.getFunctions(), orderCopies);
}

struct OffloadBuffersPass
    : partita::impl::OffloadBuffersBase<OffloadBuffersPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    cost::updateDeviceBudgets(module);
    dist::Offload request(module);
    if (!request)
      return markAllAnalysesPreserved();
    if (dist::serversOf(module) > 0) {
      module.emitError("has dist.offload and servers, expected one of them");
      return signalPassFailure();
    }
    SymbolTable symbols(module);
    for (auto rankClass : module.getOps<spmd::ClassOp>())
      if (rankClass.getArenaBytes() && rankClass.getHostBytes() == 0)
        offloadClass(rankClass, symbols, request);
  }
};

} // namespace
} // namespace partita::offload
