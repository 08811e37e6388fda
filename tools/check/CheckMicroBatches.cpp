//===- CheckMicroBatches.cpp - Saved values and accumulators --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Micro-batches must not meet anywhere but in accumulators.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"
#include "Values.h"

#include <algorithm>

namespace partita::check {

namespace {

class MicroBatchCheck {
public:
  MicroBatchCheck(const RankClass &in, const Phase &step, Report &report)
      : in(in), step(step), report(report) {}

  void run() {
    collectAccumulators();
    checkComplete();
    for (at = 0; at < static_cast<int>(step.actions.size()); ++at) {
      for (int index : step.actions[at].operands())
        checkUntouched(step.buffers[index]);
      if (!followOrigins(step.actions[at]))
        return;
    }
    checkNoBypass();
  }

private:
  struct Accumulator {
    const Buffer *buffer = nullptr;
    /// The launch that adds each micro-batch to it.
    std::map<int, int> additions;
  };

  /// Where the contents of some bytes come from.
  struct Origin {
    /// The launch that wrote them for its own micro-batch, or -1.
    int writer = -1;
    /// True if they depend on samples by another way than an accumulator.
    bool isOfSamples = false;
  };

  void collectAccumulators() {
    for (at = 0; at < static_cast<int>(step.actions.size()); ++at) {
      if (step.actions[at].name != kAccumulateKernel)
        continue;
      for (int index : step.actions[at].writes) {
        const Buffer &buffer = step.buffers[index];
        if (buffer.bytes.size() == 0)
          continue;
        Accumulator &sum =
            accumulators
                .try_emplace(buffer.bytes.begin, Accumulator{&buffer, {}})
                .first->second;
        int microBatch = step.runOf(at).microBatch;
        if (microBatch >= 0 && sum.buffer->bytes == buffer.bytes &&
            sum.buffer->name == buffer.name)
          sum.additions.try_emplace(microBatch, at);
      }
    }
  }

  /// Until its last addition, nothing but additions may use an accumulator.
  void checkUntouched(const Buffer &buffer) {
    auto it = accumulators.upper_bound(buffer.bytes.begin);
    if (it != accumulators.begin())
      --it;
    for (; it != accumulators.end() && it->first < buffer.bytes.end; ++it) {
      const auto &[sum, additions] = it->second;
      auto own = additions.find(step.runOf(at).microBatch);
      bool isAddition = own != additions.end() && own->second == at;
      bool isComplete = !additions.empty() && at > additions.rbegin()->second;
      if (buffer.bytes.size() == 0 || !sum->bytes.overlaps(buffer.bytes) ||
          isAddition ||
          (isComplete && step.actions[at].name != kAccumulateKernel))
        continue;
      report.add(
          {"an accumulator is used before its sum is complete",
           placeOf(in, &step, at),
           "'" + buffer.name + "' lies on '" + sum->name + "'",
           "one addition per micro-batch, and no other use before the last",
           "gradients are reduced once per step, after the last "
           "micro-batch"});
    }
  }

  /// Micro-batch 0 overwrites an accumulator, so it has to come first.
  void checkComplete() {
    std::size_t listed = step.runs.back().microBatch + 1;
    for (const auto &[offset, sum] : accumulators) {
      auto isLater = [](const auto &a, const auto &b) {
        return a.second > b.second;
      };
      if (sum.additions.size() != listed ||
          std::adjacent_find(sum.additions.begin(), sum.additions.end(),
                             isLater) != sum.additions.end())
        report.add({"micro-batches add to different accumulators",
                    placeOf(in, &step),
                    "'" + sum.buffer->name +
                        "' misses a micro-batch or takes one early",
                    "one addition for each micro-batch, in their order",
                    "look for a missing nn.accumulate"});
    }
  }

  /// Checks that a launch reads values of its own micro-batch only. Gathered
  /// parameters belong to none, and a bucket has gaps that may hold anything.
  bool followOrigins(const Action &launch) {
    bool isAddition = launch.name == kAccumulateKernel;
    Origin origin{at, /*isOfSamples=*/launch.isLoad()};
    for (int index : launch.reads) {
      const Buffer &buffer = step.buffers[index];
      for (const auto &piece : originsOf(buffer)) {
        origin.isOfSamples |= piece.value->isOfSamples && !isAddition;
        if ((isAddition || isOfOneMicroBatch(buffer)) &&
            !checkOwn(buffer, piece.value->writer))
          return false;
      }
    }
    for (int index : launch.writes) {
      const Buffer &buffer = step.buffers[index];
      origin.writer = isOfOneMicroBatch(buffer) ? at : -1;
      origins.write(buffer.bytes, origin);
    }
    return true;
  }

  std::vector<ByteMap<Origin>::Piece> originsOf(const Buffer &buffer) const {
    if (buffer.bytes.size() == 0)
      return {};
    return origins.in(buffer.bytes);
  }

  static bool isOfOneMicroBatch(const Buffer &buffer) {
    return buffer.purpose == Purpose::temporary ||
           buffer.purpose == Purpose::input ||
           buffer.purpose == Purpose::unreduced;
  }

  bool checkOwn(const Buffer &buffer, int writer) {
    int own = step.runOf(at).microBatch;
    int other = writer < 0 ? -1 : step.runOf(writer).microBatch;
    if (other < 0 || other == own)
      return true;
    report.add(
        {other > own
             ? "a slot is overwritten before its backward pass has read it"
             : "a launch reads what an earlier micro-batch has left",
         placeOf(in, &step, at),
         "'" + buffer.name + "' at " + in.describe(buffer.bytes) +
             " was last written in " + placeInPhase(step, writer),
         "a value of its own micro-batch",
         "micro-batches that are alive together need different slots, and "
         "each saved buffer needs a stride that keeps the slots apart"});
    return false;
  }

  void checkNoBypass() {
    for (const Buffer &buffer : step.buffers) {
      if (buffer.purpose != Purpose::gradient &&
          buffer.purpose != Purpose::result && buffer.shard < 0)
        continue;
      auto pieces = originsOf(buffer);
      if (std::any_of(pieces.begin(), pieces.end(), [](const auto &piece) {
            return piece.value->isOfSamples;
          }))
        report.add(
            {"a sum leaves out all micro-batches but the last",
             placeOf(in, &step),
             "'" + buffer.name + "' is computed from the inputs directly",
             "an accumulator between them",
             "look for a missing nn.accumulate"});
    }
  }

  const RankClass &in;
  const Phase &step;
  Report &report;
  /// The action that is being checked.
  int at = 0;
  /// By offset.
  std::map<std::int64_t, Accumulator> accumulators;
  ByteMap<Origin> origins;
};

} // namespace

void checkMicroBatches(const Certificate &certificate, Report &report) {
  for (const RankClass &in : certificate.classes)
    for (const Phase &phase : in.phases)
      if (phase.microBatches > 1)
        MicroBatchCheck(in, phase, report).run();
}

} // namespace partita::check
