//===- CheckSources.cpp - Each micro-batch reads its own values -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The proofs of values follow three micro-batches of a pipeline, since
// following hundreds would take minutes. This cheaper walk extends them to all.
// It notes which actions have written each operand in the flat list, and then
// requires the same of every run in the whole schedule. By induction over the
// schedule, each run then computes what a listed run of its fragment does, from
// the values of its own micro-batch.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"
#include "Values.h"

#include <algorithm>
#include <tuple>

namespace partita::check {

namespace {

class SourceCheck {
public:
  SourceCheck(const RankClass &in, const Phase &phase, Report &report)
      : in(in), phase(phase), report(report),
        isUpdate(phase.stated.size(), false) {
    std::size_t operands = phase.buffers.size();
    for (const Action &action : phase.stated) {
      firstOperand.push_back(operands);
      operands += 1 + action.reads.size() + action.additions.size();
    }
    known.resize(operands);
    for (const ParameterUse &use : in.parameters)
      if (phase.isStep() && use.update >= 0)
        isUpdate[phase.actions[use.update].number] = true;
  }

  void run() {
    walk(/*wholeSchedule=*/false);
    walk(/*wholeSchedule=*/true);
  }

private:
  /// All additions count as one source, since their order does not matter. So
  /// do all receives into a mailbox.
  static constexpr int kAddition = -1, kReceive = -2;

  /// The write that some bytes have seen last.
  struct Write {
    const Action *action = nullptr;
    const FragmentCall *call = nullptr;
    /// The first byte of the written buffer.
    std::int64_t begin = 0;
    /// The micro-batch that the bytes belong to, or -1.
    std::int64_t owner = -1;
    /// The number of the stated action, `kAddition` or `kReceive`.
    int source = 0;
    /// The written buffer; -1 for an addition.
    int buffer = 0;
  };

  /// A part of an operand: the source and the buffer of its write, its first
  /// byte in the operand and in that buffer, and its size.
  using Part = std::tuple<int, int, std::int64_t, std::int64_t, std::int64_t>;
  using Sources = std::vector<Part>;

  void walk(bool wholeSchedule) {
    isWhole = wholeSchedule;
    writes = {};
    for (const FragmentCall &each : phase.issued) {
      const Fragment &fragment = phase.fragments[each.fragment];
      if (fragment.takesMicroBatch() && !isWalked(each.batch))
        continue;
      call = &each;
      phase.forEachIssued(each, [&](const Action &at, const FragmentCall &) {
        action = &at;
        batch = each.batch;
        owner = fragment.kind == FragmentKind::prologue ? -1
                : fragment.kind == FragmentKind::update ? phase.microBatches - 1
                                                        : each.batch;
        visit(at);
      });
      if (!isGood)
        return;
    }
  }

  bool isWalked(std::int64_t microBatch) const {
    return isWhole || isListed(phase, microBatch);
  }

  void visit(const Action &at) {
    auto number = static_cast<int>(&at - phase.stated.data());
    std::size_t operand = firstOperand[number];
    if (at.kind == ActionKind::transfer)
      return visitTransfer(at);
    if (at.kind == ActionKind::call) {
      // A collective passes on the values of those micro-batches that it gets.
      bool isOwned = read(at.buffer, operand, /*mustBeOwn=*/true);
      return write(at.buffer, number, isOwned);
    }
    for (int index : at.reads)
      read(index, operand++,
           phase.buffers[index].isOfOneMicroBatch() ||
               at.name == kAccumulateKernel);
    // Only the first term of a step overwrites its accumulator.
    for (const Addition &addition : at.additions)
      if (std::size_t sum = operand++; batch > 0 || addition.term > 0)
        read(at.writes[addition.write], sum, /*mustBeOwn=*/false);
    for (std::size_t w = 0; w < at.writes.size(); ++w) {
      bool isAdded = at.addsTo(w);
      write(at.writes[w], isAdded ? kAddition : number,
            !isAdded && phase.buffers[at.writes[w]].isOfOneMicroBatch());
    }
  }

  void visitTransfer(const Action &transfer) {
    for (const Message &message : transfer.messages) {
      batch = owner = message.batch + call->batch;
      if (!isWalked(batch))
        continue;
      for (const Mailbox &mailbox : phase.mailboxesOf(message))
        if (message.isSend)
          read(mailbox.buffer, mailbox.buffer, /*mustBeOwn=*/true);
        else
          write(mailbox.buffer, kReceive, /*isOwned=*/true);
    }
  }

