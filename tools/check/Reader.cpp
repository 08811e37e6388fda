//===- Reader.cpp - From JSON to a certificate ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Refuses what is malformed. What is well-formed but wrong is left to
// the proofs.
//
//===----------------------------------------------------------------------===//

#include "GridReader.h"
#include "Members.h"
#include "OuterStepReader.h"
#include "ScheduleReader.h"
#include "tools/check/StagingReader.h"

#include <algorithm>

namespace partita::check {

namespace {

class Reader {
public:
  Certificate read(const Json &root) {
    Members members(root, "the certificate");
    std::string format = members.string("format");
    if (format != "partita-certificate")
      refuse(members.take("format"),
             "the format is \"" + format +
                 "\", expected \"partita-certificate\"");
    version = members.number("version");
    if (version != 1 && version != 2)
      refuse(members.take("version"),
             "the format's version is " + std::to_string(version) +
                 ", this checker reads versions 1 and 2");
    certificate.program = members.string("program");
    for (const char *name : {"model", "loss", "optimizer", "semantics"})
      members.stringOr(name, "");
    certificate.batch = members.number("batch");
    certificate.evalBatch = members.numberOr("micro_batch", certificate.batch);
    if (const Json *limit = members.optional("clip_norm")) {
      require(*limit, Json::Kind::number, "\"clip_norm\"");
      certificate.needsNorm = true;
    }
    if (const Json *pipeline =
            version > 1 ? members.optional("pipeline") : nullptr)
      readPlacement(*pipeline, certificate);
    readGrid(members, certificate);
    for (const Json &entry : members.list("parameters"))
      readParameter(entry);
    for (const Json &entry : members.listOr("written")) {
      Members fields(entry, "a written variable");
      certificate.written.insert(fields.string("name"));
      fields.finish();
    }
    if (const Json *function = members.optional("function"))
      readFunction(*function);
    if (const Json *gossip = members.optional("gossip"))
      readGossip(*gossip);
    for (const Json &entry : members.list("tables"))
      readTable(entry);
    for (const Json &entry : members.list("classes"))
      readClass(entry);
    members.finish();
    return std::move(certificate);
  }

private:
  void readGossip(const Json &value) {
    Members members(value, "\"gossip\"");
    Gossip &gossip = certificate.gossip;
    gossip.axes = readAxes(members.list("axes"));
    for (const PipeRank &each : certificate.pipeRanks)
      if (gossip.axes & ~each.axes)
        refuse(members.take("axes"), "a replica must have all stages");
    const Json *outer = members.optional("outer");
    if (certificate.replicas() < 2 && !outer)
      refuse(members.take("axes"), "gossip needs at least two replicas");
    for (const Json &round : members.list("rounds"))
      gossip.rounds.push_back(readTuple(round, 0, kMaxRanks, "a round"));
    gossip.every = members.number("every", 1);
    if (outer)
      gossip.outer = readOuterStep(*outer, certificate);
    members.finish();
  }

  int readAxis(const Json &value, bool mayBePipe = false) {
    const std::string &name = readText(value, "an axis");
    if (!mayBePipe && certificate.hasStages() &&
        name == certificate.grid[0].name)
      refuse(value, "only a collective can span the axis \"" + name + "\"");
    for (std::size_t i = 0; i < certificate.grid.size(); ++i)
      if (certificate.grid[i].name == name)
        return static_cast<int>(i);
    refuse(value, "the grid has no axis \"" + name + "\"");
  }

  /// Within a pipeline rank, an axis that it lacks is like one of size 1, and
  /// is left out.
  AxisSet readAxes(const std::vector<Json> &list, bool mayBePipe = false) {
    AxisSet axes = 0;
    for (const Json &entry : list) {
      AxisSet bit = AxisSet(1) << readAxis(entry, mayBePipe);
      if (axes & bit)
        refuse(entry, "axis \"" + entry.string + "\" is named twice");
      axes |= bit;
    }
    return axes & certificate.pipeAxis() ? axes : axes & axesOfClass;
  }

