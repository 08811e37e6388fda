//===- CheckStaging.cpp - Coherence of host and device --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The device caches buffers of the host arena. This follows, byte by byte and
// in the order of issue, who has the current value. `checkStreams` proves that
// the streams keep that order wherever it matters.
//
//===----------------------------------------------------------------------===//

#include "tools/check/Checks.h"
#include "tools/check/Values.h"
#include <utility>

namespace partita::check {
namespace {

class StagingCheck {
public:
  StagingCheck(const RankClass &in, const Phase &phase, Report &report)
      : in(in), phase(phase), report(report) {
    homes.write({kHostArena, kHostArena + in.host}, {});
    device.write({0, in.arena}, {});
  }

  void run() {
    walkTimeline(
        phase, [&](const Item &each) { visit(each); },
        [&](int, const Clock &clock) { finishStep(clock); });
  }

private:
  /// Where the current value of a host byte is.
  struct Home {
    bool isCurrent = true;
    /// The distance from its copy on the device; 0 if it has none.
    std::int64_t shift = 0;
    /// The buffer through which it was last written.
    const Buffer *writer = nullptr;
  };

  /// What a device byte holds.
  struct Content {
    /// The distance to the host byte of which it is a copy; 0 if it is none.
    std::int64_t shift = 0;
    bool isStale = false;
    const Buffer *buffer = nullptr;
    int step = 0;
  };

  void visit(const Item &next) {
    item = next;
    const Action &action = *item.action;
    issued[item.stream] = item.time;
    if (action.kind == ActionKind::copy)
      return copy(phase.buffers[action.copied], action.staged.front());
    for (const Message &message : action.messages)
      for (const Mailbox &mailbox : phase.mailboxesOf(message)) {
        const Buffer &buffer = phase.buffers[mailbox.buffer];
        use(buffer, buffer.bytesFor(item.call->batch + message.batch, 0), -1,
            !message.isSend);
      }
    std::vector<int> operands = action.operands();
    for (bool isWrite : {false, true})
      for (std::size_t i = 0; i < operands.size(); ++i) {
        const Buffer &buffer = phase.buffers[operands[i]];
        std::int64_t staged = action.staged.empty() ? -1 : action.staged[i];
        if (isWrite ? i >= action.reads.size()
                    : readsOperand(action, i, staged >= 0))
          use(buffer, in.homeOf(buffer, *item.call), staged, isWrite);
      }
    if (!action.staged.empty())
      checkApart(operands);
  }

  /// A staged output goes back as a whole, so it must be current where the
  /// launch may leave some of it alone.
  static bool readsOperand(const Action &action, std::size_t i, bool isStaged) {
    return action.kind == ActionKind::call || i < action.reads.size() ||
           action.addsTo(i - action.reads.size()) ||
           (isStaged &&
            (!action.parts.empty() || action.name == kScaleMixedKernel));
  }

  /// Staging must not make operands overlap that live apart.
  void checkApart(const std::vector<int> &operands) {
    ByteMap<std::int64_t> shifts;
    for (std::size_t i = 0; i < operands.size(); ++i) {
      const Buffer &buffer = phase.buffers[operands[i]];
      Bytes home = in.homeOf(buffer, *item.call);
      std::int64_t staged = item.action->staged[i];
      std::int64_t shift = staged < 0 ? 0 : home.begin - staged;
      for (const auto &piece : shifts.in(home.movedBy(-shift)))
        if (piece.bytes.size() > 0 && *piece.value != shift)
          refuse("two operands are staged on the same bytes", buffer,
                 "at " + in.describe(piece.bytes), "bytes of its own");
      shifts.write(home.movedBy(-shift), shift);
    }
  }

  bool isPlaced(const Buffer &buffer, const Bytes &home, std::int64_t staged) {
    if (hasFailed || home.size() == 0)
      return false;
    if (home.begin >= kHostArena && staged < 0)
      refuse("the device uses the host arena", buffer,
             "at " + in.describe(home), "a staged copy");
    else if (staged >= 0 &&
             (home.begin < kHostArena || staged < in.persistent ||
              staged + home.size() > in.arena))
      refuse("a buffer is staged where it cannot be", buffer,
             "at " + in.describe({staged, staged + home.size()}),
             "a buffer of the host within " +
                 in.describe({in.persistent, in.arena}));
    return !hasFailed;
  }

