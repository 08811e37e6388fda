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
#include <optional>
#include <set>

namespace partita::check {

namespace {

class MicroBatchCheck {
public:
  /// `ofSamples` has the mailboxes that are known to send what depends on
  /// samples, and gets those of this class.
  MicroBatchCheck(const RankClass &in, const Phase &step,
                  const Meetings &meetings,
                  std::set<const Mailbox *> &ofSamples, Report &report)
      : in(in), step(step), meetings(meetings), ofSamples(ofSamples),
        report(report) {}

  void run() {
    collectAccumulators();
    checkComplete();
    for (at = 0; at < static_cast<int>(step.actions.size()); ++at) {
      checkUntouched(step.actions[at]);
      if (step.actions[at].kind == ActionKind::transfer)
        followMessages(step.actions[at]);
      else if (step.microBatches > 1 && !followOrigins(step.actions[at]))
        return;
    }
    checkNoBypass();
  }

private:
  /// What one micro-batch has added to an accumulator so far.
  struct Terms {
    /// The launch of term 0.
    int first = 0;
    std::int64_t added = 0, expected = 0;
  };

  struct Accumulator {
    const Buffer *buffer = nullptr;
    /// By micro-batch.
    std::map<int, Terms> terms;
    /// The launches that have added the term that was due, with their writes.
    std::set<std::pair<int, std::size_t>> additions;
  };

  /// Where the contents of some bytes come from.
  struct Origin {
    /// The launch that wrote them for its own micro-batch, or -1.
    int writer = -1;
    /// True if they depend on samples by another way than an accumulator.
    bool isOfSamples = false;
  };

  void collectAccumulators() {
    for (at = 0; at < static_cast<int>(step.actions.size()); ++at)
      for (const Addition &addition : step.actions[at].additions)
        collect(addition);
  }

  /// Counts an addition if it is the next term of its micro-batch.
  void collect(const Addition &addition) {
    const Buffer &buffer =
        step.buffers[step.actions[at].writes[addition.write]];
    if (buffer.bytes.size() == 0)
      return;
    Accumulator &sum =
        accumulators
            .try_emplace(buffer.bytes.begin, Accumulator{&buffer, {}, {}})
            .first->second;
    int microBatch = step.runOf(at).microBatch;
    if (microBatch < 0 || !(sum.buffer->bytes == buffer.bytes) ||
        sum.buffer->name != buffer.name)
      return;
    Terms &terms =
        sum.terms.try_emplace(microBatch, Terms{at, 0, addition.count})
            .first->second;
    if (addition.term != terms.added || addition.count != terms.expected)
      return;
    ++terms.added;
    sum.additions.emplace(at, addition.write);
  }

  void checkUntouched(const Action &action) {
    if (action.kind != ActionKind::launch) {
      for (int index : action.operands())
        checkUntouched(step.buffers[index]);
      return;
    }
    for (int index : action.reads)
      checkUntouched(step.buffers[index]);
    for (std::size_t write = 0; write < action.writes.size(); ++write)
      checkUntouched(step.buffers[action.writes[write]],
                     action.addsTo(write) ? std::optional(write)
                                          : std::nullopt);
  }

  /// Until its last addition, nothing but additions may use an accumulator.
  /// `added` is the write by which the action adds to `buffer`, if it does.
  void checkUntouched(const Buffer &buffer,
                      std::optional<std::size_t> added = {}) {
    auto it = accumulators.upper_bound(buffer.bytes.begin);
    if (it != accumulators.begin())
      --it;
    for (; it != accumulators.end() && it->first < buffer.bytes.end; ++it) {
      const Buffer &sum = *it->second.buffer;
      const auto &additions = it->second.additions;
      bool isAllowed =
          added ? additions.count({at, *added}) != 0
                : !additions.empty() && at > additions.rbegin()->first;
      if (buffer.bytes.size() == 0 || !sum.bytes.overlaps(buffer.bytes) ||
          isAllowed)
        continue;
      report.add(
          {"an accumulator is used before its sum is complete",
           placeOf(in, &step, at),
           "'" + buffer.name + "' lies on '" + sum.name + "'",
           "one addition per micro-batch, and no other use before the last",
           "gradients are reduced once per step, after the last "
           "micro-batch"});
    }
  }

