//===- CallCheck.cpp - Collectives compared before they begin - -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements CallCheck.h. What the ranks compare has a fixed size per group, so
// that even calls that have nothing in common can be compared.
//
//===----------------------------------------------------------------------===//

#include "trace/CallCheck.h"

#include "base/Grid.h"
#include "base/ServerGroups.h"
#include "comm/group/Messages.h"
#include "device/stream/AtOnceStream.h"
#include "trace/Timeline.h"

#include <algorithm>
#include <cstring>

using namespace partita;

namespace {

/// What ranks compare of a call, besides its parts.
struct Fixed {
  std::int64_t rankClass = 0;
  std::int64_t index = -1;
  std::int64_t type = 0;
  std::int64_t count = 0;
  std::int64_t reduction = 0;
  std::int64_t root = 0;
  std::int64_t algorithm = 0;
  std::int64_t workers = 0;
  std::int64_t isExchange = 0;
  char kind[16] = "";
  char label[96] = "";
};
constexpr std::size_t kFixedWords = sizeof(Fixed) / sizeof(std::int64_t);
static_assert(sizeof(Fixed) % sizeof(std::int64_t) == 0);

} // namespace

struct CallCheck::Group {
  const Communicator *original = nullptr;
  std::unique_ptr<Communicator> companion;
  std::vector<int> members;
  /// Calls so far.
  std::int64_t calls = 0;
};

/// The words that a rank shows: Fixed, the parts, what is awaited.
struct CallCheck::Card {
  std::vector<std::int64_t> words;
  /// A transfer has these instead.
  PeerMessages messages;
};

CallCheck::CallCheck(int rank, int rankClass, Device &device,
                     const Expected *expected, int workers)
    : rank(rank), rankClass(rankClass), workers(workers),
      stream(std::make_unique<AtOnceStream>(device)), expected(expected) {}

CallCheck::~CallCheck() = default;

std::string CallCheck::rankName(int of) const {
  return partita::rankName(of, of < workers ? -1 : of - workers);
}

void CallCheck::addGroup(const Communicator &group,
                         std::unique_ptr<Communicator> companion) {
  std::lock_guard<std::mutex> lock(mutex);
  groups.push_back(std::make_unique<Group>(
      Group{&group, std::move(companion), group.members(), 0}));
}

//===----------------------------------------------------------------------===//
// With the certificate
//===----------------------------------------------------------------------===//

void CallCheck::beginPhase(const std::string &name, std::int64_t step) {
  phase = name;
  next = 0;
  trip = 0;
  list = nullptr;
  if (!expected)
    return;
  std::tuple key(expected, name, step % expected->period());
  auto it = lists.find(key);
  if (it == lists.end())
    it = lists.emplace(key, expected->calls(rank, name, step)).first;
  list = &it->second;
}

static std::string textOf(const std::vector<std::int64_t> &parts) {
  constexpr std::size_t kMost = 16;
  std::string text;
  for (std::size_t i = 0; i < parts.size() && i <= kMost; ++i)
    text += (i ? " + " : "") +
            (i < kMost ? std::to_string(parts[i]) : std::string("..."));
  return text;
}

static std::string textOf(const std::map<int, std::int64_t> &messages,
                          const char *preposition) {
  std::string text;
  for (auto [peer, elements] : messages)
    text += (text.empty() ? "" : ", ") + std::to_string(elements) + " " +
            preposition + " rank " + std::to_string(peer);
  return text.empty() ? "nothing" : text;
}

/// Returns the messages that are not empty, in words.
static std::string textOf(const std::vector<ExpectedMessage> &messages) {
  std::string text;
  for (const ExpectedMessage &each : messages)
    if (each.count > 0)
      text += std::string(text.empty() ? "" : "; ") +
              (each.isSend ? "sends " : "receives ") +
              std::to_string(each.count) + " " + each.type + " on channel " +
              std::to_string(each.channel) + " for micro-batch " +
              std::to_string(each.batch) +
              (each.isSend ? " to rank " : " from rank ") +
              std::to_string(each.peer);
  return text;
}

