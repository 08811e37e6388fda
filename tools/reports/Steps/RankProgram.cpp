//===- RankProgram.cpp - the operations of a simulated rank ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/RankProgram.h"
#include "dialects/SPMD/IR/Offload.h"
#include "passes/Analysis/Simulator/ProgramCost.h"

using namespace mlir;

namespace partita::sweep {

RankProgram::RankProgram(ModuleOp scheduled, const cost::SimClass &simulated)
    : simulated(simulated) {
  for (auto classOp : scheduled.getOps<spmd::ClassOp>()) {
    if (llvm::is_contained(classOp.getRanks(), simulated.members.front())) {
      step = classOp.getFunction(spmd::Phase::step);
      break;
    }
    ++inModule;
  }
  if (!step)
    return;
  if (!simulated.order.empty())
    actions = spmd::actionsOf(step);
  else
    for (const spmd::FragmentRun &run : cost::simulatedRunsOf(step))
      llvm::append_range(actions, run.actions);
}

static bool liesInBucket(spmd::BufferOp tensor, spmd::BufferOp bucket) {
  if (spmd::isOnHost(tensor) != spmd::isOnHost(bucket))
    return false;
  auto offset = int64_t(tensor.getOffset() - bucket.getOffset());
  // A sharded tensor has the address of the rank's shard, which may be empty.
  if (spmd::ShardAttr shard = tensor.getShardAttr())
    return offset == 0 && bucket.getShardAttr() &&
           bucket.getShardAttr().getElements() == shard.getElements();
  return offset >= 0 && offset < spmd::bufferBytes(bucket);
}

/// Addresses decide, since the label of a bucket lists its first parameters
/// only.
std::map<int64_t, std::vector<BucketMember>>
RankProgram::membersOfBuckets() const {
  SmallVector<spmd::BufferOp> buckets;
  std::multimap<uint64_t, spmd::BufferOp> tensors;
  for (auto buffer : func::FuncOp(step).getOps<spmd::BufferOp>())
    if (llvm::is_contained({spmd::Purpose::downcast, spmd::Purpose::variable},
                           buffer.getPurpose()))
      tensors.emplace(buffer.getOffset(), buffer);
    else if (spmd::BucketAttr bucket = buffer.getBucketAttr();
             bucket && bucket.getHolds() == spmd::BucketContent::parameters)
      buckets.push_back(buffer);
  std::map<int64_t, std::vector<BucketMember>> members;
  for (spmd::BufferOp bucket : buckets) {
    uint64_t begin = bucket.getOffset(),
             end = begin + uint64_t(spmd::bufferBytes(bucket));
    for (spmd::BufferOp tensor : llvm::make_second_range(llvm::make_range(
             tensors.lower_bound(begin), tensors.upper_bound(end))))
      if (StringRef name = tensor.getName(); liesInBucket(tensor, bucket))
        members[bucket.getBucketAttr().getNumber()].push_back(
            {tensor.getPurpose() == spmd::Purpose::downcast
                 ? name.rsplit('.').first
                 : name,
             double(spmd::bufferBytes(tensor))});
  }
  return members;
}

} // namespace partita::sweep