  void write(int index, int source, bool isOwned) {
    Bytes bytes = phase.buffers[index].bytesFor(batch, 0);
    writes.write(bytes, {action, call, bytes.begin, isOwned ? owner : -1,
                         source, source == kAddition ? -1 : index});
  }

  /// Returns whether some of what is read belongs to a micro-batch.
  bool read(int index, std::size_t operand, bool mustBeOwn) {
    const Buffer &buffer = phase.buffers[index];
    Bytes bytes = buffer.bytesFor(batch, 0);
    if (bytes.size() == 0 || !isGood)
      return false;
    bool isOwned = false;
    sources.clear();
    writes.forEach(bytes, [&](const Bytes &piece, const Write &last) {
      // The gaps of a bucket may hold the remains of anything. No buffer begins
      // in a gap, since gaps only serve alignment.
      if (buffer.purpose == Purpose::bucket && piece.begin != last.begin)
        return;
      sources.emplace_back(last.source, last.buffer, piece.begin - bytes.begin,
                           piece.begin - last.begin, piece.size());
      isOwned |= last.owner >= 0;
      if (isWhole && isGood)
        checkWrite(buffer, last, mustBeOwn);
    });
    std::set<Sources> &listed = known[operand];
    if (!isWhole)
      listed.insert(sources);
    else if (isGood && !listed.count(sources))
      refuseSources(buffer, listed);
    return isOwned;
  }

  void checkWrite(const Buffer &buffer, const Write &last, bool mustBeOwn) {
    if (mustBeOwn && last.owner >= 0 && last.owner != owner)
      return refuse(
          last.owner > owner
              ? "a slot of a ring is overwritten before it is read"
              : "an action reads what an earlier micro-batch has left",
          buffer, &last, "a value of micro-batch " + std::to_string(owner));
    if (buffer.purpose == Purpose::variable && last.source >= 0 &&
        isUpdate[last.source] && action->kind == ActionKind::launch &&
        action->name != kDowncastKernel &&
        phase.fragments[call->fragment].takesMicroBatch())
      refuse("a parameter is read after its update", buffer, &last,
             "the values with which this step began");
  }

  void refuseSources(const Buffer &buffer, const std::set<Sources> &listed) {
    // The culprit is a write that no listed micro-batch has seen here.
    std::set<std::pair<int, int>> usual;
    for (const Sources &each : listed)
      for (const Part &part : each)
        usual.emplace(std::get<0>(part), std::get<1>(part));
    const Write *culprit = nullptr;
    writes.forEach(buffer.bytesFor(batch, 0),
                   [&](const Bytes &, const Write &last) {
                     if (!culprit || !usual.count({last.source, last.buffer}))
                       culprit = &last;
                   });
    refuse(culprit ? "a buffer is read after it was overwritten"
                   : "a buffer is read before it is written",
           buffer, culprit, "the same writer as for the other micro-batches");
  }

  void refuse(const std::string &what, const Buffer &buffer, const Write *last,
              const std::string &expected) {
    report.add(
        {what, placeOf(in, &phase) + ", " + placeInPhase(phase, *action, *call),
         "'" + buffer.name + "' at " + in.describe(buffer.bytesFor(batch, 0)) +
             (last ? " was last written in " +
                         placeInPhase(phase, *last->action, *last->call)
                   : " was never written"),
         expected,
         "a ring needs a slot for each micro-batch that is alive, and a "
         "message goes after its producer and before its consumer"});
    isGood = false;
  }

  const RankClass &in;
  const Phase &phase;
  Report &report;
  /// By stated action.
  std::vector<bool> isUpdate;
  std::vector<std::size_t> firstOperand;
  /// The sources that each operand has in the flat list. Those of a sent
  /// mailbox come first, under the number of its buffer.
  std::vector<std::set<Sources>> known;
  ByteMap<Write> writes;
  Sources sources;
  bool isWhole = false, isGood = true;
  /// The action being looked at, the micro-batch that selects its slots, and
  /// the one that it works for.
  const Action *action = nullptr;
  const FragmentCall *call = nullptr;
  std::int64_t batch = 0, owner = 0;
};

} // namespace

void checkSources(const RankClass &in, const Phase &phase, Report &report) {
  if (phase.isStep())
    SourceCheck(in, phase, report).run();
}

} // namespace partita::check