static std::string describe(const ExpectedCall &call) {
  if (call.kind == "transfer")
    return "a transfer (" + textOf(call.messages) + ")";
  std::string text = "call " + std::to_string(call.index) + " '" +
                     printable(call.label, 100) + "', " + call.kind + " of " +
                     std::to_string(call.count) + " " + call.type;
  if (!call.reduction.empty())
    text += " (" + call.reduction +
            (call.algorithm.empty() ? "" : ", " + call.algorithm) + ")";
  if (!call.parts.empty())
    text += " in parts of " + textOf(call.parts);
  if (!call.peers.empty())
    text += " among " + rankList(call.peers);
  if (call.kind == "exchange")
    text += " (sends " + textOf(call.sends, "to") + "; awaits " +
            textOf(call.awaits, "from") + ")";
  return text;
}

void CallCheck::advance() {
  const ExpectedCall &call = (*list)[next++];
  if (call.trips == 1)
    return;
  trip = (trip + 1) % call.trips;
  if (trip > 0)
    next -= call.loopCalls;
}

void CallCheck::endPhase() {
  while (list && next < list->size() && (*list)[next].isSkipped)
    advance();
  if (list && next < list->size())
    throw Error("--debug-collectives: " + rankName(rank) + " has ended '" +
                phase +
                "' without a communication that the certificate lists, "
                "expected " +
                describe((*list)[next]));
}

static bool reduces(const IssuedCall &call) {
  return std::strcmp(call.kind, "allReduce") == 0 ||
         std::strcmp(call.kind, "reduceScatter") == 0 ||
         std::strcmp(call.kind, "push") == 0;
}

void CallCheck::checkExpected(const Communicator &group,
                              const IssuedCall &call) {
  ExpectedCall found;
  found.index = call.site.index;
  found.kind = call.kind;
  found.label = call.site.label;
  found.type = nameOf(call.type);
  found.reduction = reduces(call) ? nameOf(call.reduction) : "";
  if (call.algorithm != Algorithm::automatic)
    found.algorithm = nameOf(call.algorithm);
  found.count = call.count;
  for (int member = 0; call.parts && member < group.size(); ++member) {
    int peer = group.members()[member];
    if (!call.awaited)
      found.parts.push_back((*call.parts)[member]);
    else if ((*call.parts)[member] > 0)
      found.sends[peer] = (*call.parts)[member];
    if (call.awaited && (*call.awaited)[member] > 0)
      found.awaits[peer] = (*call.awaited)[member];
  }
  if (call.messages)
    for (const PeerMessage &each : *call.messages)
      found.messages.push_back({each.isSend, each.channel, each.microBatch,
                                group.members()[each.peer], nameOf(each.type),
                                each.count});
  while (next < list->size() && (*list)[next].isSkipped &&
         (call.messages || (*list)[next].index != found.index))
    advance();
  auto where = [&] {
    return "--debug-collectives: " + rankName(rank) +
           " differs from the certificate in '" + phase + "': found " +
           describe(found) + ", expected ";
  };
  if (next == list->size())
    throw Error(where() + "no further communication");
  const ExpectedCall &wanted = (*list)[next];
  advance();
  if (!wanted.peers.empty())
    found.peers = group.members();
  bool isEqual = found.index == wanted.index && found.kind == wanted.kind &&
                 found.label == wanted.label && found.type == wanted.type &&
                 found.reduction == wanted.reduction &&
                 found.algorithm == wanted.algorithm &&
                 found.count == wanted.count && found.parts == wanted.parts &&
                 found.sends == wanted.sends && found.awaits == wanted.awaits &&
                 found.peers == wanted.peers;
  if (call.messages)
    isEqual = describe(found) == describe(wanted);
  if (!isEqual)
    throw Error(where() + describe(wanted));
}

//===----------------------------------------------------------------------===//
// With the other ranks
//===----------------------------------------------------------------------===//

