//===- Unroll.cpp - From a schedule to a list of actions ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Two trips of a loop are unrolled, and the second stands for all later ones.
// That is enough because trips are alike and streams are queues: whatever
// orders an action before one of the next trip does so in every pair of trips,
// and further trips only add to the order. A value that a loop saves is read in
// the same trip or the next, since each trip writes the same slots again.
//
// The rings of a pipeline and the loops of its ranks need not have one period.
// So all its calls are issued, but the flat list keeps three micro-batches.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>

namespace partita::check {

namespace {

constexpr std::int64_t kUnrolledTrips = 2;
/// The memory that the second and later runs of all fragments may take.
constexpr std::size_t kMaxCopiedBytes = std::size_t(1) << 30;

/// Checks that micro-batches 0, 1, 2, ... are each run forward and then
/// backward, once and in this order, between the prologue and the update.
class ScheduleCheck {
public:
  ScheduleCheck(const RankClass &in, const Phase &phase, Report &report)
      : in(in), phase(phase), report(report) {}

  bool run() {
    for (const CallGroup &group : phase.schedule) {
      std::int64_t forwardsBefore = forwards, backwardsBefore = backwards;
      for (const FragmentCall &call : group.calls)
        if (group.trips > 0 && !add(call, group))
          return false;
      if (!group.isLoop)
        continue;
      std::int64_t stride = forwards - forwardsBefore;
      if (backwards - backwardsBefore != stride)
        return refuse(
            "a loop with " + std::to_string(stride) + " forward and " +
                std::to_string(backwards - backwardsBefore) + " backward calls",
            "equally many of each");
      if (stride > 0 && group.trips > kMaxMicroBatches / stride)
        return refuse("more than 2^40 micro-batches in a loop", "fewer");
      forwards += (group.trips - 1) * stride;
      backwards += (group.trips - 1) * stride;
    }
    if (forwards > 0 && forwards == backwards)
      return true;
    return refuse(std::to_string(forwards) + " forward and " +
                      std::to_string(backwards) + " backward calls",
                  "one of each for every micro-batch");
  }

private:
  static constexpr std::int64_t kMaxMicroBatches = std::int64_t(1) << 40;

  bool add(const FragmentCall &call, const CallGroup &group) {
    const Fragment &fragment = phase.fragments[call.fragment];
    bool isForward = fragment.kind == FragmentKind::forward;
    if (!isForward && fragment.kind != FragmentKind::backward) {
      bool isFirst = fragment.kind == FragmentKind::prologue;
      if (!group.isLoop && &group == (isFirst ? &phase.schedule.front()
                                              : &phase.schedule.back()))
        return true;
      return refuse("the " + fragment.name + " among the micro-batches",
                    isFirst ? "it before all of them" : "it after all of them");
    }
    std::int64_t &next = isForward ? forwards : backwards;
    std::string found = phase.describe(call);
    if (call.batch != next)
      return refuse(found, "micro-batch " + std::to_string(next));
    ++next;
    return backwards <= forwards || refuse(found, "its forward call first");
  }

  bool refuse(const std::string &found, const std::string &expected) {
    report.add({"the schedule does not run each micro-batch once",
                placeOf(in, &phase), found, expected,
                "forward calls take the micro-batches 0, 1, 2, ... in this "
                "order, and so do backward calls"});
    return false;
  }

  const RankClass &in;
  const Phase &phase;
  Report &report;
  std::int64_t forwards = 0, backwards = 0;
};

std::size_t memoryOf(const Action &action) {
  return sizeof(Action) + action.name.size() + action.layer.size() +
         action.label.size() + action.subject.size() + action.algorithm.size() +
         sizeof(int) * (action.reads.size() + 2 * action.writes.size()) +
         sizeof(Addition) * action.additions.size() +
         sizeof(std::int64_t) * action.staged.size() +
         sizeof(PartRun) * action.parts.size();
}

class Unroller {
public:
  Unroller(Phase &phase, std::size_t &copiedBytes)
      : phase(phase), lastIssued(phase.actions.size() + 1, -1),
        copiedBytes(copiedBytes) {
    phase.stated.swap(phase.actions);
    phase.calls.clear();
    Action &load = phase.stated.emplace_back();
    load.name = "the load of the inputs";
    for (std::size_t b = 0; b < phase.buffers.size(); ++b)
      if (phase.buffers[b].purpose == Purpose::input)
        load.writes.push_back(static_cast<int>(b));
  }

  /// Issues and lists the first trips of each loop.
  void unrollLoops() {
    int forwards = 0, backwards = 0;
    phase.microBatches = 0;
    for (const CallGroup &group : phase.schedule) {
      std::int64_t listed = std::min(group.trips, kUnrolledTrips);
      // The schedule has been checked, so half of a loop's calls are forward.
      auto stride = static_cast<std::int64_t>(group.calls.size() / 2);
      for (std::int64_t trip = 0; trip < listed; ++trip)
        for (FragmentCall call : group.calls) {
          call.batch += trip * stride;
          FragmentKind kind = phase.fragments[call.fragment].kind;
          int microBatch = kind == FragmentKind::forward    ? forwards++
                           : kind == FragmentKind::backward ? backwards++
                           : kind == FragmentKind::update   ? backwards - 1
                                                            : -1;
          std::int64_t times = trip + 1 == listed ? group.trips - trip : 1;
          phase.microBatches += kind == FragmentKind::forward ? times : 0;
          phase.issued.push_back(call);
          addRun(call, {phase.describe(call), microBatch, times, group.isLoop});
          if (isTooLarge())
            return;
        }
    }
  }

