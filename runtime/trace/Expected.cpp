//===- Expected.cpp - The collectives a certificate lists ----- -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Expected.h. The certificate was proved when the program was
// compiled; here it is only looked things up in, and what is missing is said.
//
//===----------------------------------------------------------------------===//

#include "trace/Expected.h"

#include "base/Grid.h"
#include "base/ProgramPath.h"
#include "base/Replicas.h"
#include "io/File.h"

#include <nlohmann/json.hpp>

#include <unistd.h>

using namespace partita;

namespace {

/// What the runtime calls a kind of the schedule.
std::string kindOf(const std::string &kind, bool hasServers) {
  if (kind == "all_reduce" || kind == "mix")
    return "allReduce";
  if (kind == "reduce_scatter")
    return hasServers ? "push" : "reduceScatter";
  if (kind == "all_gather")
    return hasServers ? "fetch" : "allGather";
  if (kind == "broadcast")
    return "broadcast";
  return "exchange";
}

std::string typeOf(const Json &object) {
  std::string type = object.value("type", "");
  return type == "i1" ? nameOf(DType::boolean) : type;
}

constexpr std::size_t kNotListed = SIZE_MAX;

/// Returns the place of a rank in a list of ranges [first, last, step].
std::size_t placeIn(const Json &ranges, int rank) {
  std::int64_t before = 0;
  for (const Json &range : ranges) {
    std::int64_t first = range.at(0), last = range.at(1);
    std::int64_t step = range.size() > 2 ? range[2].get<std::int64_t>() : 1;
    step = std::max<std::int64_t>(step, 1);
    if (rank >= first && rank <= last && (rank - first) % step == 0)
      return static_cast<std::size_t>(before + (rank - first) / step);
    before += (last - first) / step + 1;
  }
  return kNotListed;
}

/// [elements, members] runs, one number per member.
std::vector<std::int64_t> partsOf(const Json &runs, std::size_t ranks) {
  std::vector<std::int64_t> parts;
  for (const Json &run : runs)
    parts.insert(parts.end(),
                 std::min(run.at(1).get<std::size_t>(), ranks - parts.size()),
                 run.at(0).get<std::int64_t>());
  return parts;
}

/// [delta, stride, count, elements] runs, by rank.
std::map<int, std::int64_t> messagesOf(const Json &runs, int rank, int ranks) {
  std::map<int, std::int64_t> messages;
  for (const Json &run : runs) {
    std::int64_t delta = run.at(0), stride = run.at(1), count = run.at(2);
    for (std::int64_t i = 0; i < count && i < ranks; ++i)
      messages[static_cast<int>(rank + delta + i * stride)] = run.at(3);
  }
  return messages;
}

/// Collectives and transfers that run `trips` times in a row.
struct Loop {
  const Json *phase = nullptr;
  std::int64_t trips = 1;
  /// What is added to the micro-batches of transfers.
  std::int64_t shift = 0;
  std::vector<const Json *> actions = {};

