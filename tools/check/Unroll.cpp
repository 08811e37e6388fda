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
      for (const CallGroup::Call &call : group.calls)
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

  bool add(const CallGroup::Call &call, const CallGroup &group) {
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
    std::string found =
        fragment.name + " of micro-batch " + std::to_string(call.batch);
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
         sizeof(PartRun) * action.parts.size();
}

class Unroller {
public:
  Unroller(Phase &phase, std::size_t &copiedBytes)
      : phase(phase), stated(std::move(phase.actions)),
        lastIssued(stated.size(), -1), copiedBytes(copiedBytes) {
    phase.actions.clear();
    phase.calls.clear();
    phase.microBatches = 0;
    load.name = "the load of the inputs";
    for (std::size_t b = 0; b < phase.buffers.size(); ++b)
      if (phase.buffers[b].purpose == Purpose::input)
        load.writes.push_back(static_cast<int>(b));
  }

  /// Returns false if the result would be too large.
  bool run() {
    for (const CallGroup &group : phase.schedule) {
      std::int64_t listed = std::min(group.trips, kUnrolledTrips);
      // The schedule has been checked, so half of a loop's calls are forward.
      auto stride = static_cast<std::int64_t>(group.calls.size() / 2);
      for (std::int64_t trip = 0; trip < listed; ++trip)
        for (CallGroup::Call call : group.calls) {
          call.batch += trip * stride;
          addRun(call, trip + 1 == listed ? group.trips - trip : 1,
                 group.isLoop);
          if (copiedBytes > kMaxCopiedBytes)
            return false;
        }
    }
    linkActions(phase);
    return true;
  }

  /// Returns where a stated action is issued last, or -1 if it never is.
  int placeOf(int action) const { return lastIssued[action]; }

private:
  void addRun(const CallGroup::Call &call, std::int64_t times, bool isInLoop) {
    const Fragment &fragment = phase.fragments[call.fragment];
    isCopy = !issued.insert(call.fragment).second;
    Run &run = phase.runs.emplace_back(Run{fragment.name, -1, times, isInLoop});
    bool isForward = fragment.kind == FragmentKind::forward;
    if (isForward || fragment.kind == FragmentKind::backward) {
      run.microBatch = isForward ? forwards++ : backwards++;
      if (!run.name.empty())
        run.name += " of micro-batch " + std::to_string(call.batch);
    } else if (fragment.kind == FragmentKind::update) {
      run.microBatch = backwards - 1;
    }
    if (isForward) {
      phase.microBatches += times;
      issue(load, call.slot);
    }
    for (InputShare share : fragment.inputs) {
      copiedBytes += sizeof(InputShare) + share.name.size();
      share.samples = saturatedProduct(share.samples, times);
      phase.inputs.push_back(std::move(share));
    }
    for (int i = fragment.begin; i < fragment.end; ++i) {
      lastIssued[i] = static_cast<int>(phase.actions.size());
      issue(stated[i], call.slot);
    }
  }

  void issue(Action action, std::int64_t slot) {
    copiedBytes += isCopy ? memoryOf(action) : 0;
    action.run = static_cast<int>(phase.runs.size()) - 1;
    for (auto *list : {&action.reads, &action.writes})
      for (int &buffer : *list)
        buffer = inSlot(buffer, slot);
    if (action.kind == ActionKind::call) {
      phase.statedCalls += isCopy ? 0 : 1;
      action.buffer = inSlot(action.buffer, slot);
      phase.calls.push_back(static_cast<int>(phase.actions.size()));
    }
    phase.actions.push_back(std::move(action));
  }

  /// Each slot of a buffer with a stride becomes a buffer of its own.
  int inSlot(int buffer, std::int64_t slot) {
    std::int64_t shift = slot * phase.buffers[buffer].stride;
    if (shift == 0)
      return buffer;
    auto [it, isNew] = slots.try_emplace(
        {buffer, slot}, static_cast<int>(phase.buffers.size()));
    if (isNew) {
      Buffer moved = phase.buffers[buffer];
      moved.bytes = moved.bytes.movedBy(shift);
      copiedBytes += sizeof(Buffer) + moved.name.size();
      phase.buffers.push_back(std::move(moved));
    }
    return it->second;
  }

  Phase &phase;
  std::vector<Action> stated;
  std::vector<int> lastIssued;
  std::size_t &copiedBytes;
  Action load;
  std::map<std::pair<int, std::int64_t>, int> slots;
  /// The fragments that have run, and whether the present one had before.
  std::set<int> issued;
  bool isCopy = false;
  int forwards = 0, backwards = 0;
};

} // namespace

bool unrollPhases(Certificate &certificate, Report &report) {
  std::size_t copiedBytes = 0;
  for (RankClass &in : certificate.classes)
    for (Phase &phase : in.phases) {
      if (!ScheduleCheck(in, phase, report).run())
        return false;
      Unroller unroller(phase, copiedBytes);
      if (!unroller.run()) {
        report.add({"the certificate is too large to check",
                    placeOf(in, &phase), "more than 1 GiB of unrolled actions",
                    "a shorter schedule", "write equal calls as a loop"});
        return false;
      }
      for (ParameterUse &use : in.parameters)
        if (phase.isStep() && use.update >= 0)
          use.update = unroller.placeOf(use.update);
    }
  return true;
}

} // namespace partita::check