void CallCheck::issued(std::int64_t number, const Communicator &group,
                       const IssuedCall &call) {
  // Only calls of emitted programs have a place in the list.
  if (list && (call.site.index >= 0 || call.messages))
    checkExpected(group, call);
  std::lock_guard<std::mutex> lock(mutex);
  auto it = std::find_if(groups.begin(), groups.end(), [&](const auto &each) {
    return each->original == &group;
  });
  if (it == groups.end())
    return;
  if (call.messages) {
    cards[number] = {it->get(), Card{{}, *call.messages}};
    return;
  }
  Fixed fixed;
  fixed.rankClass = rankClass;
  fixed.index = call.site.index;
  fixed.type = static_cast<std::int64_t>(call.type);
  fixed.isExchange = call.awaited != nullptr;
  // What an exchange sends differs from rank to rank.
  fixed.count = call.awaited ? 0 : call.count;
  fixed.reduction =
      reduces(call) ? static_cast<std::int64_t>(call.reduction) : 0;
  fixed.root = call.root;
  fixed.algorithm = static_cast<std::int64_t>(call.algorithm);
  fixed.workers = call.workers;
  std::strncpy(fixed.kind, call.kind, sizeof(fixed.kind) - 1);
  std::strncpy(fixed.label, call.site.label, sizeof(fixed.label) - 1);
  int size = group.size();
  Card card;
  card.words.assign(kFixedWords + 2 * static_cast<std::size_t>(size), 0);
  std::memcpy(card.words.data(), &fixed, sizeof(fixed));
  for (int member = 0; member < size; ++member) {
    std::int64_t *words = card.words.data() + kFixedWords + member;
    if (call.parts)
      words[0] = (*call.parts)[member];
    if (call.awaited)
      words[size] = (*call.awaited)[member];
  }
  cards[number] = {it->get(), std::move(card)};
}

/// What two ranks disagree on: "count: 8 on rank 0, 10 on rank 1", or nothing.
static std::string difference(const Fixed &a, const Fixed &b,
                              const std::string &rankOfA,
                              const std::string &rankOfB) {
  auto tell = [&](const char *what, const std::string &ofA,
                  const std::string &ofB) {
    return std::string(what) + ": found " + ofA + " on " + rankOfA + " and " +
           ofB + " on " + rankOfB;
  };
  if (std::strcmp(a.kind, b.kind) != 0)
    return tell("kind", a.kind, b.kind);
  if (std::strcmp(a.label, b.label) != 0)
    return tell("label", "'" + printable(a.label, 96) + "'",
                "'" + printable(b.label, 96) + "'");
  // The lists of other classes may have other places.
  if (a.rankClass == b.rankClass && a.index != b.index)
    return tell("place", std::to_string(a.index), std::to_string(b.index));
  if (a.type != b.type)
    return tell("type", nameOf(static_cast<DType>(a.type)),
                nameOf(static_cast<DType>(b.type)));
  if (a.reduction != b.reduction)
    return tell("reduction", nameOf(static_cast<Reduction>(a.reduction)),
                nameOf(static_cast<Reduction>(b.reduction)));
  if (a.count != b.count)
    return tell("count", std::to_string(a.count), std::to_string(b.count));
  if (a.root != b.root)
    return tell("root", std::to_string(a.root), std::to_string(b.root));
  if (a.algorithm != b.algorithm)
    return tell("algorithm", nameOf(static_cast<Algorithm>(a.algorithm)),
                nameOf(static_cast<Algorithm>(b.algorithm)));
  if (a.workers != b.workers)
    return tell("workers", std::to_string(a.workers),
                std::to_string(b.workers));
  return "";
}