  std::string readType(Members &members, const char *name) {
    std::string type = members.string(name);
    if (widthOf(type) == 0)
      refuse(members.take(name), "unknown element type \"" + type + "\"");
    return type;
  }

  Reduction readReduction(const Json *value) {
    if (!value)
      return Reduction::none;
    const std::string &name = readText(*value, "a reduction");
    for (Reduction each :
         {Reduction::sum, Reduction::max, Reduction::min, Reduction::prod})
      if (name == check::nameOf(each))
        return each;
    refuse(*value, "unknown reduction \"" + name +
                       "\"; expected sum, max, min or prod");
  }

  RankSet readRanks(const std::vector<Json> &list) {
    RankSet ranks;
    std::int64_t count = 0;
    for (const Json &entry : list) {
      auto numbers = readTuple(entry, 2, 3, "ranks [first, last, step]");
      RankRange range{numbers[0], numbers[1],
                      numbers.size() == 3 ? numbers[2] : 1};
      if (range.step < 1 || range.last < range.first ||
          (range.last - range.first) % range.step != 0)
        refuse(entry, "ranks [first, last, step] must go from first to last "
                      "in whole steps");
      if (range.last >= certificate.allRanks())
        refuse(entry, "rank " + std::to_string(range.last) +
                          " is none of the " +
                          std::to_string(certificate.allRanks()) + " ranks");
      count += (range.last - range.first) / range.step + 1;
      if (count > certificate.allRanks())
        refuse(entry, "more ranks are listed than there are");
      ranks.push_back(range);
    }
    return ranks;
  }

  Parts readParts(const std::vector<Json> &list) {
    Parts parts;
    std::int64_t members = 0;
    for (const Json &entry : list) {
      auto numbers = readTuple(entry, 2, 2, "parts [elements, members]");
      if (numbers[1] < 1 || (members += numbers[1]) > kMaxRanks)
        refuse(entry, "parts of no or too many members");
      // One spelling for equal parts.
      if (!parts.empty() && parts.back().elements == numbers[0])
        parts.back().times += numbers[1];
      else
        parts.push_back({numbers[0], numbers[1]});
    }
    return parts;
  }

  /// Where `value` says that the tensor lies, in the arena or in a shard.
  Bytes readBytes(const Json &value, const std::string &what,
                  ShardedTensor tensor, RankClass &of) {
    auto numbers = readTuple(value, 2, 3, what + " [offset, bytes]");
    tensor.bytes = {numbers[0], numbers[0] + numbers[1]};
    if (numbers.size() == 2)
      return tensor.bytes;
    int shard = readIndex(value.elements[2], "shard", of.shards.size());
    return addTensor(value, std::move(tensor), of.shards[shard]);
  }

  static Bytes addTensor(const Json &at, ShardedTensor tensor, Shard &to) {
    if (tensor.bytes.end > to.whole.size())
      refuse(at, tensor.name + " ends at byte " +
                     std::to_string(tensor.bytes.end) + " of '" + to.name +
                     "', whose bucket has " + std::to_string(to.whole.size()));
    tensor.bytes = tensor.bytes.movedBy(to.whole.begin);
    if (tensor.bytes.size() > 0)
      to.tensors.push_back(tensor);
    return tensor.bytes;
  }

  void readShard(const Json &value, RankClass &to) {
    Members members(value, "a shard");
    Shard shard;
    shard.name = members.string("name");
    shard.type = readType(members, "type");
    std::int64_t width = widthOf(shard.type);
    shard.place =
        Bytes{0, members.number("count") * width}.movedBy(members.number("at"));
    shard.whole = Bytes{0, members.number("elements") * width}.movedBy(
        to.shards.empty() ? kShardSpace : to.shards.back().whole.end + 1);
    if (shard.whole.end > 2 * kShardSpace)
      refuse(value, "the sharded buckets have more than 2^52 bytes");
    shard.axes = readAxes(members.list("axes"));
    shard.parts = readParts(members.list("parts"));
    shard.block = members.numberOr("block", 1);
    if (shard.block != 1 && shard.block != ParameterUse::kScaleBlock)
      refuse(value, "\"block\" is 1 or 256");
    for (const Json &entry : members.listOr("frozen")) {
      Members fields(entry, "a frozen parameter");
      ShardedTensor tensor;
      tensor.name = fields.string("name");
      auto numbers = readTuple(fields.take("value"), 2, 2, "[offset, bytes]");
      tensor.bytes = {numbers[0], numbers[0] + numbers[1]};
      tensor.cut = readAxes(fields.list("cut"));
      fields.finish();
      addTensor(entry, std::move(tensor), shard);
    }
    members.finish();
    to.shards.push_back(std::move(shard));
  }

