//===- TableCheck.cpp - Whether a program's tables agree ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/TableCheck.h"

#include "base/ServerGroups.h"
#include "base/StepBatches.h"

#include <set>

using namespace partita;

namespace {

/// The tables come with the program; a fault here is a fault of whoever wrote
/// them, and is worth a sentence in place of a crash.
class TableCheck {
public:
  explicit TableCheck(const Program &program) : program(program) {}

  void run(bool hasStep) {
    classes = program.arenaBytes.size();
    if (!program.hostArenaBytes.empty() &&
        program.hostArenaBytes.size() != classes)
      fail("hostArenaBytes needs a number for each rank class");
    checkStages();
    if (static_cast<int>(program.classOfRank.size()) != program.ranks())
      fail("classOfRank has " + std::to_string(program.classOfRank.size()) +
           " entries, expected one for each of " +
           std::to_string(program.ranks()) + " ranks");
    for (int rankClass : program.classOfRank)
      if (rankClass < 0 || rankClass >= static_cast<int>(classes))
        fail("a rank has class " + std::to_string(rankClass) +
             ", expected less than " + std::to_string(classes));
    if (program.globalBatch <= 0)
      fail("the batch has " + std::to_string(program.globalBatch) + " samples");
    if (std::string fault = findFaultOfBatches(program); !fault.empty())
      fail(fault);
    for (const Input &input : program.inputs) {
      checkSamples(input.tensor);
      checkOnDevice(input.tensor);
    }
    for (const Variable &variable : program.variables)
      check(variable.tensor,
            isServed(variable) || !hasStep ? On::anyRanks : On::stages);
    for (const ServedVariable &served : program.served)
      check(served);
    for (const Tensor &gradient : program.gradients)
      check(gradient);
    if (hasStep)
      check(program.loss, On::allWorkers);
    for (const auto &figure :
         {program.gradientNorm, program.lossScale, program.unscale})
      if (figure)
        check(*figure, On::allWorkers);
    for (const auto &result :
         {program.evalLoss, program.evalCorrect, program.evalWeights})
      if (result)
        checkSamples(*result);
    for (const auto *results : {&program.predictions, &program.evalSums})
      for (const Tensor &result : *results)
        checkSamples(result);
  }

private:
  /// Who has a tile of a tensor. A stage's tensor is on all ranks of some
  /// pipeline ranks.
  enum class On { allWorkers, stages, anyRanks };

  [[noreturn]] void fail(const std::string &what) const {
    throw Error("the tables of program '" + program.name +
                "' contradict each other: " + what);
  }

  void checkStages() const {
    int pipeRanks = program.grid.empty() ? 0 : program.grid.front().size;
    auto areInPipeline = [&](const std::vector<int> &places) {
      return std::all_of(places.begin(), places.end(), [&](int place) {
        return place >= 0 && place < pipeRanks;
      });
    };
    if (!areInPipeline(program.placement))
      fail("a stage lies outside the first axis of the grid");
    for (const GridAxis &axis : program.grid)
      if (!axis.on.empty() &&
          (program.placement.empty() || &axis == &program.grid.front() ||
           !areInPipeline(axis.on)))
        fail("the axis '" + axis.name + "' is on unknown pipeline ranks");
    if (!program.work.empty() && program.work.size() != classes)
      fail("work needs a number for each rank class");
  }

  void checkSamples(const Tensor &tensor) const {
    check(tensor);
    if (tensor.dims.empty() || tensor.dims[0] != program.inputBatch())
      fail("'" + tensor.name + "' has shape " + toString(tensor.dims) +
           ", expected " + std::to_string(program.inputBatch()) +
           " samples first");
  }

  /// The device itself copies inputs and the figures of a step.
  void checkOnDevice(const Tensor &tensor) const {
    for (std::int64_t offset : tensor.offsets)
      if (offset >= kHostArena)
        fail("'" + tensor.name + "' cannot lie in the host arena");
  }

  /// Whether only servers have a variable.
  bool isServed(const Variable &variable) const {
    auto isIt = [&](const ServedVariable &served) {
      return served.name == variable.tensor.name;
    };
    return variable.role == Role::optimizer &&
           std::any_of(program.served.begin(), program.served.end(), isIt);
  }

