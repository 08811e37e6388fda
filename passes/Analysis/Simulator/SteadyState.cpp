//===- SteadyState.cpp - Extrapolates the trips of long loops -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// In its steady state a loop looks the same after every trip, so skipping
// trips only shifts in time whatever the loop has in flight. The engine times
// the last simulated trip on every stream; the slowest one sets the pace. It
// then pauses all classes that run the loop in lockstep for as long as the
// skipped trips take. A reduce-scatter of the loop resumes afterwards, while
// other classes go on, and so does a comm stream that the loop does not use.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/SimEngine.h"
#include "llvm/ADT/IntEqClasses.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::cost {

void SimEngine::groupLoops() {
  std::vector<std::pair<size_t, size_t>> classAndLoop;
  llvm::IntEqClasses coupled;
  // By loop and communicator, the first entry of `classAndLoop` that uses it.
  llvm::DenseMap<std::pair<size_t, size_t>, unsigned> firstUser;
  for (auto [c, program] : llvm::enumerate(classes))
    for (auto [number, loop] : llvm::enumerate(program.loops)) {
      auto own = unsigned(classAndLoop.size());
      classAndLoop.emplace_back(c, number);
      coupled.grow(own + 1);
      for (size_t i = loop.begin; i < loop.end; ++i)
        if (auto call = communicators.find(&program.step[i]);
            call != communicators.end())
          coupled.join(
              own,
              firstUser.try_emplace({number, call->second}, own).first->second);
    }
  coupled.compress();
  loopGroups.resize(coupled.getNumClasses());
  for (auto [i, entry] : llvm::enumerate(classAndLoop)) {
    loopGroups[coupled[unsigned(i)]].loop = entry.second;
    addLaps(entry.first, coupled[unsigned(i)]);
  }
}

void SimEngine::addLaps(size_t c, size_t group) {
  LoopGroup &joined = loopGroups[group];
  joined.classes.push_back(c);
  const SimLoop &loop = classes[c].loops[joined.loop];
  // No copy outlives its fragment, so copies have no pace of their own.
  std::array<size_t, 2> last = {kNone, kNone};
  for (size_t i = loop.begin; i < loop.end; ++i)
    if (auto stream = size_t(classes[c].step[i].stream); stream < last.size())
      last[stream] = i;
  joined.usesComm |= last[commFlow] != kNone;
  // A comm stream that works only while it is awaited has no pace of its own.
  if (!classes[c].overlaps)
    last[commFlow] = kNone;
  for (size_t action : last)
    if (action != kNone) {
      players[c].laps.push_back(
          {action - (loop.end - loop.begin), action, group});
      ++joined.laps;
    }
}

/// Called when an action ends. The end of a group's last lap pauses the group.
void SimEngine::timeLaps(size_t c, size_t action) {
  for (Lap &lap : players[c].laps) {
    if (action == lap.from)
      lap.since = now;
    if (action != lap.to)
      continue;
    LoopGroup &group = loopGroups[lap.group];
    group.tripSeconds = std::max(group.tripSeconds, now - lap.since);
    if (++group.ended < group.laps)
      continue;
    for (size_t member : group.classes)
      pause(member, group);
    group.ended = 0;
    group.tripSeconds = 0;
  }
}

void SimEngine::pause(size_t c, const LoopGroup &group) {
  Player &player = players[c];
  double seconds =
      double(classes[c].loops[group.loop].skipped) * group.tripSeconds;
  auto delay = [&](size_t flow) {
    if (flows[flow].isActive)
      reschedule(flow, flows[flow].rate, now + seconds);
  };
  delay(flowOf(c, hostFlow));
  for (size_t stream : {computeFlow, commFlow, uploadFlow, downloadFlow}) {
    if (stream == commFlow && !group.usesComm)
      continue;
    player.queues[stream].isPaused = true;
    delay(flowOf(c, stream));
    // The first member of a collective delays it for all.
    for (size_t call : player.calls)
      if (isUnderWay(call) && flows[flowOfCall(call)].updated <= now &&
          llvm::any_of(calls[call].members, [&](const Member &member) {
            return member.inClass == c && member.stream == stream;
          })) {
        calls[call].met += seconds;
        delay(flowOfCall(call));
      }
  }
  player.pauseSeconds = seconds;
  start(flowOf(c, skipFlow), seconds);
  touch(c);
  if (isMeasured(player.step))
    options.onDone({c, classes[c].step.size() + group.loop, nullptr, now, now,
                    now + seconds, 0});
}

/// The pause counts neither for an action that it has interrupted nor for a lap
/// of the next loop.
void SimEngine::resume(size_t c) {
  Player &player = players[c];
  for (Queue &queue : player.queues)
    if (std::exchange(queue.isPaused, false) && queue.since >= 0)
      queue.since += player.pauseSeconds;
  for (Lap &lap : player.laps)
    lap.since += player.pauseSeconds;
}

} // namespace partita::cost