  Parameter readTensor(Members &members, const std::string &noun) {
    Parameter parameter;
    parameter.noun = noun;
    parameter.name = members.string("name");
    parameter.type = readType(members, "type");
    std::int64_t elements = 1;
    for (const Json &size : members.list("shape")) {
      parameter.shape.push_back(readNumber(size, "a size"));
      if (parameter.shape.back() > 0 &&
          elements > kMaxNumber / parameter.shape.back())
        refuse(size, "the " + noun + " has more than 2^50 elements");
      elements *= parameter.shape.back();
    }
    for (const Json &entry : members.list("cut"))
      parameter.cut.push_back(readCut(entry));
    if (parameter.cut.size() != parameter.shape.size())
      refuse(members.take("cut"), "\"cut\" must have one entry per dimension");
    return parameter;
  }

  void readParameter(const Json &value) {
    Members members(value, "a parameter");
    Parameter parameter = readTensor(members, "parameter");
    parameter.partial = readAxes(members.list("partial"));
    if (certificate.hasStages())
      parameter.holders =
          readPipeRanks(members.take("held_by"), "\"held_by\"", certificate);
    members.finish();
    certificate.parameters.push_back(std::move(parameter));
  }

  void readFunction(const Json &value) {
    Members members(value, "\"function\"");
    if (certificate.hasStages() || certificate.servers > 0 ||
        !certificate.parameters.empty())
      refuse(value, "a function has no stages, servers or trained parameters");
    certificate.isFunction = true;
    for (const Json &entry : members.list("results")) {
      Members fields(entry, "a result");
      certificate.results.push_back(readTensor(fields, "result"));
      fields.finish();
    }
    members.finish();
  }

  DimCut readCut(const Json &value) {
    DimCut cut;
    Members members(value, "the cut of a dimension");
    std::int64_t parts = 1;
    AxisSet seen = 0;
    for (const Json &axis : members.listOr("axes")) {
      int index = readAxis(axis);
      if (seen >> index & 1)
        refuse(axis, "axis \"" + axis.string + "\" cuts the dimension twice");
      seen |= AxisSet(1) << index;
      cut.axes.push_back(index);
      parts *= certificate.grid[index].size;
    }
    for (const Json &range : members.listOr("ranges")) {
      auto numbers = readTuple(range, 2, 2, "a range [begin, end]");
      cut.ranges.push_back({numbers[0], numbers[1]});
    }
    std::int64_t expected = cut.axes.empty() ? 0 : parts;
    if (static_cast<std::int64_t>(cut.ranges.size()) != expected)
      refuse(value, "expected " + std::to_string(expected) +
                        " ranges, one per part, found " +
                        std::to_string(cut.ranges.size()));
    members.finish();
    return cut;
  }

  std::vector<MessageRun> readMessages(const std::vector<Json> &list) {
    std::vector<MessageRun> runs;
    std::int64_t total = 0;
    for (const Json &entry : list) {
      auto numbers = readTuple(
          entry, 4, 4, "messages [delta, stride, count, elements]", -kMaxRanks);
      MessageRun run{numbers[0], numbers[1], numbers[2], numbers[3]};
      if (run.count < 1 || run.count > kMaxRanks || run.elements < 1 ||
          run.stride > kMaxRanks || run.delta > kMaxRanks)
        refuse(entry, "messages [delta, stride, count, elements] need a count "
                      "and a size of at least 1");
      if (run.elements > (kMaxNumber - total) / run.count)
        refuse(entry, "messages have more than 2^50 elements");
      total += run.count * run.elements;
      runs.push_back(run);
    }
    return runs;
  }

