//===- Segments.cpp - What can leave the device ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Offload/Segments.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/Offload.h"
#include <numeric>

using namespace mlir;

namespace partita::offload {

using dist::OffloadKind;

int64_t typicalBytes(std::vector<int64_t> sizes) {
  llvm::sort(sizes);
  int64_t rest = std::accumulate(sizes.begin(), sizes.end(), int64_t(0)) / 2;
  for (int64_t bytes : sizes) {
    rest -= bytes;
    if (rest <= 0)
      return bytes;
  }
  return 0;
}

/// Returns the kind of a tensor, or nothing if it stays on the device.
static std::optional<OffloadKind> kindOf(spmd::BufferOp buffer,
                                         const SymbolTable &symbols) {
  using spmd::Purpose;
  if (buffer.getSaved())
    return OffloadKind::activations;
  if (buffer.getPurpose() == Purpose::downcast)
    return OffloadKind::weights;
  if (llvm::is_contained(
          {Purpose::gradient, Purpose::unreduced, Purpose::accumulator},
          buffer.getPurpose()))
    return OffloadKind::gradients;
  auto variable = symbols.lookup<nn::VariableOp>(buffer.getName());
  if (buffer.getPurpose() != Purpose::variable || !variable)
    return std::nullopt;
  switch (variable.getRole()) {
  case nn::Role::parameter:
    return spmd::copyNameOf(variable).empty() ? OffloadKind::weights
                                              : OffloadKind::master;
  case nn::Role::optimizer:
    return OffloadKind::optimizer;
  case nn::Role::frozen:
    return OffloadKind::frozen;
  default:
    return std::nullopt;
  }
}

Segments::Segments(spmd::ClassOp rankClass, const SymbolTable &symbols)
    : rankClass(rankClass),
      persistentBytes(int64_t(rankClass.getPersistentBytes().value_or(0))) {
  if (spmd::ScheduleOp schedule = rankClass.getSchedule())
    slots = schedule.getNumSlots();
  findSegments(symbols);
  for (func::FuncOp function : rankClass.getFunctions())
    if (!function.isExternal())
      addScopes(function);
}

int64_t Segments::endOf(spmd::BufferOp buffer) const {
  int64_t copies = buffer.getDepth() > 0 ? buffer.getDepth() : slots;
  return int64_t(buffer.getOffset()) + (copies - 1) * buffer.getStride() +
         spmd::alignUp(spmd::bufferBytes(buffer));
}

void Segments::findSegments(const SymbolTable &symbols) {
  std::vector<spmd::BufferOp> buffers;
  for (func::FuncOp function : rankClass.getFunctions())
    for (auto buffer : function.getOps<spmd::BufferOp>())
      // The members of a sharded bucket have no bytes, but tell its kind.
      if ((int64_t(buffer.getOffset()) < persistentBytes ||
           buffer.getSaved()) &&
          (spmd::bufferBytes(buffer) > 0 || buffer.getShard()))
        buffers.push_back(buffer);
  llvm::stable_sort(buffers, [&](spmd::BufferOp a, spmd::BufferOp b) {
    return std::pair(a.getOffset(), endOf(b)) <
           std::pair(b.getOffset(), endOf(a));
  });

  for (auto next = buffers.begin(); next != buffers.end();) {
    Segment segment{int64_t(next->getOffset())};
    bool isSharded = next->getShard().has_value();
    std::optional<OffloadKind> kind;
    do {
      spmd::BufferOp buffer = *next++;
      int64_t bytes = spmd::alignUp(spmd::bufferBytes(buffer));
      segment.end = std::max(segment.end, endOf(buffer));
      segment.slotBytes =
          std::max(segment.slotBytes,
                   int64_t(buffer.getOffset()) + bytes - segment.begin);
      if (!kind && (bytes > 0 || isSharded))
        kind = kindOf(buffer, symbols);
    } while (next != buffers.end() && int64_t(next->getOffset()) < segment.end);
    // Scalars stay, since the runtime reads some of them on the device.
    if (!kind || segment.slotBytes <= spmd::kAlignment)
      continue;
    segment.kind = *kind;
    segments.push_back(segment);
  }
}

ArrayRef<Segment> Segments::visibleTo(bool isStep) const {
  ArrayRef<Segment> all = segments;
  return {all.begin(), llvm::partition_point(all, [&](const Segment &each) {
            return isStep || each.begin < persistentBytes;
          })};
}

size_t Segments::countBelow(int64_t offset, bool isStep) const {
  return llvm::partition_point(
             visibleTo(isStep),
             [&](const Segment &each) { return each.end <= offset; }) -
         segments.data();
}

const Segment *Segments::find(int64_t offset, bool isStep) const {
  ArrayRef<Segment> rest =
      visibleTo(isStep).drop_front(countBelow(offset, isStep));
  return !rest.empty() && rest.front().begin <= offset ? &rest.front()
                                                       : nullptr;
}

void Segments::addScopes(func::FuncOp function) {
  bool isStep = spmd::phaseOf(function) == spmd::Phase::step;
  int64_t top = persistentBytes, mailboxesEnd = top;
  for (auto buffer : function.getOps<spmd::BufferOp>()) {
    top = std::max(top, endOf(buffer));
    if (buffer.getChannel())
      mailboxesEnd = std::max(mailboxesEnd, endOf(buffer));
  }
  auto add = [&](Block *body, int64_t kept) {
    Scope scope{body, isStep, kept, {}};
    for (Operation &op : *body) {
      SmallVector<const Segment *, 2> used;
      for (Value operand : op.getOperands()) {
        auto buffer = operand.getDefiningOp<spmd::BufferOp>();
        if (!buffer || spmd::bufferBytes(buffer) == 0)
          continue;
        const Segment *segment = find(int64_t(buffer.getOffset()), isStep);
        scope.top = std::max(scope.top, segment ? segment->end : endOf(buffer));
        if (segment && !llvm::is_contained(used, segment))
          used.push_back(segment);
      }
      if (!used.empty())
        scope.uses.push_back(std::move(used));
    }
    scopes.push_back(std::move(scope));
  };
  add(&function.front(), top);
  // The update comes last, so the temporaries that it does not use are dead.
  for (auto fragment : function.getOps<spmd::FragmentOp>())
    add(fragment.getBody(),
        fragment.getKind() == spmd::FragmentKind::update ? mailboxesEnd : top);
}

int64_t Segments::stagingBegin(const Scope &scope) const {
  int64_t begin = scope.top;
  for (const Segment &segment : visibleTo(scope.isOfStep))
    if (segment.isOnHost && segment.end <= scope.top)
      begin -= segment.bytes();
  return begin;
}

ArenaSizes Segments::getArenaSizes() const {
  ArenaSizes sizes;
  for (const Scope &scope : scopes) {
    std::vector<int64_t> needs = {0};
    llvm::DenseSet<const Segment *> staged;
    int64_t all = 0;
    for (ArrayRef<const Segment *> used : scope.uses) {
      int64_t &need = needs.emplace_back();
      for (const Segment *segment : used)
        if (segment->isOnHost) {
          need += segment->slotBytes;
          all += staged.insert(segment).second ? segment->slotBytes : 0;
        }
    }
    int64_t begin = stagingBegin(scope), most = *llvm::max_element(needs);
    int64_t inFlight = scope.isOfStep ? 2 * typicalBytes(std::move(needs)) : 0;
    sizes.least = std::max(sizes.least, begin + most);
    sizes.overlapping =
        std::max(sizes.overlapping, begin + std::min(all, most + inFlight));
  }
  return sizes;
}

void Segments::relocate() {
  // The host has the segments in their order, so this is both the host offset
  // of a segment and the distance by which device buffers before it move down.
  std::vector<int64_t> left = {0};
  for (const Segment &segment : segments)
    left.push_back(left.back() + (segment.isOnHost ? segment.bytes() : 0));
  for (func::FuncOp function : rankClass.getFunctions()) {
    bool isStep = spmd::phaseOf(function) == spmd::Phase::step;
    for (auto buffer : function.getOps<spmd::BufferOp>()) {
      auto offset = int64_t(buffer.getOffset());
      int64_t below = left[countBelow(offset, isStep)];
      // An empty tensor at the end of the persistent part must have one offset
      // in all functions.
      const Segment *segment =
          find(offset,
               isStep && offset + spmd::bufferBytes(buffer) > persistentBytes);
      if (segment && segment->isOnHost) {
        buffer.setOffset(spmd::kHostArena + below + offset - segment->begin);
        buffer.setOffloaded(dist::stringifyOffloadKind(segment->kind));
      } else {
        buffer.setOffset(offset - below);
      }
    }
  }
  int64_t state = left[visibleTo(/*isStep=*/false).size()];
  rankClass.setPersistentBytes(persistentBytes - state);
  rankClass.setHostPersistentBytes(state);
  rankClass.setHostBytes(left.back());
}

} // namespace partita::offload