  /// Lists those of a pipeline's issued calls and messages that `isListed`.
  void listMicroBatches() {
    for (const FragmentCall &call : phase.issued) {
      const Fragment &fragment = phase.fragments[call.fragment];
      std::string name = phase.describe(call);
      if (fragment.kind == FragmentKind::prologue)
        addRun(call, {name});
      else if (fragment.kind == FragmentKind::update)
        addRun(call, runOf(name, phase.microBatches - 1));
      else if (fragment.kind == FragmentKind::transfer)
        addMessages(phase.stated[fragment.begin], call.batch);
      else if (isListed(phase, call.batch))
        addRun(call, runOf(name, call.batch));
      if (isTooLarge())
        return;
    }
  }

  bool isTooLarge() const { return copiedBytes > kMaxCopiedBytes; }

  /// Returns where a stated action is issued last, or -1 if it never is.
  int placeOf(int action) const { return lastIssued[action]; }

private:
  Run runOf(const std::string &name, std::int64_t batch) const {
    std::int64_t last = phase.microBatches - 1;
    std::int64_t times = batch > 0 && batch < last ? batch : 1;
    std::int64_t leftOut = batch > 0 ? std::max<std::int64_t>(last - 2, 0) : 0;
    return {name, static_cast<int>(batch - leftOut), times, batch < last};
  }

  void addRun(const FragmentCall &call, const Run &run) {
    isCopy = !issued.insert(call.fragment).second;
    phase.runs.emplace_back(run).isForward =
        phase.fragments[call.fragment].kind == FragmentKind::forward;
    for (InputShare share : phase.fragments[call.fragment].inputs) {
      copiedBytes += sizeof(InputShare) + share.name.size();
      share.samples = saturatedProduct(share.samples, run.times);
      phase.inputs.push_back(std::move(share));
    }
    phase.forEachIssued(call, [&](const Action &action, const FragmentCall &) {
      lastIssued[&action - phase.stated.data()] =
          static_cast<int>(phase.actions.size());
      if (action.kind != ActionKind::transfer || action.messages.empty())
        return issue(action, call);
      for (const Message &message : action.messages)
        issue(transferOf(action, message), call);
    });
  }

  void addMessages(const Action &transfer, std::int64_t shift) {
    isCopy = true;
    for (Message message : transfer.messages) {
      message.batch += shift;
      if (!isListed(phase, message.batch))
        continue;
      phase.runs.push_back(runOf("", message.batch));
      issue(transferOf(transfer, message), {0, message.batch});
    }
  }

  /// Returns a transfer of one message, with the mailboxes as its operands.
  Action transferOf(const Action &whole, const Message &message) const {
    Action transfer;
    transfer.kind = whole.kind;
    transfer.name = whole.name;
    transfer.stream = whole.stream;
    transfer.number = whole.number;
    transfer.messages = {message};
    for (const Mailbox &mailbox : phase.mailboxesOf(message))
      (message.isSend ? transfer.reads : transfer.writes)
          .push_back(mailbox.buffer);
    return transfer;
  }

  void issue(Action action, const FragmentCall &call) {
    if (isTooLarge())
      return;
    if (isCopy || action.kind == ActionKind::transfer)
      copiedBytes += memoryOf(action);
    action.run = static_cast<int>(phase.runs.size()) - 1;
    for (auto *list : {&action.reads, &action.writes})
      for (int &buffer : *list)
        buffer = inSlot(buffer, call);
    if (action.kind == ActionKind::call) {
      phase.statedCalls += isCopy ? 0 : 1;
      action.buffer = inSlot(action.buffer, call);
      phase.calls.push_back(static_cast<int>(phase.actions.size()));
    }
    phase.actions.push_back(std::move(action));
  }

  /// Each slot of a buffer with a stride becomes a buffer of its own.
  int inSlot(int buffer, const FragmentCall &call) {
    Bytes bytes = phase.buffers[buffer].bytesFor(call.batch, call.slot);
    if (bytes == phase.buffers[buffer].bytes)
      return buffer;
    auto [it, isNew] = slots.try_emplace(
        {buffer, bytes.begin}, static_cast<int>(phase.buffers.size()));
    if (isNew) {
      Buffer moved = phase.buffers[buffer];
      moved.bytes = bytes;
      moved.depth = 0;
      copiedBytes += sizeof(Buffer) + moved.name.size();
      phase.buffers.push_back(std::move(moved));
    }
    return it->second;
  }

  Phase &phase;
  std::vector<int> lastIssued;
  std::size_t &copiedBytes;
  /// By stated buffer and first byte.
  std::map<std::pair<int, std::int64_t>, int> slots;
  /// The fragments that have run, and whether the present one had before.
  std::set<int> issued;
  bool isCopy = false;
};

} // namespace

bool unrollPhases(Certificate &certificate, Report &report) {
  std::size_t copiedBytes = 0;
  for (RankClass &in : certificate.classes)
    for (Phase &phase : in.phases) {
      if (phase.isPipelined ? !expandPipeline(in, phase, report)
                            : !ScheduleCheck(in, phase, report).run())
        return false;
      copiedBytes += phase.issued.size() * sizeof(FragmentCall);
      Unroller unroller(phase, copiedBytes);
      if (phase.isPipelined)
        unroller.listMicroBatches();
      else
        unroller.unrollLoops();
      if (unroller.isTooLarge()) {
        report.add({"the certificate is too large to check",
                    placeOf(in, &phase), "more than 1 GiB of unrolled actions",
                    "a shorter schedule", "write equal calls as a loop"});
        return false;
      }
      linkActions(phase);
      for (ParameterUse &use : in.parameters)
        if (phase.isStep() && use.update >= 0)
          use.update = unroller.placeOf(use.update);
    }
  return true;
}

} // namespace partita::check