  void readTable(const Json &value) {
    Members members(value, "a table");
    Table table;
    std::int64_t ranks = 0;
    const Json *parts = members.optional("parts");
    table.isParts = parts != nullptr;
    const std::vector<Json> &entries =
        parts ? members.list("parts") : members.list("messages");
    for (const Json &entry : entries) {
      Members fields(entry, "an entry of a table");
      TableEntry row;
      row.ranks = readRanks(fields.list("ranks"));
      ranks += countOf(row.ranks);
      if (ranks > certificate.allRanks())
        refuse(entry, "the table lists more ranks than there are");
      if (table.isParts) {
        row.parts = readParts(fields.list("parts"));
      } else {
        row.own = fields.numberOr("own", 0);
        row.sends = readMessages(fields.listOr("send"));
        row.receives = readMessages(fields.listOr("receive"));
      }
      fields.finish();
      table.entries.push_back(std::move(row));
    }
    members.finish();
    certificate.tables.push_back(std::move(table));
  }

  void readClass(const Json &value) {
    Members members(value, "a class");
    RankClass result;
    result.name = members.string("name");
    for (const RankClass &other : certificate.classes)
      if (other.name == result.name)
        refuse(value, "class \"" + result.name + "\" is given twice");
    result.ranks = readRanks(members.list("ranks"));
    if (!result.ranks.empty())
      result.pipeRank = certificate.pipeRankOf(result.ranks.front().first);
    result.stages = certificate.pipeRanks[result.pipeRank].stages;
    axesOfClass = certificate.pipeRanks[result.pipeRank].axes;
    result.isServers = members.flag("servers");
    result.arena = members.number("arena");
    result.persistent = members.number("persistent");
    if (certificate.isFunction)
      result.saved = members.number("saved");
    if (version > 1)
      readHostArena(members, result);
    for (const Json &entry : members.listOr("shards"))
      readShard(entry, result);
    for (const Json &entry : members.list("phases"))
      readPhase(entry, result);
    for (const Json &entry : members.list("parameters"))
      readUse(entry, result);
    for (Shard &shard : result.shards)
      std::sort(shard.tensors.begin(), shard.tensors.end(),
                [](const ShardedTensor &a, const ShardedTensor &b) {
                  return a.bytes.begin < b.bytes.begin;
                });
    members.finish();
    certificate.classes.push_back(std::move(result));
  }

  void readUse(const Json &value, RankClass &to) {
    Members members(value, "a class's parameter");
    ParameterUse use;
    use.parameter = readIndex(members.take("parameter"), "parameter",
                              certificate.parameters.size());
    use.group = members.numberOr("group", 0);
    if (use.group > 0 && !to.isServers)
      refuse(members.take("group"), "\"group\" belongs to servers");
    const Parameter &parameter = certificate.parameters[use.parameter];
    using Role = ShardedTensor::Role;
    auto read = [&](const Json &bytes, const char *what, Role role) {
      return readBytes(
          bytes, what,
          {role, parameter.name, use.parameter, {}, parameter.cutAxes()}, to);
    };
    use.value = read(members.take("value"), "the value", Role::value);
    use.gradient =
        read(members.take("gradient"), "the gradient", Role::gradient);
    for (const Json &state : members.listOr("states"))
      use.states.push_back(read(state, "a state", Role::state));
    for (const Json &scales : members.listOr("scales"))
      use.scales.push_back(read(scales, "scales", Role::state));
    if (use.scales.size() > use.states.size())
      refuse(value, "a parameter has no more scales than states");
    if (const Json *copy = members.optional("copy")) {
      Members fields(*copy, "the copy of a parameter");
      use.copyName = fields.string("name");
      use.copy = readBytes(
          fields.take("value"), "the copy",
          {Role::copy, use.copyName, use.parameter, {}, parameter.cutAxes()},
          to);
      fields.finish();
      if (2 * use.copy.size() != use.value.size())
        refuse(*copy, "a 16-bit copy has half the bytes of its parameter");
    }
    const Phase *step = to.findPhase("step");
    std::size_t calls = step ? step->calls.size() : 0;
    for (const Json &call : members.listOr("calls"))
      use.calls.push_back(readIndex(call, "call", calls));
    for (const Json &call : members.listOr("fetches"))
      use.fetches.push_back(readIndex(call, "call", calls));
    if (const Json *update = members.optional("update"))
      use.update =
          readIndex(*update, "action", step ? step->actions.size() : 0);
    members.finish();
    to.parameters.push_back(std::move(use));
  }

