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

namespace {

class TimelineWalk {
public:
  TimelineWalk(const Phase &phase,
               const std::function<void(const Item &)> &visit)
      : phase(phase), visit(visit) {}

  /// Returns what the compute stream knows at the end of the step.
  Clock runStep(int number) {
    step = number;
    transfers.clear();
    lastTransfer = {};
    phase.forEachIssued([&](const Action &action, const FragmentCall &call) {
      issue(action, call);
    });
    // The host issues the next step when compute has ended.
    for (Clock &clock : clocks)
      join(clock, clocks[0]);
    return clocks[0];
  }

private:
  static void join(Clock &into, const Clock &from) {
    for (int s = 0; s < kStreams; ++s)
      into[s] = std::max(into[s], from[s]);
  }

  void issue(const Action &action, const FragmentCall &call) {
    Clock &clock = clocks[action.stream];
    switch (action.kind) {
    case ActionKind::record:
      events[action.event] = clock;
      return;
    case ActionKind::wait:
      // It waits for the latest record, and for nothing before the first.
      return join(clock, events[action.event]);
    case ActionKind::await:
      return await(action.channel, call.batch);
    case ActionKind::transfer:
      return transfer(action, call);
    case ActionKind::launch:
    case ActionKind::call:
    case ActionKind::copy:
      return addItem(action, call);
    }
  }

  void addItem(const Action &action, const FragmentCall &call) {
    Clock &clock = clocks[action.stream];
    visit(
        {&action, &call, step, action.stream, clock[action.stream] + 1, clock});
    ++clock[action.stream];
  }

  /// A transfer begins once the compute stream has come this far.
  void transfer(const Action &action, const FragmentCall &call) {
    if (action.messages.empty())
      return;
    join(clocks[1], clocks[0]);
    addItem(action, call);
    lastTransfer = clocks[1];
    for (const Message &message : action.messages)
      for (const Mailbox &mailbox : phase.mailboxesOf(message))
        transferOf(mailbox, message.batch + call.batch) = lastTransfer;
  }

  void await(std::int64_t channel, std::int64_t batch) {
    if (channel < 0)
      return join(clocks[0], lastTransfer);
    if (auto it = phase.channels.find(channel); it != phase.channels.end())
      for (const Mailbox &mailbox : it->second.mailboxes)
        join(clocks[0], transferOf(mailbox, batch));
  }

  /// Returns the end of the latest transfer in the slot of a micro-batch.
  Clock &transferOf(const Mailbox &mailbox, std::int64_t batch) {
    return transfers[{mailbox.buffer,
                      phase.buffers[mailbox.buffer].bytesFor(batch, 0).begin}];
  }

  const Phase &phase;
  const std::function<void(const Item &)> &visit;
  int step = 0;
  std::array<Clock, kStreams> clocks = {};
  std::map<std::int64_t, Clock> events;
  /// Of this step, by mailbox and first byte.
  std::map<std::pair<int, std::int64_t>, Clock> transfers;
  Clock lastTransfer = {};
};

class StreamCheck {
public:
  StreamCheck(const RankClass &in, const Phase &phase, Report &report)
      : in(in), phase(phase), report(report) {}

  void run() {
    walkTimeline(
        phase, [&](const Item &item) { visit(item); },
        [&](int step, const Clock &clock) { readResults(step, clock); });
  }

private:
  struct Use {
    Bytes bytes;
    bool isWrite = false;
    /// Null for the host.
    const Action *action = nullptr;
    const FragmentCall *call = nullptr;
    int step = 0;
    int buffer = 0;
    std::int64_t time = 0;
  };

  void visit(const Item &item) {
    const Action &action = *item.action;
    std::int64_t batch = item.call->batch;
    std::size_t operand = 0;
    auto useNext = [&](int buffer, bool isWrite) {
      std::int64_t staged =
          action.staged.empty() ? -1 : action.staged[operand++];
      if (staged < 0)
        return use(item, buffer, batch, isWrite);
      useBytes(item, buffer,
               {staged, staged + in.homeOf(phase.buffers[buffer]).size()},
               isWrite);
    };
    if (action.kind == ActionKind::call)
      useNext(action.buffer, true);
    for (int buffer : action.reads)
      useNext(buffer, false);
    for (int buffer : action.writes)
      useNext(buffer, true);
    if (action.kind == ActionKind::copy) {
      useNext(action.copied, action.stream == kUpload);
      use(item, action.copied, batch, action.stream == kDownload);
    }
    if (action.kind == ActionKind::transfer)
      visitTransfer(item);
  }