  /// Micro-batch 0 overwrites an accumulator, so it has to come first.
  void checkComplete() {
    std::size_t listed = step.runs.back().microBatch + 1;
    auto isLater = [](const auto &a, const auto &b) {
      return a.second.first > b.second.first;
    };
    auto lacksTerms = [](const auto &each) {
      return each.second.added != each.second.expected;
    };
    for (const auto &[offset, sum] : accumulators) {
      const std::map<int, Terms> &terms = sum.terms;
      if (terms.size() != listed ||
          std::any_of(terms.begin(), terms.end(), lacksTerms) ||
          std::adjacent_find(terms.begin(), terms.end(), isLater) !=
              terms.end())
        report.add({"micro-batches add to different accumulators",
                    placeOf(in, &step),
                    "'" + sum.buffer->name +
                        "' misses a micro-batch or takes one early",
                    "one addition for each micro-batch, in their order",
                    "look for a missing nn.accumulate or term of \"adds\""});
    }
  }

  /// Checks that a launch reads values of its own micro-batch only. Gathered
  /// parameters belong to none, and a bucket has gaps that may hold anything.
  bool followOrigins(const Action &launch) {
    bool isAddition = launch.name == kAccumulateKernel;
    bool isOfSamples = launch.isLoad();
    for (int index : launch.reads) {
      const Buffer &buffer = step.buffers[index];
      for (const auto &piece : originsOf(buffer)) {
        isOfSamples |= piece.value->isOfSamples;
        if ((isAddition || buffer.isOfOneMicroBatch()) &&
            !checkOwn(buffer, piece.value->writer))
          return false;
      }
    }
    for (std::size_t write = 0; write < launch.writes.size(); ++write) {
      const Buffer &buffer = step.buffers[launch.writes[write]];
      origins.write(buffer.bytes, Origin{buffer.isOfOneMicroBatch() ? at : -1,
                                         isOfSamples && !launch.addsTo(write)});
    }
    return true;
  }

  /// That a message is of its own micro-batch is left to checkSources.
  void followMessages(const Action &transfer) {
    for (const Message &message : transfer.messages) {
      auto index = (message.isSend ? transfer.reads : transfer.writes).begin();
      for (const Mailbox &mailbox : step.mailboxesOf(message)) {
        const Buffer &buffer = step.buffers[*index++];
        if (!message.isSend)
          origins.write(buffer.bytes, Origin{at, receivesSamples(mailbox)});
        else if (dependsOnSamples(buffer))
          ofSamples.insert(&mailbox);
      }
    }
  }

  bool receivesSamples(const Mailbox &mailbox) const {
    auto found = meetings.senders.find(&mailbox);
    return found != meetings.senders.end() &&
           std::any_of(
               found->second.begin(), found->second.end(),
               [&](const Mailbox *sender) { return ofSamples.count(sender); });
  }

  bool dependsOnSamples(const Buffer &buffer) const {
    auto pieces = originsOf(buffer);
    return std::any_of(pieces.begin(), pieces.end(), [](const auto &piece) {
      return piece.value->isOfSamples;
    });
  }

  std::vector<ByteMap<Origin>::Piece> originsOf(const Buffer &buffer) const {
    if (buffer.bytes.size() == 0)
      return {};
    return origins.in(buffer.bytes);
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
      if (dependsOnSamples(buffer))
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
  const Meetings &meetings;
  std::set<const Mailbox *> &ofSamples;
  Report &report;
  /// The action that is being checked.
  int at = 0;
  /// By offset.
  std::map<std::int64_t, Accumulator> accumulators;
  ByteMap<Origin> origins;
};

} // namespace

/// Whether a kernel claims to add to an accumulator. In a single micro-batch an
/// nn.accumulate is a copy, but such a term may lack those before it.
static bool hasTerms(const Phase &phase) {
  return std::any_of(
      phase.actions.begin(), phase.actions.end(), [](const Action &action) {
        return !action.additions.empty() && action.name != kAccumulateKernel;
      });
}

void checkMicroBatches(const Certificate &certificate, const Meetings &meetings,
                       Report &report) {
  // A class may be checked before those that send to it, so all are checked
  // again until nothing new is learned about messages.
  std::set<const Mailbox *> ofSamples;
  Report found;
  std::size_t known = 0;
  do {
    known = ofSamples.size();
    found = {};
    for (const RankClass &in : certificate.classes)
      for (const Phase &phase : in.phases)
        if (phase.microBatches > 1 || hasTerms(phase))
          MicroBatchCheck(in, phase, meetings, ofSamples, found).run();
  } while (ofSamples.size() > known);
  report.add(found);
}

} // namespace partita::check