  void add(std::size_t begin, std::size_t end) {
    for (std::size_t i = begin; i < end; ++i)
      if (const Json &action = phase->at("actions").at(i);
          action.contains("call") || action.contains("transfer"))
        actions.push_back(&action);
  }
  /// Adds an entry of the schedule that is no loop.
  void addEntry(const Json &entry) {
    if (entry.contains("transfer"))
      return actions.push_back(&entry);
    for (const Json &each : phase->at("fragments"))
      if (each.at("fragment") == entry.at("run") &&
          memberOf(each, "stage") == memberOf(entry, "stage"))
        add(each.at("actions").at(0), each.at("actions").at(1));
  }
};

/// Returns the actions of the phase `name` in the order of its schedule.
std::vector<Loop> loopsOf(const Json &phases, const std::string &name) {
  constexpr std::int64_t kMostPipelineTrips = 4096;
  std::vector<Loop> loops;
  for (const Json &phase : phases) {
    if (phase.at("phase") != name)
      continue;
    if (!phase.contains("schedule")) {
      Loop whole{&phase, 1};
      whole.add(0, phase.at("actions").size());
      loops.push_back(std::move(whole));
      continue;
    }
    for (const Json &entry : phase.at("schedule")) {
      Loop loop{&phase, entry.value("repeat", std::int64_t(1))};
      if (!entry.contains("repeat"))
        loop.addEntry(entry);
      else
        for (const Json &each : entry.at("schedule"))
          loop.addEntry(each);
      if (!entry.contains("stride")) {
        loops.push_back(std::move(loop));
        continue;
      }
      // The trips of a pipeline differ in the micro-batches of their messages.
      std::int64_t trips = std::min(loop.trips, kMostPipelineTrips);
      for (std::int64_t trip = 0; trip < trips; ++trip)
        loops.push_back(
            {&phase, 1, trip * entry.at("stride").get<int>(), loop.actions});
    }
  }
  return loops;
}

/// The mailboxes of a phase by channel, as one rank uses them.
class Mailboxes {
public:
  Mailboxes(const Json &phase, std::size_t placeInClass) {
    for (const Json &buffer : memberOf(phase, "buffers"))
      if (buffer.contains("channel"))
        byChannel[buffer.at("channel")].push_back(
            {false, buffer.at("channel"), 0,
             buffer.at("peers").at(placeInClass), typeOf(buffer),
             buffer.at("count")});
  }

  ExpectedCall read(const Json &transfer, std::int64_t shift) {
    ExpectedCall call;
    call.index = -1;
    call.kind = "transfer";
    for (const Json &message : transfer.at("transfer"))
      for (const ExpectedMessage &mailbox : byChannel[message.at(1)]) {
        ExpectedMessage &end = call.messages.emplace_back(mailbox);
        end.isSend = message.at(0) == "send";
        end.batch = message.at(2).get<std::int64_t>() + shift;
      }
    call.isSkipped = call.messages.empty();
    return call;
  }

private:
  std::map<int, std::vector<ExpectedMessage>> byChannel;
};

} // namespace

void Expected::refuse(const std::string &what) const {
  throw Error(
      "'" + path + "' " + what +
      "; compile the program again, or run without --debug-collectives");
}

Expected::Expected(const std::string &path, const Program &program)
    : program(program), path(path), ranks(program.ranks()),
      root(std::make_shared<Json>()) {
  if (auto error = parseJson(MappedFile(path).text(), *root))
    refuse("at " + error->str());
  auto expect = [&](const char *name, const Json &expected,
                    const std::string &otherwise) {
    if (const Json &found = memberOf(*root, name); found != expected)
      refuse(otherwise + ": its \"" + name + "\" is " +
             dumpJson(found).substr(0, 200) + ", expected " +
             dumpJson(expected));
  };
  Json grid = Json::array();
  for (const GridAxis &axis : program.grid) {
    grid.push_back(Json::array({axis.name, axis.size}));
    if (!axis.on.empty())
      grid.back().push_back(axis.on);
  }
  expect("format", "partita-certificate", "is no certificate");
  if (memberOf(*root, "version") != 2)
    expect("version", 1, "cannot be read");
  expect("grid", grid, "belongs to another program");
  if (!program.placement.empty() || root->contains("pipeline"))
    expect("pipeline", Json::object({{"placement", program.placement}}),
           "belongs to another program");
  expect("batch", program.globalBatch, "belongs to another program");
  root->emplace("servers", 0);
  expect("servers", program.servers, "belongs to another program");
  if (root->contains("gossip") != program.gossip.has_value())
    refuse("belongs to another program: only one of the two gossips");
}

std::int64_t Expected::period() const { return mixingPeriod(program); }