  void check(const ServedVariable &served) const {
    auto variable = std::find_if(
        program.variables.begin(), program.variables.end(),
        [&](const Variable &each) { return each.tensor.name == served.name; });
    if (variable == program.variables.end())
      fail("servers have '" + served.name + "', which is no variable");
    if (program.servers < 1 || served.offsets.size() != classes)
      fail("'" + served.name + "' has " +
           std::to_string(served.offsets.size()) +
           " lists of offsets on servers, expected one for each of " +
           std::to_string(classes) + " rank classes, and servers");
    ServerGroups groups(program, served.axes);
    for (int rank = program.workers(); rank < program.ranks(); ++rank) {
      int rankClass = program.classOfRank[rank];
      const std::vector<std::int64_t> &offsets = served.offsets[rankClass];
      if (static_cast<int>(offsets.size()) != groups.served(rank))
        fail("'" + served.name + "' has " + std::to_string(offsets.size()) +
             " places on " + program.nameOf(rank) + ", expected " +
             std::to_string(groups.served(rank)));
      for (int place = 0; place < groups.served(rank); ++place) {
        int worker = groups.leaderOf(groups.servedGroup(rank, place));
        checkPlace(variable->tensor, offsets[place],
                   tileOf(program, variable->tensor, worker).elements(), rank);
      }
    }
  }

  void checkBucket(const Tensor &tensor) const {
    if (tensor.bucket >= static_cast<int>(program.shardedBuckets.size()))
      fail("'" + tensor.name + "' lies in a bucket that does not exist");
    const ShardedBucket &bucket = program.shardedBuckets[tensor.bucket];
    bool fits = tensor.bucketOffsets.size() == classes &&
                bucket.elements.size() == classes && bucket.multiple > 0;
    fits &= bucket.multiples.empty() || bucket.multiples.size() == classes;
    for (std::int64_t multiple : bucket.multiples)
      fits &= multiple > 0;
    std::size_t owners = 1;
    for (int axis : bucket.axes) {
      fits &= axis >= 0 && axis < static_cast<int>(program.grid.size());
      owners *= fits ? program.grid[axis].size : 1;
    }
    fits &= bucket.weights.empty() || bucket.weights.size() == owners;
    for (std::int64_t weight : bucket.weights)
      fits &= weight > 0;
    if (!fits)
      fail("the bucket of '" + tensor.name +
           "' does not fit the grid and the rank classes");
  }

  void checkPlace(const Tensor &tensor, std::int64_t offset,
                  std::int64_t elements, int rank) const {
    std::int64_t bytes =
        elements * static_cast<std::int64_t>(sizeOf(tensor.type));
    int rankClass = program.classOfRank[rank];
    std::int64_t end = offset >= kHostArena && !program.hostArenaBytes.empty()
                           ? kHostArena + program.hostArenaBytes[rankClass]
                           : program.arenaBytes[rankClass];
    if (offset < 0 || offset + bytes > end)
      fail("'" + tensor.name + "' lies outside the arena of rank " +
           std::to_string(rank));
  }

  void check(const Tensor &tensor, On on = On::stages) const {
    if (tensor.offsets.size() != classes)
      fail("'" + tensor.name + "' has " +
           std::to_string(tensor.offsets.size()) +
           " offsets, expected one for each of " + std::to_string(classes) +
           " rank classes");
    std::string complaint =
        faultOfSplits(program.grid, tensor.name, tensor.dims, tensor.splits,
                      /*mayOverlap=*/false);
    if (!complaint.empty())
      fail(complaint);
    if (on == On::allWorkers)
      checkOnDevice(tensor);
    if (tensor.bucket >= 0)
      checkBucket(tensor);
    std::set<int> holders;
    for (int rank = 0; rank < program.workers(); ++rank)
      if (hasTile(program, tensor, rank))
        holders.insert(pipeRankOf(program, rank));
    for (int rank = 0; rank < program.workers(); ++rank) {
      LocalShard shard = shardOf(program, tensor, rank);
      if (hasTile(program, tensor, rank))
        checkPlace(tensor, shard.offset,
                   tensor.hostBuffer < 0 ? shard.range.size() : 0, rank);
      else if (on == On::allWorkers ||
               (on == On::stages &&
                (holders.empty() || holders.count(pipeRankOf(program, rank)))))
        fail("'" + tensor.name + "' lies outside the arena of rank " +
             std::to_string(rank));
    }
  }

  const Program &program;
  std::size_t classes = 0;
};

} // namespace

void partita::checkTables(const Program &program, bool hasStep) {
  TableCheck(program).run(hasStep);
}
