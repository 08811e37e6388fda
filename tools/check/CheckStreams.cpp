//===- CheckStreams.cpp - Events, and races between streams ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Vector clocks (Mattern, "Virtual time and global states of distributed
// systems", 1989) over two steps: a stream's clock says how far it knows each
// stream to have come. An earlier use of bytes is ordered before a later one on
// the other stream when the later one's clock has passed it. Two steps are
// enough: streams are queues, so what is ordered before some use in the next
// step is ordered before the same use in all later ones.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>
#include <deque>

namespace partita::check {

Timeline timelineOf(const Phase &phase) {
  Timeline result;
  std::array<Clock, kStreams> clocks = {};
  std::map<std::int64_t, Clock> events;
  auto join = [](Clock &into, const Clock &from) {
    for (int s = 0; s < kStreams; ++s)
      into[s] = std::max(into[s], from[s]);
  };
  for (int step = 0; step < 2; ++step) {
    for (std::size_t i = 0; i < phase.actions.size(); ++i) {
      const Action &action = phase.actions[i];
      Clock &clock = clocks[action.stream];
      switch (action.kind) {
      case ActionKind::record:
        events[action.event] = clock;
        break;
      case ActionKind::wait:
        // It waits for the latest record, and for nothing before the first.
        join(clock, events[action.event]);
        break;
      case ActionKind::launch:
      case ActionKind::call: {
        Item item;
        item.action = static_cast<int>(i);
        item.step = step;
        item.stream = action.stream;
        item.before = clock;
        item.time = ++clock[action.stream];
        result.items.push_back(item);
        break;
      }
      }
    }
    result.atEnd[step] = clocks[0];
    // The host issues the next step when compute has ended.
    join(clocks[1], clocks[0]);
  }
  return result;
}

namespace {

class StreamCheck {
public:
  StreamCheck(const RankClass &in, const Phase &phase, Report &report)
      : in(in), phase(phase), report(report) {}

  void run() {
    Timeline timeline = timelineOf(phase);
    int step = 0;
    for (const Item &item : timeline.items) {
      if (item.step != step)
        readResults(step++, timeline);
      const Action &action = phase.actions[item.action];
      if (action.kind == ActionKind::call) {
        use(item, action.buffer, true);
        continue;
      }
      for (int buffer : action.reads)
        use(item, buffer, false);
      for (int buffer : action.writes)
        use(item, buffer, true);
    }
    readResults(1, timeline);
  }

private:
  struct Use {
    Bytes bytes;
    bool isWrite = false;
    int action = 0;
    int step = 0;
    int buffer = 0;
    std::int64_t time = 0;
  };

  void use(const Item &item, int buffer, bool isWrite) {
    Use own{phase.buffers[buffer].bytes,
            isWrite,
            item.action,
            item.step,
            buffer,
            item.time};
    if (own.bytes.size() == 0)
      return;
    // A clock never goes back: what it has passed is ordered for good.
    int other = 1 - item.stream;
    std::deque<Use> &pending = uses[other];
    while (!pending.empty() && pending.front().time <= item.before[other])
      pending.pop_front();
    for (const Use &earlier : pending)
      if (earlier.bytes.overlaps(own.bytes) && (earlier.isWrite || isWrite))
        return refuse(earlier, own, item.stream);
    uses[item.stream].push_back(own);
  }

  std::string useText(const Use &use, int stream) const {
    return (use.action == kHost ? "the host" : actionText(use.action)) +
           (use.isWrite ? " writes '" : " reads '") +
           phase.buffers[use.buffer].name + "'" +
           (use.step ? " in the next step" : "") + " on " +
           kStreamNames[stream];
  }

  std::string actionText(int index) const {
    const Action &action = phase.actions[index];
    std::string text = action.name;
    if (action.kind == ActionKind::call)
      text = "call " + std::to_string(action.index) + " '" + action.label + "'";
    else if (!action.layer.empty())
      text += " of " + action.layer;
    if (!action.isLoad())
      text = "action " + std::to_string(action.number) + " (" + text + ")";
    const std::string &run = phase.runOf(index).name;
    return run.empty() ? text : text + " in " + run;
  }

  void refuse(const Use &earlier, const Use &later, int stream) {
    const Bytes &a = earlier.bytes, &b = later.bytes;
    if (!reported.insert({earlier.action, later.action}).second)
      return;
    report.add(
        {"the streams race for bytes of the arena",
         placeOf(in, &phase,
                 later.action == kHost ? earlier.action : later.action) +
             ", " +
             in.describe({std::max(a.begin, b.begin), std::min(a.end, b.end)}),
         useText(earlier, 1 - stream) + "; " + useText(later, stream),
         "an event recorded on " + std::string(kStreamNames[1 - stream]) +
             " after the first use, and a wait for it on " +
             kStreamNames[stream] + " before the second",
         earlier.step != later.step
             ? "the next step begins before the communication of this one "
               "ends: wait for its event with \"previous\""
             : "add the wait, or give one of the two bytes of its own"});
  }

  /// After a step the host reads the results, when compute has ended.
  void readResults(int step, const Timeline &timeline) {
    const Clock &clock = timeline.atEnd[step];
    for (std::size_t b = 0; b < phase.buffers.size(); ++b)
      if (phase.buffers[b].purpose == Purpose::result)
        use({kHost, step, 0, clock[0], clock}, static_cast<int>(b), false);
  }

  static constexpr int kHost = -1;

  const RankClass &in;
  const Phase &phase;
  Report &report;
  /// The uses of each stream that the other one has not waited for.
  std::array<std::deque<Use>, kStreams> uses;
  std::set<std::pair<int, int>> reported;
};

} // namespace

void checkEvents(const RankClass &in, const Phase &phase, Report &report) {
  std::map<std::int64_t, int> recorded;
  auto refuse = [&](int action, const std::string &what,
                    const std::string &found, const std::string &expected) {
    report.add({what,
                placeOf(in, &phase, action) + ", event " +
                    std::to_string(phase.actions[action].event),
                found, expected,
                "an event is recorded at one place; a wait comes after it, or "
                "is marked \"previous\""});
  };
  std::set<std::int64_t> all;
  for (const Action &action : phase.actions)
    if (action.kind == ActionKind::record)
      all.insert(action.event);
  for (std::size_t i = 0; i < phase.actions.size(); ++i) {
    const Action &action = phase.actions[i];
    int at = static_cast<int>(i);
    bool isRecorded = recorded.count(action.event) != 0;
    if (action.kind == ActionKind::record) {
      if (isRecorded)
        refuse(at, "an event is recorded twice",
               "a second record, after that of action " +
                   std::to_string(recorded[action.event]),
               "one record");
      recorded[action.event] = action.number;
    }
    if (action.kind != ActionKind::wait)
      continue;
    if (!all.count(action.event))
      refuse(at, "a stream waits for an event that is never recorded",
             "no record", "a record");
    else if (!action.isPrevious && !isRecorded)
      refuse(at, "a stream waits for an event before it is recorded",
             "the record comes later", "the record first");
    else if (action.isPrevious && isRecorded)
      refuse(at,
             "a wait for the previous step's mark stands behind the "
             "record",
             "the record of this step comes first",
             "the record later in the step");
  }
}

void checkStreams(const RankClass &in, const Phase &phase, Report &report) {
  StreamCheck(in, phase, report).run();
}

} // namespace partita::check
