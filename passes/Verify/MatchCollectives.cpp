//===- MatchCollectives.cpp - Collectives that meet -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The nth collective of one member of a communicator meets the nth of every
// other member. Classes that share no communicator may differ in everything.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Servers.h"
#include "passes/Verify/ScheduleChecks.h"
#include "llvm/ADT/MapVector.h"
#include <map>

using namespace mlir;
using namespace partita;

namespace {

/// A collective, and the number of trips of a loop that it stands for.
struct Issued {
  spmd::CommunicateOp op;
  int64_t times = 1;
};

/// What one class issues on one of its groups.
struct Sequence {
  func::FuncOp function;
  SmallVector<Issued> collectives;
};

MemRefType typeOf(spmd::CommunicateOp op) {
  return cast<MemRefType>(op.getBuffer().getType());
}

/// Returns what all members must agree on, apart from sizes.
auto signatureOf(Issued issued) {
  spmd::CommunicateOp op = issued.op;
  return std::tuple(op.getKind(), op.getReduction(), op.getPurpose(),
                    typeOf(op).getElementType(), op.getReshardAttr(),
                    op.getAlgorithmAttr(), issued.times);
}

/// A rank and what it issues on a communicator.
struct Member {
  int64_t rank = 0;
  const Sequence *sequence = nullptr;
};

LogicalResult compare(Member own, Member first, ArrayAttr axes) {
  ArrayRef<Issued> found = own.sequence->collectives;
  ArrayRef<Issued> expected = first.sequence->collectives;
  if (!llvm::equal(llvm::map_range(found, signatureOf),
                   llvm::map_range(expected, signatureOf)))
    return emitScheduleError(own.sequence->function)
           << "communication differs from that of @"
           << func::FuncOp(first.sequence->function).getName()
           << " in the communicator over " << axes << " of ranks " << first.rank
           << " and " << own.rank;
  for (auto [a, b] : llvm::zip(found, expected)) {
    spmd::CommunicateOp mine = a.op, other = b.op;
    // In a reshard each rank sends another number of elements.
    if (mine.getReshardAttr())
      continue;
    if (mine.getPartsAttr() != other.getPartsAttr())
      return emitScheduleError(mine)
             << "rank " << own.rank << " has other parts than rank "
             << first.rank;
    if (typeOf(mine).getNumElements() == typeOf(other).getNumElements())
      continue;
    InFlightDiagnostic error =
        emitScheduleError(mine)
        << "rank " << own.rank << " combines " << typeOf(mine).getNumElements()
        << " elements with " << typeOf(other).getNumElements() << " of rank "
        << first.rank;
    error.attachNote(other.getLoc()) << "the other rank's call is here";
    return error;
  }
  return success();
}

/// The communicators over the same axes, one for each group of ranks.
class Communicators {
public:
  Sequence &sequenceOf(func::FuncOp function, int64_t place) {
    return sequences.try_emplace({function, place}, Sequence{function, {}})
        .first->second;
  }

  /// Compares each member of a group with its first one.
  LogicalResult verify(ArrayRef<func::FuncOp> functions, dist::GridAttr grid,
                       ArrayAttr axes, int64_t servers) {
    dist::ServerGroups groups(
        grid, llvm::to_vector(axes.getAsRange<StringAttr>()), servers);
    for (func::FuncOp function : functions) {
      spmd::ClassOp rankClass = spmd::classOf(function);
      for (int64_t rank : rankClass.getRanks()) {
        int64_t server = rank - grid.getNumRanks();
        int64_t places = server < 0    ? 1
                         : servers > 0 ? groups.numServed(server)
                                       : 0;
        for (int64_t place = 0; place < places; ++place)
          if (failed(join(server < 0 ? groups.groupOf(rank)
                                     : groups.servedGroup(server, place),
                          {rank, &sequenceOf(function, place)}, axes)))
            return failure();
      }
    }
    return success();
  }

private:
  LogicalResult join(int64_t group, Member member, ArrayAttr axes) {
    Member first = firstMembers.try_emplace(group, member).first->second;
    bool isNew = first.sequence != member.sequence &&
                 compared.insert({first.sequence, member.sequence}).second;
    return isNew ? compare(member, first, axes) : success();
  }

  /// By function and by the place of the group, of which servers have several.
  std::map<std::pair<Operation *, int64_t>, Sequence> sequences;
  DenseMap<int64_t, Member> firstMembers;
  DenseSet<std::pair<const Sequence *, const Sequence *>> compared;
};

} // namespace

LogicalResult
partita::verifyCollectivesMatch(ArrayRef<func::FuncOp> functions) {
  Operation *module = functions.front()->getParentOp();
  auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  if (!grid)
    return success();
  // The key holds the axes and the module's servers, if they take part.
  llvm::MapVector<std::pair<ArrayAttr, int64_t>, Communicators> all;
  for (func::FuncOp function : functions)
    for (const spmd::FragmentRun &run : spmd::unroll(function, kVerifiedTrips))
      for (Operation *action : run.actions)
        if (auto op = dyn_cast<spmd::CommunicateOp>(action))
          all[{op.getAxes(), op.getServers() ? dist::serversOf(module) : 0}]
              .sequenceOf(function, op.getGroup())
              .collectives.push_back({op, run.times});
  bool failedAny = false;
  for (auto &[key, communicators] : all)
    failedAny |=
        failed(communicators.verify(functions, grid, key.first, key.second));
  return failure(failedAny);
}
