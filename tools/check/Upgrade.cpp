//===- Upgrade.cpp - Older forms of a certificate -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Upgrade.h"
#include "Json.h"

#include <algorithm>

namespace partita::check {

void scheduleWhole(Phase &phase, std::vector<InputShare> inputs,
                   std::int64_t trips) {
  auto end = static_cast<int>(phase.actions.size());
  phase.fragments = {{"", FragmentKind::forward, 0, end, std::move(inputs)},
                     {"", FragmentKind::backward, end, end, {}}};
  phase.schedule = {{{{0}, {1}}, trips}};
}

/// Appends a fragment in which each stream waits for the other, as the host of
/// version 1 did around every micro-batch but the last.
static int addDrain(Phase &step, FragmentKind kind, std::int64_t &event) {
  auto begin = static_cast<int>(step.actions.size());
  for (int stream = 0; stream < kUpload; ++stream, ++event)
    for (ActionKind what : {ActionKind::record, ActionKind::wait}) {
      Action &action = step.actions.emplace_back();
      action.kind = what;
      action.stream = what == ActionKind::record ? stream : 1 - stream;
      action.event = event;
    }
  step.fragments.push_back(
      {"", kind, begin, static_cast<int>(step.actions.size()), {}});
  return static_cast<int>(step.fragments.size()) - 1;
}

void foldAccumulatePhase(RankClass &in, std::size_t offset) {
  auto named = [](const char *name) {
    return [name](const Phase &phase) { return phase.name == name; };
  };
  auto loop =
      std::find_if(in.phases.begin(), in.phases.end(), named(kAccumulatePhase));
  if (loop == in.phases.end())
    return;
  auto step = std::find_if(loop, in.phases.end(), named("step"));
  if (step == in.phases.end() || step->fragments.empty() ||
      !step->fragments[0].name.empty())
    throw Refusal{offset, "phase \"accumulate\" needs a phase \"step\" "
                          "without a schedule after it"};
  // The step keeps its numbers, by which the class's parameters refer to it.
  std::int64_t firstEvent = 0;
  for (const Action &action : step->actions)
    firstEvent = std::max(firstEvent, action.event + 1);
  std::int64_t freeEvent = firstEvent;
  auto firstBuffer = static_cast<int>(step->buffers.size());
  step->buffers.insert(step->buffers.end(), loop->buffers.begin(),
                       loop->buffers.end());
  Fragment body = loop->fragments[0];
  body.name = kAccumulatePhase;
  body.begin = static_cast<int>(step->actions.size());
  body.end += body.begin;
  for (Action &action : loop->actions) {
    for (auto *list : {&action.reads, &action.writes})
      for (int &buffer : *list)
        buffer += firstBuffer;
    if (action.buffer >= 0)
      action.buffer += firstBuffer;
    if (action.event >= 0)
      freeEvent = std::max(freeEvent, (action.event += firstEvent) + 1);
    step->actions.push_back(std::move(action));
  }
  auto forward = static_cast<int>(step->fragments.size());
  step->fragments.push_back(std::move(body));
  if (std::int64_t trips = loop->schedule[0].trips; trips > 0) {
    int prologue = addDrain(*step, FragmentKind::prologue, freeEvent);
    int backward = addDrain(*step, FragmentKind::backward, freeEvent);
    step->schedule = {{{{prologue}}},
                      {{{forward}, {backward}}, trips, /*isLoop=*/true},
                      {{{0, trips}, {1, trips}}}};
  }
  in.phases.erase(loop);
}

void inferSubject(Action &call) {
  // Of "A reads B" and "values of A" it is A. A rank without a shard of B may
  // name what stands for it.
  const std::string values = "values of ";
  call.subject = call.label.compare(0, values.size(), values) == 0
                     ? call.label.substr(values.size())
                     : call.label.substr(0, call.label.find(" reads "));
}

} // namespace partita::check