std::vector<int> Expected::peersOf(int rank, int mixPhase,
                                   std::int64_t step) const {
  const Json &gossip = root->at("gossip"), &rounds = gossip.at("rounds");
  std::int64_t every = gossip.at("every");
  if (every < 1 || rounds.empty())
    refuse("is faulty: its gossip has no period");
  if ((step - 1) % every != mixPhase)
    return {rank};
  const Json &groups = rounds.at((step - 1) / every % rounds.size());
  std::vector<int> peers;
  for (int replica = 0; replica < countReplicas(program); ++replica)
    if (groups.at(replica) == groups.at(replicaOf(program, rank)))
      peers.push_back(counterpartOf(program, rank, replica));
  return peers;
}

ExpectedCall Expected::read(const Json &action, int rank,
                            std::int64_t step) const {
  ExpectedCall call;
  int servers = action.value("servers", 0);
  call.index = action.at("call");
  call.kind = kindOf(action.value("kind", ""), servers > 0);
  call.label = action.value("label", "");
  call.type = typeOf(action);
  call.reduction = action.value("reduction", "");
  call.algorithm = action.value("algorithm", "");
  call.count = action.at("count");
  call.parts = partsOf(memberOf(action, "parts"), ranks);
  if (action.contains("table")) {
    const Json &table =
        root->at("tables").at(action["table"].get<std::size_t>());
    for (const Json &entry :
         table.at(table.contains("parts") ? "parts" : "messages"))
      if (placeIn(entry.at("ranks"), rank) != kNotListed) {
        call.parts = partsOf(memberOf(entry, "parts"), ranks);
        call.sends = messagesOf(memberOf(entry, "send"), rank, ranks);
        call.awaits = messagesOf(memberOf(entry, "receive"), rank, ranks);
      }
  }
  bool isAlone = servers == 0;
  int pipeRank = pipeRankOf(program, rank);
  for (const GridAxis &axis : program.grid) {
    bool isOnRank = axis.on.empty() ||
                    std::count(axis.on.begin(), axis.on.end(), pipeRank) > 0;
    for (const Json &name : action.at("axes"))
      isAlone &= name != axis.name || axis.size == 1 || !isOnRank;
  }
  if (action.value("kind", "") == "mix") {
    call.peers = peersOf(rank, action.value("mix_phase", 0), step);
    isAlone = call.peers.size() == 1;
  }
  call.isSkipped = isAlone || (call.kind != "exchange" && call.count == 0);
  if (call.kind == "exchange") {
    call.count = 0;
    for (auto [peer, elements] : call.sends)
      call.count += elements;
  }
  return call;
}

std::vector<ExpectedCall> Expected::calls(int rank, const std::string &phase,
                                          std::int64_t step) const {
  try {
    for (const Json &each : root->at("classes")) {
      std::size_t place = placeIn(each.at("ranks"), rank);
      if (place == kNotListed)
        continue;
      std::vector<ExpectedCall> calls;
      std::optional<Mailboxes> mailboxes;
      for (const Loop &loop : loopsOf(each.at("phases"), phase)) {
        std::size_t before = calls.size();
        if (!mailboxes)
          mailboxes.emplace(*loop.phase, place);
        for (const Json *action : loop.actions)
          if (loop.trips > 0)
            calls.push_back(action->contains("call")
                                ? read(*action, rank, step)
                                : mailboxes->read(*action, loop.shift));
        if (calls.size() > before) {
          calls.back().loopCalls = calls.size() - before;
          calls.back().trips = loop.trips;
        }
      }
      return calls;
    }
  } catch (const Json::exception &error) {
    refuse(std::string("is faulty: ") + error.what());
  }
  refuse("does not speak of rank " + std::to_string(rank));
}

std::string partita::findCertificate() {
  std::string program = programPath();
  std::string folder = program.substr(0, program.find_last_of('/'));
  for (const std::string &path : {program + ".src/certificate.json",
                                  joinPath(folder, "certificate.json")})
    if (fileExists(path))
      return path;
  return "";
}