  void visitTransfer(const Item &item) {
    std::size_t first = uses[item.stream][0].size();
    for (const Message &message : item.action->messages)
      for (const Mailbox &mailbox : phase.mailboxesOf(message))
        use(item, mailbox.buffer, message.batch + item.call->batch,
            !message.isSend);
    // The messages of a transfer progress together, so they race too.
    std::deque<Use> &pending = uses[item.stream][0];
    std::vector<Use> own(pending.begin() + static_cast<std::ptrdiff_t>(first),
                         pending.end());
    for (auto a = own.begin(); a != own.end(); ++a)
      for (auto b = own.begin(); b != a; ++b)
        if (isConflict(*a, *b))
          return report.add(
              {"the messages of a transfer race for bytes", placeOfUse(*a),
               "'" + phase.buffers[a->buffer].name + "' on '" +
                   phase.buffers[b->buffer].name + "'",
               "bytes of its own for what is received", "compile again"});
  }

  static bool isConflict(const Use &a, const Use &b) {
    return a.bytes.overlaps(b.bytes) && (a.isWrite || b.isWrite);
  }

  void use(const Item &item, int buffer, std::int64_t batch, bool isWrite) {
    useBytes(
        item, buffer,
        phase.buffers[buffer].bytesFor(batch, item.call ? item.call->slot : 0),
        isWrite);
  }

  void useBytes(const Item &item, int buffer, Bytes bytes, bool isWrite) {
    Use own{bytes,     isWrite, item.action, item.call,
            item.step, buffer,  item.time};
    if (bytes.size() == 0)
      return;
    for (int other = 0; other < in.streams(); ++other) {
      if (other == item.stream)
        continue;
      // A clock never goes back: what it has passed is ordered for good.
      std::deque<Use> &pending = uses[other][item.stream];
      while (!pending.empty() && pending.front().time <= item.before[other])
        pending.pop_front();
      for (const Use &earlier : pending)
        if (isConflict(earlier, own))
          return refuse(earlier, other, own, item.stream);
      uses[item.stream][other].push_back(own);
    }
  }

  std::string placeOfUse(const Use &use) const {
    return placeOf(in, &phase) + ", " +
           placeInPhase(phase, *use.action, *use.call);
  }

  std::string useText(const Use &use, int stream) const {
    return (use.action ? actionText(*use.action, *use.call) : "the host") +
           (use.isWrite ? " writes '" : " reads '") +
           phase.buffers[use.buffer].name + "'" +
           (use.step ? " in the next step" : "") + " on " +
           kStreamNames[stream];
  }

  std::string actionText(const Action &action, const FragmentCall &call) const {
    if (action.kind == ActionKind::transfer)
      return "the " + placeInPhase(phase, action, call);
    std::string text = action.name;
    if (action.kind == ActionKind::call)
      text = "call " + std::to_string(action.index) + " '" + action.label + "'";
    else if (!action.layer.empty())
      text += " of " + action.layer;
    if (!action.isLoad())
      text = "action " + std::to_string(action.number) + " (" + text + ")";
    std::string run = phase.describe(call);
    return run.empty() ? text : text + " in " + run;
  }

  static const char *nameRace(const Use &earlier, int other, const Use &later) {
    if (other >= kUpload && earlier.isWrite && !later.isWrite)
      return "a buffer is read before its copy has arrived";
    if (other >= kUpload && !earlier.isWrite)
      return "a buffer is reused before it has left";
    return "the streams race for bytes of the arena";
  }

  void refuse(const Use &earlier, int other, const Use &later, int stream) {
    const Bytes &a = earlier.bytes, &b = later.bytes;
    if (!reported.insert({earlier.action, later.action}).second)
      return;
    bool isAfterTransfer =
        earlier.action && earlier.action->kind == ActionKind::transfer;
    report.add(
        {nameRace(earlier, other, later),
         placeOfUse(later.action ? later : earlier) + ", " +
             in.describe({std::max(a.begin, b.begin), std::min(a.end, b.end)}),
         useText(earlier, other) + "; " + useText(later, stream),
         isAfterTransfer
             ? "an await of the channel before the second use"
             : "an event recorded on " + std::string(kStreamNames[other]) +
                   " after the first use, and a wait for it on " +
                   kStreamNames[stream] + " before the second",
         earlier.step != later.step && !isAfterTransfer
             ? "the next step begins before the communication of this one "
               "ends: wait for its event with \"previous\""
             : "add the wait, or give one of the two bytes of its own"});
  }

  /// After a step the host reads the results, when compute has ended.
  void readResults(int step, const Clock &clock) {
    for (std::size_t b = 0; b < phase.buffers.size(); ++b)
      if (phase.buffers[b].purpose == Purpose::result)
        use({nullptr, nullptr, step, 0, clock[0], clock}, static_cast<int>(b),
            0, false);
  }

  const RankClass &in;
  const Phase &phase;
  Report &report;
  /// The uses of each stream that a second one has not waited for.
  std::array<std::array<std::deque<Use>, kStreams>, kStreams> uses;
  std::set<std::pair<const Action *, const Action *>> reported;
};

} // namespace

void walkTimeline(const Phase &phase,
                  const std::function<void(const Item &)> &visit,
                  const std::function<void(int, const Clock &)> &atEnd) {
  TimelineWalk walk(phase, visit);
  for (int step = 0; step < 2; ++step) {
    Clock clock = walk.runStep(step);
    if (atEnd)
      atEnd(step, clock);
  }
}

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