  void readPhase(const Json &value, RankClass &to) {
    Members members(value, "a phase");
    Phase phase;
    phase.name = members.string("phase");
    if (to.findPhase(phase.name))
      refuse(value, "phase \"" + phase.name + "\" is given twice");
    std::vector<InputShare> inputs = readInputs(members.list("inputs"));
    for (const Json &entry : members.list("buffers"))
      readBuffer(entry, to, phase);
    for (const Json &entry : members.list("actions"))
      readAction(entry, to, phase);
    for (Action &action : phase.actions) {
      if (action.ofCall >= static_cast<int>(phase.calls.size()))
        refuse(value, "a launch belongs to call " +
                          std::to_string(action.ofCall) + " of a phase with " +
                          std::to_string(phase.calls.size()) + " calls");
      if (action.ofCall >= 0)
        action.table = phase.actions[phase.calls[action.ofCall]].table;
    }
    if (version > 1 && phase.isStep() &&
        (certificate.hasStages() || members.optional("schedule"))) {
      if (!inputs.empty())
        refuse(members.take("inputs"),
               "with a schedule, the forward fragments state the inputs");
      readSchedule(
          members, to,
          [&](const std::vector<Json> &list) { return readInputs(list); },
          phase);
    } else {
      scheduleWhole(phase, std::move(inputs));
    }
    members.finish();
    to.phases.push_back(std::move(phase));
  }

  /// Gives a phase the schedule that runs it once from top to bottom.
  static void scheduleWhole(Phase &phase, std::vector<InputShare> inputs) {
    auto end = static_cast<int>(phase.actions.size());
    phase.fragments = {{"", FragmentKind::forward, 0, end, std::move(inputs)},
                       {"", FragmentKind::backward, end, end, {}}};
    phase.schedule = {{{{0}, {1}}, 1}};
  }

  std::vector<InputShare> readInputs(const std::vector<Json> &list) {
    std::vector<InputShare> inputs;
    for (const Json &entry : list) {
      Members fields(entry, "an input");
      inputs.push_back({fields.string("name"), fields.number("samples"),
                        readAxes(fields.list("axes"))});
      fields.finish();
    }
    return inputs;
  }

