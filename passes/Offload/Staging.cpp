//===- Staging.cpp - Host operands on the device --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Offload/Staging.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Kernels/Terms.h"
#include "dialects/SPMD/IR/Offload.h"
#include "passes/Schedule/ArenaPlanner.h"
#include "llvm/ADT/MapVector.h"
#include <deque>
#include <map>

using namespace mlir;

namespace partita::offload {

bool isWritten(OpOperand &operand) {
  auto launch = dyn_cast<spmd::LaunchOp>(operand.getOwner());
  return !launch || operand.getOperandNumber() >= launch.getInputs().size();
}

namespace {

/// True unless the action replaces all elements of this operand.
bool needsOldValue(OpOperand &operand) {
  auto launch = dyn_cast<spmd::LaunchOp>(operand.getOwner());
  // The scaling of a mix is skipped in steps without peers.
  if (!launch || !isWritten(operand) || launch.getParts() ||
      launch.getKernel() == nn::AccumulateOp::getOperationName() ||
      launch.getKernel() == "scale_mixed")
    return true;
  auto output = int64_t(operand.getOperandNumber() - launch.getInputs().size());
  return llvm::any_of(
      nn::termsOf(launch.getParamsAttr()),
      [&](const nn::SumTerm &term) { return term.output == output; });
}

int64_t homeOf(Value buffer) {
  return int64_t(buffer.getDefiningOp<spmd::BufferOp>().getOffset());
}

bool needsStaging(Value buffer) {
  return spmd::isOnHost(buffer) && spmd::bufferBytes(buffer) > 0;
}

/// True if an action after `op` reads a saved value for the same micro-batch.
bool isReadAfter(Operation *op, Value saved) {
  auto reads = [&](Operation &later) {
    return llvm::any_of(later.getOpOperands(), [&](OpOperand &operand) {
      Value other = operand.get();
      return needsStaging(other) &&
             homeOf(other) < homeOf(saved) + spmd::bufferBytes(saved) &&
             homeOf(saved) < homeOf(other) + spmd::bufferBytes(other) &&
             needsOldValue(operand);
    });
  };
  if (std::any_of(std::next(op->getIterator()), op->getBlock()->end(), reads))
    return true;
  auto own = dyn_cast<spmd::FragmentOp>(op->getParentOp());
  return own && llvm::any_of(own->getBlock()->getOps<spmd::FragmentOp>(),
                             [&](spmd::FragmentOp later) {
                               return own->isBeforeInBlock(later) &&
                                      (later.getLast() == own.getLast() ||
                                       later.getKind() ==
                                           spmd::FragmentKind::update) &&
                                      llvm::any_of(*later.getBody(), reads);
                             });
}

/// One stay of a host buffer on the device. Times are indices of actions, and
/// -1 is the beginning of the scope.
struct LiveRange {
  Value buffer;
  int64_t offset = 0;
  /// After this action its bytes are free, and the host has the buffer's value.
  int64_t ready = -1;
  int64_t lastUse = -1, lastWrite = -1;
  bool isUploaded = false, isEvicted = false;
};

class StagingArea {
public:
  StagingArea(Block &body, int64_t begin, int64_t end)
      : body(body), begin(begin), end(end) {
    for (Operation &op : body)
      if (llvm::any_of(op.getOperands(), spmd::isOnHost))
        actions.push_back(&op);
    findOutermostBuffers();
  }

  void run() {
    for (auto [time, op] : llvm::enumerate(actions))
      stage(op, int64_t(time));
    insertCopies();
  }

private:
  /// Where a scope uses both a bucket and its members, the bucket is staged for
  /// all of them, so that no byte has two copies on the device.
  void findOutermostBuffers() {
    SmallVector<Value> buffers;
    for (Operation *op : actions)
      llvm::copy_if(op->getOperands(), std::back_inserter(buffers),
                    needsStaging);
    llvm::stable_sort(buffers, [](Value a, Value b) {
      return std::pair(homeOf(a), spmd::bufferBytes(b)) <
             std::pair(homeOf(b), spmd::bufferBytes(a));
    });
    Value around;
    for (Value buffer : buffers) {
      if (!around ||
          homeOf(buffer) >= homeOf(around) + spmd::bufferBytes(around))
        around = buffer;
      outermost[buffer] = around;
    }
  }

  static int64_t roomFor(Value buffer) {
    return spmd::alignUp(spmd::bufferBytes(buffer));
  }

  void stage(Operation *op, int64_t time) {
    llvm::MapVector<Value, bool> isRead;
    for (OpOperand &operand : op->getOpOperands())
      if (Value around = outermost.lookup(operand.get()))
        isRead[around] |=
            needsOldValue(operand) ||
            spmd::bufferBytes(operand.get()) < spmd::bufferBytes(around);
    for (auto [buffer, offset] :
         allocate(llvm::to_vector(llvm::make_first_range(isRead)), time))
      occupy(buffer, offset).isUploaded = isRead[buffer];

    SmallVector<int64_t> offsets;
    for (OpOperand &operand : op->getOpOperands()) {
      Value around = outermost.lookup(operand.get());
      if (!around) {
        offsets.push_back(spmd::isOnHost(operand.get()) ? begin : -1);
        continue;
      }
      LiveRange &range = *latest[around];
      range.lastUse = time;
      if (isWritten(operand))
        range.lastWrite = time;
      offsets.push_back(range.offset + homeOf(operand.get()) - homeOf(around));
    }
    op->setAttr(spmd::kStagedAttr,
                DenseI64ArrayAttr::get(op->getContext(), offsets));
  }