void CallCheck::compareMessages(Group &group, const PeerMessages &messages) {
  // Both ends of a message tell each other of it, so ranks that both send first
  // meet here as well.
  struct Told {
    std::int64_t isSend, type, count, channel, microBatch;
  };
  std::map<int, std::vector<const PeerMessage *>> byPeer;
  for (const PeerMessage &each : messages)
    byPeer[each.peer].push_back(&each);
  auto swap = [&](std::map<int, std::vector<Told>> &out,
                  std::map<int, std::vector<Told>> &in) {
    PeerMessages both;
    for (auto *side : {&out, &in})
      for (auto &[peer, list] : *side)
        both.push_back({side == &out, peer, list.data(), DType::u8,
                        std::int64_t(list.size() * sizeof(Told))});
    group.companion->transfer(*stream, both);
  };
  std::map<int, std::vector<Told>> ours, theirs;
  for (const auto &[peer, list] : byPeer) {
    ours[peer] = {{0, 0, std::int64_t(list.size()), 0, 0}};
    theirs[peer].resize(1);
  }
  swap(ours, theirs);
  for (const auto &[peer, list] : byPeer) {
    theirs[peer].resize(std::size_t(theirs[peer][0].count));
    ours[peer].clear();
    for (const PeerMessage *each : list)
      ours[peer].push_back({each->isSend, std::int64_t(each->type), each->count,
                            each->channel, each->microBatch});
  }
  swap(ours, theirs);

  // What a rank does in one direction, in words.
  auto listOf = [](const std::vector<Told> &all, bool sends) {
    std::string text;
    for (const Told &each : all)
      if (bool(each.isSend) == sends)
        text += (text.empty() ? "" : " and ") +
                contentOf({sends, 0, nullptr, DType(each.type), each.count,
                           int(each.channel), each.microBatch});
    return text.empty() ? "nothing" : text;
  };
  for (const auto &[peer, list] : ours)
    for (bool sends : {true, false}) {
      std::string sent = listOf(sends ? list : theirs[peer], /*sends=*/true);
      std::string awaited =
          listOf(sends ? theirs[peer] : list, /*sends=*/false);
      int other = group.members[peer];
      if (sent != awaited)
        throw Error("--debug-collectives: in a transfer " +
                    rankName(sends ? rank : other) + " sends " + sent + " to " +
                    rankName(sends ? other : rank) + ", which expects " +
                    awaited);
    }
}

void CallCheck::compare(std::int64_t number) {
  Group *group;
  Card card;
  {
    std::lock_guard<std::mutex> lock(mutex);
    auto it = cards.find(number);
    if (it == cards.end())
      return;
    group = it->second.first;
    card = std::move(it->second.second);
    cards.erase(it);
  }
  if (!card.messages.empty())
    return compareMessages(*group, card.messages);
  auto width = static_cast<std::int64_t>(card.words.size());
  int size = group->companion->size(), self = group->companion->rank();
  std::vector<std::int64_t> all(static_cast<std::size_t>(width * size));
  std::copy(card.words.begin(), card.words.end(), all.begin() + self * width);
  group->companion->allGather(
      *stream, all.data(),
      Counts(std::vector<std::int64_t>(static_cast<std::size_t>(size), width)));
  ++group->calls;

  auto wordsOf = [&](int member) { return all.data() + member * width; };
  auto fixedOf = [&](int member) {
    Fixed fixed;
    std::memcpy(static_cast<void *>(&fixed), wordsOf(member), sizeof(fixed));
    return fixed;
  };
  Fixed mine = fixedOf(self), first = fixedOf(0);
  auto fail = [&](const std::string &what) {
    std::string call = mine.index >= 0 ? std::to_string(mine.index) + " " : "";
    throw Error("--debug-collectives: before call " + call + "'" +
                printable(mine.label, 96) + "' of " + rankName(rank) +
                ", number " + std::to_string(group->calls) + " of its group, " +
                what);
  };
  for (int member = 1; member < size; ++member) {
    std::string what =
        difference(first, fixedOf(member), rankName(group->members[0]),
                   rankName(group->members[member]));
    if (!what.empty())
      fail("ranks disagree on its " + what);
  }
  for (int member = 0; member < size; ++member)
    for (int peer = 0; peer < size; ++peer) {
      std::int64_t ours = wordsOf(member)[kFixedWords + peer];
      std::int64_t theirs = first.isExchange
                                ? wordsOf(peer)[kFixedWords + size + member]
                                : wordsOf(0)[kFixedWords + peer];
      if (ours == theirs)
        continue;
      if (first.isExchange)
        fail("rank " + std::to_string(group->members[member]) + " sends " +
             std::to_string(ours) + " elements to rank " +
             std::to_string(group->members[peer]) + ", which expects " +
             std::to_string(theirs));
      fail("ranks disagree on the part of " + rankName(group->members[peer]) +
           ": found " + std::to_string(theirs) + " elements on " +
           rankName(group->members[0]) + " and " + std::to_string(ours) +
           " on " + rankName(group->members[member]));
    }
}