  void readBuffer(const Json &value, const RankClass &of, Phase &phase) {
    Members members(value, "a buffer");
    Buffer buffer;
    buffer.name = members.string("name");
    const char *const names[] = {"input",       "variable", "gradient",
                                 "bucket",      "result",   "temporary",
                                 "accumulator", "gathered", "unreduced",
                                 "downcast",    "mailbox"};
    buffer.purpose = static_cast<Purpose>(members.choice("purpose", names));
    buffer.type = readType(members, "type");
    buffer.count = members.number("count");
    if (buffer.count > kMaxNumber / 8)
      refuse(members.take("count"), "the buffer is too large");
    buffer.bytes.begin = members.number("at");
    buffer.bytes.end = buffer.bytes.begin + buffer.count * widthOf(buffer.type);
    buffer.isCallersGradient =
        certificate.isFunction && !members.stringOr("gradient_of", "").empty();
    buffer.neutral = readReduction(members.optional("neutral"));
    if (const Json *number = members.optional("number"))
      buffer.number = require(*number, Json::Kind::number, "\"number\"").number;
    if (const Json *number = members.optional("shard")) {
      buffer.shard = readIndex(*number, "shard", of.shards.size());
      const Shard &shard = of.shards[buffer.shard];
      bool isShard = buffer.purpose == Purpose::bucket;
      if (isShard ? buffer.type != shard.type || !(buffer.bytes == shard.place)
                  : buffer.count > 0)
        refuse(value, "a buffer with \"shard\" is a bucket with the type and "
                      "the bytes of '" +
                          shard.name + "', or has no elements");
      if (isShard)
        buffer.bytes = shard.whole;
    }
    buffer.stride = members.numberOr("stride", 0);
    if (certificate.hasStages())
      buffer.depth = members.numberOr("depth", 0);
    if (buffer.depth > kMaxSlots)
      refuse(members.take("depth"),
             "a ring has more than " + std::to_string(kMaxSlots) + " slots");
    if (buffer.purpose == Purpose::mailbox)
      readMailbox(members, of, phase);
    bool isSaved = buffer.purpose == Purpose::temporary ||
                   (buffer.depth > 0 && buffer.isOfOneMicroBatch()) ||
                   buffer.purpose == Purpose::gathered ||
                   (buffer.purpose == Purpose::bucket && buffer.shard < 0);
    if (buffer.stride > 0 && !isSaved)
      refuse(members.take("stride"), "only temporaries, gathered parameters "
                                     "and whole buckets have a \"stride\"");
    members.finish();
    phase.buffers.push_back(std::move(buffer));
  }

  /// Enters the next buffer of the phase as a mailbox of its channel.
  void readMailbox(Members &members, const RankClass &of, Phase &phase) {
    if (!certificate.hasStages())
      refuse(members.take("purpose"), "only a pipeline has mailboxes");
    Mailbox mailbox;
    mailbox.buffer = static_cast<int>(phase.buffers.size());
    auto ranks = static_cast<std::size_t>(countOf(of.ranks));
    mailbox.peers = readTuple(members.take("peers"), ranks, ranks,
                              "\"peers\", with one for each rank,");
    for (const Json &peer : members.list("peers"))
      readIndex(peer, "rank", certificate.gridRanks());
    mailbox.carries =
        static_cast<Payload>(members.choice("carries", kPayloadNames));
    Channel &channel = phase.channels[members.number("channel")];
    channel.mailboxes.push_back(std::move(mailbox));
    if (const Json *stage = members.optional("stage"))
      channel.stage = readIndex(*stage, "stage", certificate.stages);
  }

  void readAction(const Json &value, const RankClass &of, Phase &phase) {
    Members members(value, "an action");
    Action action;
    if (members.optional("launch"))
      readLaunch(members, phase, action);
    else if (members.optional("call"))
      readCall(members, phase, action);
    else if (of.host > 0 && members.optional("copy"))
      action.kind = ActionKind::copy;
    else if (members.optional("record"))
      action.kind = ActionKind::record, action.event = members.number("record");
    else if (members.optional("wait"))
      action.kind = ActionKind::wait, action.event = members.number("wait"),
      action.isPrevious = members.flag("previous");
    else if (certificate.hasStages() && members.optional("await"))
      action = readAwait(members);
    else if (certificate.hasStages() && !phase.isStep() &&
             members.optional("transfer"))
      action = readTransfer(members, phase);
    else
      refuse(value, "an action must be a \"launch\", a \"call\", a \"record\" "
                    "or a \"wait\"");
    if (action.kind != ActionKind::await && action.kind != ActionKind::transfer)
      readStreamAndStaging(members, of, phase, action);
    action.number = static_cast<int>(phase.actions.size());
    members.finish();
    if (action.kind == ActionKind::call)
      phase.calls.push_back(static_cast<int>(phase.actions.size()));
    phase.actions.push_back(std::move(action));
  }