  using Offsets = SmallVector<std::pair<Value, int64_t>>;

  /// Finds room for those of an action's buffers that the device lacks. The
  /// bytes that have been idle longest leave the most time for the copies.
  Offsets allocate(SmallVector<Value> buffers, int64_t time) const {
    llvm::stable_sort(buffers,
                      [](Value a, Value b) { return roomFor(a) > roomFor(b); });
    std::vector<ArenaUse> idle;
    idle.reserve(occupants.size());
    for (const auto &[offset, occupant] : occupants)
      idle.push_back({offset, occupant.end, time - occupant.range->lastUse});

    std::vector<ArenaUse> uses = idle;
    auto pin = [&](Value buffer, int64_t offset) {
      uses.push_back({offset, offset + roomFor(buffer), -1});
    };
    Offsets offsets;
    for (Value buffer : buffers)
      if (const LiveRange *range = latest.lookup(buffer);
          range && !range->isEvicted)
        pin(buffer, range->offset);
      else
        offsets.emplace_back(buffer, 0);
    for (auto &[buffer, offset] : offsets) {
      std::optional<int64_t> found =
          findQuietestOffset(uses, roomFor(buffer), begin, end);
      if (!found)
        return allocateTogether(buffers, std::move(idle));
      offset = *found;
      pin(buffer, offset);
    }
    return offsets;
  }

  /// In a fragmented area all buffers of the action are staged anew, in a row.
  Offsets allocateTogether(ArrayRef<Value> buffers,
                           std::vector<ArenaUse> idle) const {
    int64_t bytes = 0;
    for (Value buffer : buffers)
      bytes += roomFor(buffer);
    int64_t next =
        findQuietestOffset(std::move(idle), bytes, begin, end).value_or(begin);
    Offsets offsets;
    for (Value buffer : buffers)
      offsets.emplace_back(buffer, std::exchange(next, next + roomFor(buffer)));
    return offsets;
  }

  /// Begins a live range, and evicts those that lie on its bytes.
  LiveRange &occupy(Value buffer, int64_t offset) {
    LiveRange &range = ranges.emplace_back(LiveRange{buffer, offset});
    if (const LiveRange *before = std::exchange(latest[buffer], &range))
      range.ready = before->lastUse;
    int64_t last = offset + roomFor(buffer);
    splitAt(offset);
    splitAt(last);
    for (auto it = occupants.lower_bound(offset);
         it != occupants.end() && it->first < last; it = occupants.erase(it)) {
      it->second.range->isEvicted = true;
      range.ready = std::max(range.ready, it->second.range->lastUse);
    }
    occupants[offset] = {last, &range};
    return range;
  }

  void splitAt(int64_t offset) {
    auto next = occupants.lower_bound(offset);
    if (next == occupants.begin())
      return;
    if (Occupant &before = std::prev(next)->second; before.end > offset)
      occupants[offset] = {std::exchange(before.end, offset), before.range};
  }

  void insertCopies() {
    // The operation before which the copies of each time go, from -1 on.
    SmallVector<Block::iterator> places = {
        llvm::find_if_not(body, llvm::IsaPred<spmd::BufferOp>)};
    for (Operation *op : actions)
      places.push_back(std::next(op->getIterator()));
    auto copy = [&](spmd::Stream stream, const LiveRange &range, int64_t time) {
      OpBuilder builder(range.buffer.getContext());
      builder.setInsertionPoint(&body, places[time + 1]);
      builder.create<spmd::CopyOp>(actions[range.lastUse]->getLoc(), stream,
                                   range.buffer, range.offset);
    };
    for (const LiveRange &range : ranges)
      if (range.lastWrite >= 0 &&
          (!range.buffer.getDefiningOp<spmd::BufferOp>().getSaved() ||
           isReadAfter(actions[range.lastUse], range.buffer)))
        copy(spmd::Stream::download, range, range.lastWrite);
    // An upload does not overtake one that is needed earlier.
    int64_t time = -1;
    for (const LiveRange &range : ranges)
      if (range.isUploaded) {
        time = std::max(time, range.ready);
        copy(spmd::Stream::upload, range, time);
      }
  }

  struct Occupant {
    int64_t end = 0;
    LiveRange *range = nullptr;
  };

  Block &body;
  int64_t begin, end;
  /// The launches and collectives that have operands on the host.
  SmallVector<Operation *> actions;
  llvm::DenseMap<Value, Value> outermost;
  /// They are in the order of their first uses.
  std::deque<LiveRange> ranges;
  llvm::DenseMap<Value, LiveRange *> latest;
  /// The last user of each byte of the area, as disjoint pieces by their begin.
  std::map<int64_t, Occupant> occupants;
};

} // namespace

void stageOperands(Block &body, int64_t begin, int64_t end) {
  StagingArea(body, begin, end).run();
}

} // namespace partita::offload
