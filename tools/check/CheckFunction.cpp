//===- CheckFunction.cpp - The calls of a function stand alone ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The other proofs see a function as one step: its forward call, and then its
// backward call. A caller may run other calls between the two, or leave the
// second out, and passes other tensors each time. This file proves that the
// outcome is the same, because the calls meet only in the block of saved
// values:
//
//   memory          forward call     backward call
//   inputs          read             -
//   outputs         written          -
//   weights         read, written    read, unless the forward call writes them
//   gradients       -                those of outputs read, the others written
//   saved block     used             used
//   temporaries     each call reads only what it has written itself
//
//===----------------------------------------------------------------------===//

#include "Checks.h"
#include "Values.h"

#include <algorithm>
#include <utility>

namespace partita::check {

namespace {

class FunctionCheck {
public:
  FunctionCheck(const RankClass &in, const Phase &step, Report &report)
      : in(in), step(step), report(report) {}

  void run() {
    for (const Buffer &buffer : step.buffers)
      checkPlace(buffer);
    for (const FragmentCall &each : step.issued) {
      call = &each;
      const Fragment &fragment = step.fragments[each.fragment];
      checkStreamsOf(fragment);
      temporaries = {};
      for (int i = fragment.begin; i < fragment.end && isGood; ++i)
        checkAction(step.stated[i], fragment.kind);
    }
  }

private:
  void refuse(const std::string &what, const Action *action,
              const std::string &found, const std::string &expected) {
    if (!std::exchange(isGood, false))
      return;
    report.add({what,
                placeOf(in, &step) +
                    (action ? ", " + placeInPhase(step, *action, *call) : ""),
                found, expected, "compile again"});
  }

  static bool isCallers(const Buffer &buffer) {
    return buffer.purpose == Purpose::input ||
           buffer.purpose == Purpose::variable ||
           buffer.purpose == Purpose::result;
  }

  Bytes block() const { return {in.persistent, in.persistent + in.saved}; }

  /// Each of the caller's tensors, the block and the temporaries lie in memory
  /// of their own, so no buffer may span two of them.
  void checkPlace(const Buffer &buffer) {
    if (buffer.bytes.size() == 0)
      return;
    bool isInPlace =
        block().contains(buffer.bytes) || buffer.bytes.begin >= block().end;
    if (isCallers(buffer)) {
      isInPlace = buffer.bytes.end <= in.persistent;
      tensors.forEach(buffer.bytes, [&](const Bytes &, const Buffer *other) {
        isInPlace = isInPlace && other->bytes == buffer.bytes &&
                    other->purpose == buffer.purpose &&
                    other->name == buffer.name &&
                    other->isCallersGradient == buffer.isCallersGradient;
      });
      tensors.write(buffer.bytes, &buffer);
    }
    if (!isInPlace)
      refuse("a buffer lies in another's memory", nullptr,
             "'" + buffer.name + "' at " + in.describe(buffer.bytes),
             "bytes of its own below " + std::to_string(in.persistent) +
                 " for each of the caller's tensors, and other buffers within "
                 "the saved block or after it");
  }

  /// The caller orders a call by the compute stream alone. So the comm stream
  /// must start after the beginning of the call, and end before its end.
  void checkStreamsOf(const Fragment &fragment) {
    // Time 1 of the compute stream is the beginning of the call.
    std::array<Clock, kStreams> clocks = {Clock{1}};
    std::map<std::int64_t, Clock> events;
    const Action *last = nullptr;
    for (int i = fragment.begin; i < fragment.end; ++i) {
      const Action &action = step.stated[i];
      Clock &clock = clocks[action.stream];
      if (action.kind == ActionKind::record) {
        events[action.event] = clock;
      } else if (action.kind == ActionKind::wait) {
        for (int s = 0; s < kStreams; ++s)
          clock[s] = std::max(clock[s], events[action.event][s]);
      } else if (action.stream != 0) {
        if (clock[0] == 0)
          refuse("communication may start before its call", &action,
                 "no wait for the compute stream",
                 "a wait for an event that this call has recorded there");
        ++clock[action.stream];
        last = &action;
      }
    }
    for (int s = 1; s < kStreams; ++s)
      if (clocks[0][s] < clocks[s][s])
        refuse("a call ends before its communication", last,
               "no wait for it on the compute stream",
               "both streams joined at the end of each call");
  }

  void checkAction(const Action &action, FragmentKind kind) {
    if (kind != FragmentKind::forward && kind != FragmentKind::backward) {
      refuse("a function has work outside its two calls", &action,
             "an action in another fragment", "forward and backward only");
      return;
    }
    const bool isBackward = kind == FragmentKind::backward;
    for (const int index : action.reads)
      checkUse(action, step.buffers[index], isBackward, /*writes=*/false);
    if (action.kind == ActionKind::call)
      for (const bool writes : {false, true})
        checkUse(action, step.buffers[action.buffer], isBackward, writes);
    for (const int index : action.writes)
      checkUse(action, step.buffers[index], isBackward, /*writes=*/true);
  }

  void checkUse(const Action &action, const Buffer &buffer, bool isBackward,
                bool writes) {
    if (buffer.bytes.size() == 0 || block().contains(buffer.bytes))
      return;
    const std::string found =
        (writes ? "a write of '" : "a read of '") + buffer.name + "'";
    if (!isCallers(buffer))
      checkTemporary(action, buffer, writes, found);
    else if (writes && buffer.purpose == Purpose::input)
      refuse("a call overwrites its argument", &action, found,
             "arguments that keep their values");
    else if (!isBackward && buffer.isCallersGradient)
      refuse("the forward call uses a gradient", &action, found,
             "gradients in the backward call only");
    else if (isBackward && !buffer.isCallersGradient &&
             (buffer.purpose != Purpose::variable || writes ||
              changed.contains(buffer.name)))
      refuse("the backward call uses a tensor of the forward call", &action,
             found, "gradients, unchanged weights and the saved block only");
    else if (writes && buffer.purpose == Purpose::variable)
      changed.insert(buffer.name);
  }

  void checkTemporary(const Action &action, const Buffer &buffer, bool writes,
                      const std::string &found) {
    // A bucket has gaps. Its members are checked where they are used.
    if (buffer.purpose == Purpose::bucket)
      return;
    if (writes)
      temporaries.write(buffer.bytes, true);
    else if (temporaries.firstGap(buffer.bytes) < buffer.bytes.end)
      refuse("a call reads a temporary that it has not written", &action, found,
             "a place in the saved block for what the other call leaves");
  }

  const RankClass &in;
  const Phase &step;
  Report &report;
  bool isGood = true;
  const FragmentCall *call = nullptr;
  ByteMap<const Buffer *> tensors;
  /// The bytes that the current call has written.
  ByteMap<bool> temporaries;
  /// The variables that the forward call writes.
  std::set<std::string> changed;
};

} // namespace

void checkFunction(const RankClass &in, const Phase &step, Report &report) {
  FunctionCheck(in, step, report).run();
}

} // namespace partita::check