  void use(const Buffer &buffer, const Bytes &home, std::int64_t staged,
           bool isWrite) {
    if (!isPlaced(buffer, home, staged))
      return;
    std::int64_t shift = staged < 0 ? 0 : home.begin - staged;
    if (!isWrite)
      return read(buffer, home, shift);
    device.write(home.movedBy(-shift), {shift, false, &buffer, item.step});
    if (shift != 0)
      homes.write(home, {false, shift, &buffer});
  }

  void read(const Buffer &buffer, const Bytes &home, std::int64_t shift) {
    device.forEach(home.movedBy(-shift), [&](const Bytes &at,
                                             const Content &content) {
      // The gaps between the values of a joint collective hold anything.
      if (shift == 0 && buffer.purpose == Purpose::bucket &&
          content.step < item.step)
        return;
      if (content.shift != shift)
        refuse(shift == 0 ? "a staged buffer has overwritten another"
               : item.stream == kDownload
                   ? "a buffer is reused before it has left"
                   : "a buffer is read before its copy has arrived",
               buffer,
               "is not at " + in.describe(at) +
                   (content.buffer ? ", where '" + content.buffer->name + "' is"
                                   : ""),
               "an upload or a write of it, and no other since");
      else if (content.isStale)
        refuse("the host's copy of a buffer is stale", buffer,
               "was uploaded while the device had a newer value",
               "a download after its last write");
    });
    homes.forEach(home, [&](const Bytes &, const Home &state) {
      if (state.shift != shift)
        refuse("the device's copy of a buffer is stale", buffer,
               "has been staged elsewhere since", "the latest copy");
    });
  }

  void copy(const Buffer &buffer, std::int64_t staged) {
    Bytes home = in.homeOf(buffer, *item.call);
    if (!isPlaced(buffer, home, staged))
      return;
    std::int64_t shift = home.begin - staged;
    if (item.stream == kDownload) {
      read(buffer, home, shift);
      return homes.write(home, {true, shift});
    }
    homes.update(home, [&](const Bytes &piece, Home &state) {
      device.write(piece.movedBy(-shift),
                   {shift, !state.isCurrent, &buffer, item.step});
      state.shift = shift;
    });
  }

  /// Between steps the host reads results on the device, and state where it
  /// lives.
  void finishStep(const Clock &clock) {
    item.action = nullptr;
    for (const Buffer &buffer : phase.buffers)
      if (buffer.purpose == Purpose::result)
        use(buffer, buffer.bytes, -1, /*isWrite=*/false);
    homes.forEach({kHostArena, kHostArena + in.host}, [&](const Bytes &at,
                                                          const Home &state) {
      if (!state.isCurrent && (at.begin < in.persistentEnd(at) ||
                               state.writer->purpose != Purpose::temporary))
        refuse("the host's copy of a buffer is stale", *state.writer,
               "is newer on the device at the end",
               "a download after its last write");
    });
    for (int stream : {kUpload, kDownload})
      if (clock[stream] < issued[stream] && !std::exchange(hasFailed, true))
        report.add({"a copy outlasts its step", placeOf(in, &phase),
                    std::string("no wait for the last ") + kStreamNames[stream],
                    "one on the compute stream", "compile again"});
  }

  /// Reports only the first fault, of which the others would follow.
  void refuse(const char *what, const Buffer &buffer, const std::string &found,
              const std::string &expected) {
    if (std::exchange(hasFailed, true))
      return;
    std::string where = placeOf(in, &phase);
    if (item.action)
      where += ", " + placeInPhase(phase, *item.action, *item.call);
    report.add({what, where, "'" + buffer.name + "' " + found, expected,
                "compile again"});
  }

  const RankClass &in;
  const Phase &phase;
  Report &report;
  Item item;
  Clock issued = {};
  ByteMap<Home> homes;
  ByteMap<Content> device;
  bool hasFailed = false;
};

} // namespace

void checkStaging(const RankClass &in, const Phase &phase, Report &report) {
  if (in.host > 0)
    StagingCheck(in, phase, report).run();
}

} // namespace partita::check