  void readExperts(const Json &value, Action &action) {
    Members members(value, "\"experts\" of a launch");
    ExpertShards shards;
    for (const Json &axis : members.list("over"))
      shards.axes.push_back(readAxis(axis));
    for (const Json &size : members.list("shards"))
      shards.sizes.push_back(readNumber(size, "a number of experts"));
    action.keepsOwnRows = members.flag("own_rows");
    members.finish();
    std::vector<ExpertShards> &known = certificate.expertShards;
    auto found = std::find(known.begin(), known.end(), shards);
    action.expertShards = static_cast<int>(found - known.begin());
    if (found == known.end())
      known.push_back(std::move(shards));
  }

  void readLaunch(Members &members, const Phase &phase, Action &action) {
    action.name = members.string("launch");
    action.layer = members.stringOr("layer", "");
    for (const Json &entry : members.list("reads"))
      action.reads.push_back(readIndex(entry, "buffer", phase.buffers.size()));
    for (const Json &entry : members.list("writes"))
      action.writes.push_back(readIndex(entry, "buffer", phase.buffers.size()));
    readAdditions(members, action);
    for (const Json &entry : members.listOr("partial"))
      action.partial.push_back(
          readAxes(require(entry, Json::Kind::array, "axes of a partial result")
                       .elements));
    if (!action.partial.empty() &&
        action.partial.size() != action.writes.size())
      refuse(members.take("partial"),
             "\"partial\" must have one entry per write");
    action.partialBy = readReduction(members.optional("by"));
    if (action.partial.empty() != (action.partialBy == Reduction::none))
      refuse(members.take("launch"), "\"partial\" and \"by\" go together");
    if (action.name == kSquaresKernel) {
      if (action.reads.size() != 2 || action.writes.size() != 1)
        refuse(members.take("launch"),
               "a sum of squares reads two buffers and writes one");
      action.copies = members.numberOr("copies", 1, 1);
      certificate.needsNorm = true;
    }
    if ((action.name == kScaleMixedKernel || action.name == kDowncastKernel ||
         action.name == kLoadShardKernel ||
         action.name == kStoreDirectionKernel) &&
        (action.reads.size() != 1 || action.writes.size() != 1))
      refuse(members.take("launch"),
             action.name + " reads one buffer and writes one");
    if (action.name == kScaleMixedKernel)
      readMix(members, MixStage::scaled, action);
    if (const Json *experts = members.optional("experts"))
      readExperts(*experts, action);
    action.isLinear = members.flag("linear");
    action.isAskedFinite = members.flag("finite");
    action.neutral = readReduction(members.optional("neutral"));
    if (action.neutral != Reduction::none && !action.reads.empty())
      refuse(members.take("neutral"), "a launch that fills reads nothing");
    action.ofCall = static_cast<int>(members.numberOr("move", -1));
    action.stripOf = members.numberOr("strip_of", 0);
    if (const Json *mean = members.optional("mean")) {
      Members fields(*mean, "\"mean\" of an action");
      action.terms = fields.number("terms");
      const Json &scale = fields.take("scale");
      action.scale = require(scale, Json::Kind::number, "\"scale\"").number;
      action.over = readAxes(fields.list("over"));
      fields.finish();
    }
    action.axes = readAxes(members.listOr("axes"));
    readServers(members, action);
    action.parts = readParts(members.listOr("parts"));
  }

  void readAdditions(Members &members, Action &action) {
    if (action.name == kAccumulateKernel) {
      for (std::size_t write = 0; write < action.writes.size(); ++write)
        action.additions.push_back({write});
      return;
    }
    for (const Json &entry : members.listOr("adds")) {
      const std::vector<Json> &numbers =
          require(entry, Json::Kind::array, "an addition").elements;
      if (numbers.size() != 3)
        refuse(entry, "an addition must be [write, term, terms]");
      Addition addition;
      addition.write = readIndex(numbers[0], "write", action.writes.size());
      addition.count = readNumber(numbers[2], "the number of terms", 1);
      addition.term = readNumber(numbers[1], "a term", 0, addition.count - 1);
      if (!action.additions.empty() &&
          action.additions.back().write >= addition.write)
        refuse(entry, "\"adds\" must name writes once, in ascending order");
      action.additions.push_back(addition);
    }
  }

