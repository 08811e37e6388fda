//===- ScheduleReader.cpp - Fragments, schedules and transfers ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ScheduleReader.h"

#include <algorithm>

namespace partita::check {

namespace {

class ScheduleReader {
public:
  ScheduleReader(const RankClass &of, Phase &phase)
      : stages(of.stages), phase(phase) {}

  void readFragments(const Json &list, const InputReader &readInputs) {
    const char *const names[] = {"prologue", "forward",      "backward",
                                 "update",   "last_forward", "last_backward",
                                 "weights",  "last_weights"};
    using Kind = FragmentKind;
    const Kind kinds[] = {Kind::prologue, Kind::forward, Kind::backward,
                          Kind::update,   Kind::forward, Kind::backward,
                          Kind::weights,  Kind::weights};
    auto size = static_cast<std::int64_t>(phase.actions.size());
    std::string rule = "the fragments must cover the " + std::to_string(size) +
                       " actions in order, each action once";
    int end = 0;
    for (const Json &entry :
         require(list, Json::Kind::array, "\"fragments\"").elements) {
      Members members(entry, "a fragment");
      Fragment fragment;
      fragment.kind = kinds[members.choice("fragment", names)];
      fragment.name = members.string("fragment");
      fragment.isLast = fragment.name.starts_with("last_");
      if (fragment.kind == Kind::weights && stages.empty())
        refuse(entry, "only a pipeline defers weight gradients");
      if (fragment.takesMicroBatch() && !stages.empty()) {
        fragment.stage = readStage(members);
        fragment.isOfFirstStage = fragment.stage == stages.front();
      }
      if (!numbers.try_emplace({fragment.name, fragment.stage}, numbers.size())
               .second)
        refuse(entry, "fragment \"" + fragment.name + "\" is given twice");
      const std::vector<Json> &range = members.list("actions");
      if (range.size() != 2)
        refuse(members.take("actions"),
               "actions [begin, end] must have 2 numbers");
      std::int64_t begin = readNumber(range[0], "actions [begin, end]");
      std::int64_t next = readNumber(range[1], "actions [begin, end]");
      if (begin != end || next < end || next > size)
        refuse(members.take("actions"), rule);
      fragment.begin = end;
      fragment.end = end = static_cast<int>(next);
      if (fragment.loadsInputs())
        fragment.inputs = readInputs(members.list("inputs"));
      members.finish();
      phase.fragments.push_back(std::move(fragment));
    }
    if (end != size)
      refuse(list, rule);
  }

  void readGroup(const Json &value) {
    Members members(value, "an entry of the schedule");
    CallGroup &group = phase.schedule.emplace_back();
    group.isLoop = members.optional("repeat") != nullptr;
    if (!group.isLoop)
      return group.calls.push_back(readCall(value));
    group.trips =
        members.number("repeat", 0, stages.empty() ? kMaxTrips : kMaxSlots);
    if (!stages.empty())
      group.stride = members.number("stride", 0, kMaxSlots);
    for (const Json &entry : members.list("schedule"))
      group.calls.push_back(readCall(entry));
    members.finish();
  }

private:
  int readStage(Members &members) const {
    std::int64_t stage = members.number("stage");
    if (!std::binary_search(stages.begin(), stages.end(), stage))
      refuse(members.take("stage"), "stage " + std::to_string(stage) +
                                        " lies on other ranks; these have " +
                                        describeStages(stages));
    return static_cast<int>(stage);
  }

  FragmentCall readCall(const Json &value) {
    Members members(value, "an entry of the schedule");
    if (members.optional("repeat"))
      refuse(value, "a \"repeat\" cannot stand in another one");
    FragmentCall call = !stages.empty() && members.optional("transfer")
                            ? addTransfer(readTransfer(members, phase))
                            : readRun(members);
    members.finish();
    return call;
  }

  FragmentCall readRun(Members &members) const {
    std::string name = members.string("run");
    int stage =
        !stages.empty() && members.optional("stage") ? readStage(members) : -1;
    auto found = numbers.find({name, stage});
    if (found == numbers.end())
      refuse(members.take("run"),
             "there is no fragment \"" + name + "\"" +
                 (stage < 0 ? "" : " of " + describeStages({stage})));
    FragmentCall call{found->second};
    if (!phase.fragments[call.fragment].takesMicroBatch())
      return call;
    call.batch =
        members.number("batch", 0, stages.empty() ? kMaxNumber : kMaxSlots - 1);
    if (stages.empty())
      call.slot = members.number("slot", 0, kMaxSlots - 1);
    return call;
  }

  FragmentCall addTransfer(Action transfer) {
    int at = transfer.number = static_cast<int>(phase.actions.size());
    phase.actions.push_back(std::move(transfer));
    phase.fragments.push_back({"", FragmentKind::transfer, at, at + 1, {}});
    return {static_cast<int>(phase.fragments.size()) - 1};
  }

  const std::vector<int> &stages;
  Phase &phase;
  /// The fragments by name and stage.
  std::map<std::pair<std::string, int>, int> numbers;
};

} // namespace

void readSchedule(Members &members, const RankClass &of,
                  const InputReader &readInputs, Phase &phase) {
  phase.isPipelined = !of.stages.empty();
  ScheduleReader reader(of, phase);
  reader.readFragments(members.take("fragments"), readInputs);
  for (const Json &entry : members.list("schedule"))
    reader.readGroup(entry);
}

Action readTransfer(Members &members, const Phase &phase) {
  Action transfer;
  transfer.kind = ActionKind::transfer;
  transfer.name = "transfer";
  transfer.stream = 1;
  for (const Json &entry : members.list("transfer")) {
    const std::vector<Json> &fields =
        require(entry, Json::Kind::array, "a message").elements;
    if (fields.size() != 3 ||
        (fields[0].string != "send" && fields[0].string != "receive"))
      refuse(entry,
             "a message must be [\"send\" or \"receive\", channel, batch]");
    Message message{fields[0].string == "send",
                    readNumber(fields[1], "a channel"),
                    readNumber(fields[2], "a micro-batch", 0, kMaxSlots - 1)};
    if (phase.channels.count(message.channel))
      transfer.messages.push_back(message);
  }
  return transfer;
}

Action readAwait(Members &members) {
  Action await;
  await.kind = ActionKind::await;
  await.name = "await";
  if (members.take("await").string != "all")
    await.channel = members.number("await");
  return await;
}

} // namespace partita::check