  void readMix(Members &members, MixStage stage, Action &action) {
    action.mixStage = stage;
    action.mixPhase = members.number("mix_phase");
    if (!certificate.gossip.mixesInStep())
      refuse(members.take("mix_phase"),
             action.name +
                 " belongs to programs with \"gossip\" and no \"outer\"");
  }

  void readServers(Members &members, Action &action) {
    action.servers = members.numberOr("servers", 0);
    action.group = members.numberOr("group", 0);
    if (action.group > 0 && action.servers == 0)
      refuse(members.take("group"),
             "\"group\" belongs to actions with \"servers\"");
  }

  /// Takes the subject of a collective without a purpose from its label.
  static void inferSubject(Action &call) {
    // Of "A reads B" and "values of A" it is A. A rank without a shard of B may
    // name what stands for it.
    const std::string values = "values of ";
    call.subject = call.label.starts_with(values)
                       ? call.label.substr(values.size())
                       : call.label.substr(0, call.label.find(" reads "));
  }

  /// A bucket serves several layers, and servers have none. The parameters in
  /// it tell it from other buckets.
  static void readPurpose(Members &members, Action &action) {
    if (!members.optional("purpose"))
      return inferSubject(action);
    action.payload =
        static_cast<Payload>(members.choice("purpose", kPayloadNames));
    bool isOfLayer =
        action.payload == Payload::values || action.payload == Payload::result;
    if (isOfLayer && action.servers == 0)
      action.subject = action.layer;
  }

  void readCall(Members &members, const Phase &phase, Action &action) {
    action.kind = ActionKind::call;
    action.index = static_cast<int>(members.number("call"));
    if (action.index != static_cast<int>(phase.calls.size()))
      refuse(members.take("call"), "calls are numbered in order, expected " +
                                       std::to_string(phase.calls.size()));
    const char *const kinds[] = {"all_reduce", "broadcast",  "reduce_scatter",
                                 "all_gather", "all_to_all", "halo_exchange",
                                 "exchange",   "mix"};
    action.name = kinds[members.choice("kind", kinds)];
    action.label = members.string("label");
    action.layer = members.stringOr("layer", "");
    action.axes = readAxes(members.list("axes"), /*mayBePipe=*/true);
    readServers(members, action);
    readPurpose(members, action);
    action.algorithm = members.stringOr("algorithm", "");
    action.reduction = readReduction(members.optional("reduction"));
    bool isMix = action.name == "mix";
    if (isMix)
      readMix(members, MixStage::summed, action);
    bool reduces =
        isMix || action.name == "all_reduce" || action.name == "reduce_scatter";
    if (reduces && action.reduction == Reduction::none)
      refuse(members.take("kind"), action.name + " needs a \"reduction\"");
    action.type = readType(members, "type");
    action.count = members.number("count");
    action.buffer =
        readIndex(members.take("buffer"), "buffer", phase.buffers.size());
    if (const Json *table = members.optional("table"))
      action.table = readIndex(*table, "table", certificate.tables.size());
    action.parts = readParts(members.listOr("parts"));
    bool isWhole =
        isMix || action.name == "all_reduce" || action.name == "broadcast";
    bool hasBoth = action.table >= 0 && !action.parts.empty();
    bool hasNone = action.table < 0 && action.parts.empty();
    if (hasBoth || isWhole != hasNone)
      refuse(members.take("kind"),
             action.name + (isWhole ? " has neither \"table\" nor \"parts\""
                                    : " needs a \"table\" or \"parts\""));
    if (action.table >= 0 && certificate.tables[action.table].isParts !=
                                 (reduces || action.name == "all_gather"))
      refuse(members.take("table"), "table " + std::to_string(action.table) +
                                        " is not of the kind that " +
                                        action.name + " needs");
  }

  Certificate certificate;
  std::int64_t version = 1;
  /// The axes of the pipeline rank whose class is being read.
  AxisSet axesOfClass = ~AxisSet(0);
};

} // namespace

Certificate readCertificate(const std::string &text) {
  Json root = parseJson(text);
  return Reader().read(root);
}

} // namespace partita::check
