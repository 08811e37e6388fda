//===- CheckTransfers.cpp - Messages that meet ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The nth mailbox that one rank sends to another meets the nth that the other
// receives from it. That is all that NCCL matches by, since it has no tags.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>

namespace partita::check {

namespace {

class TransferCheck {
public:
  TransferCheck(const Certificate &certificate, const std::string &phaseName,
                Meetings &meetings, Report &report, Counts &counts)
      : certificate(certificate), phaseName(phaseName), meetings(meetings),
        report(report), counts(counts), ends(certificate.classes.size()) {}

  bool run() {
    for (std::size_t c = 0; c < ends.size(); ++c) {
      const RankClass &in = certificate.classes[c];
      const Phase *phase = in.findPhase(phaseName);
      if (!phase)
        continue;
      collect(in, *phase, ends[c]);
      for (const End &end : ends[c])
        if (!post(end))
          return false;
    }
    bool isGood = true;
    for (const auto &[ranks, queues] : pairs)
      isGood &= match(ranks.first, ranks.second, queues);
    return isGood;
  }

private:
  /// One mailbox of a message, as all ranks of a class issue it.
  struct End {
    const RankClass *in;
    const Phase *phase;
    const Mailbox *mailbox;
    Message message;
    std::int32_t transfer;

    const Buffer &buffer() const { return phase->buffers[mailbox->buffer]; }
    std::string place() const {
      return placeOf(*in, phase) + ", " + phase->describe(message, 0);
    }
    std::string text() const {
      return "the " + phase->describe(message, 0) + " ('" + buffer().name +
             "', " + std::to_string(buffer().count) + " " + buffer().type +
             " of " + kPayloadNames[static_cast<int>(mailbox->carries)] + ")";
    }
    bool meets(const End &other) const {
      return message.channel == other.message.channel &&
             message.batch == other.message.batch &&
             mailbox->carries == other.mailbox->carries &&
             buffer().type == other.buffer().type &&
             buffer().count == other.buffer().count;
    }
  };

  /// What one rank sends to another, and what that one receives from it.
  struct Queues {
    std::vector<const End *> sends, receives;
  };

  static void collect(const RankClass &in, const Phase &phase,
                      std::vector<End> &to) {
    std::int32_t transfer = 0;
    phase.forEachIssued([&](const Action &action, const FragmentCall &call) {
      for (Message message : action.messages) {
        message.batch += call.batch;
        for (const Mailbox &mailbox : phase.mailboxesOf(message))
          to.push_back({&in, &phase, &mailbox, message, transfer});
      }
      transfer += !action.messages.empty();
    });
  }

  /// Queues an end for each rank of its class.
  bool post(const End &end) {
    if (end.message.batch >= end.phase->microBatches) {
      report.add(
          {"a message belongs to no micro-batch", end.place(), end.text(),
           "a micro-batch below " + std::to_string(end.phase->microBatches),
           "compile again"});
      return false;
    }
    auto peer = end.mailbox->peers.begin();
    bool isGood = true;
    forEachRank(end.in->ranks, [&](std::int64_t rank) {
      isGood = isGood && checkPeer(end, rank, *peer);
      if (end.message.isSend)
        pairs[{rank, *peer}].sends.push_back(&end);
      else
        pairs[{*peer, rank}].receives.push_back(&end);
      ++peer;
    });
    return isGood;
  }

  bool checkPeer(const End &end, std::int64_t rank, std::int64_t peer) {
    AxisSet inReplica = ~certificate.gossip.axes;
    bool isOwnStage = certificate.pipeRankOf(peer) == end.in->pipeRank;
    if (!isOwnStage && (!certificate.gossip.axes || !end.phase->isStep() ||
                        certificate.leaderOf(rank, inReplica) ==
                            certificate.leaderOf(peer, inReplica)))
      return true;
    report.add({isOwnStage ? "a message stays in its pipeline rank"
                           : "a training step communicates across replicas",
                end.place() + ", rank " + std::to_string(rank),
                "the peer " + std::to_string(peer),
                "a rank of another stage in the same pipeline",
                "peers are global ranks; compile again"});
    return false;
  }

  bool match(std::int64_t from, std::int64_t to, const Queues &queues) {
    std::size_t count = std::max(queues.sends.size(), queues.receives.size());
    auto &transfers = meetings.transfers[phaseName];
    for (std::size_t n = 0; n < count; ++n) {
      const End *send = n < queues.sends.size() ? queues.sends[n] : nullptr;
      const End *receive =
          n < queues.receives.size() ? queues.receives[n] : nullptr;
      if (!send || !receive || !send->meets(*receive))
        return refuse(from, to, send, receive);
      meetings.senders[receive->mailbox].insert(send->mailbox);
      transfers.push_back({{static_cast<std::int32_t>(from), send->transfer},
                           {static_cast<std::int32_t>(to), receive->transfer}});
    }
    counts.messages += count;
    return true;
  }

  bool refuse(std::int64_t from, std::int64_t to, const End *send,
              const End *receive) {
    auto text = [](std::int64_t rank, const End *end) {
      return "rank " + std::to_string(rank) + " issues " +
             (end ? end->text() : "nothing more");
    };
    report.add({send ? "a message is sent that is not received like that"
                     : "a message is awaited that is not sent like that",
                (send ? send : receive)->place() + ", from rank " +
                    std::to_string(from) + " to rank " + std::to_string(to),
                text(from, send) + "; " + text(to, receive),
                "the same channel, micro-batch, type and count at both ends",
                "messages between two ranks meet in the order of issue; look "
                "for a missing transfer or a wrong peer"});
    return false;
  }

  const Certificate &certificate;
  const std::string &phaseName;
  Meetings &meetings;
  Report &report;
  Counts &counts;
  /// By class.
  std::vector<std::vector<End>> ends;
  /// By sender and receiver.
  std::map<std::pair<std::int64_t, std::int64_t>, Queues> pairs;
};

} // namespace

bool checkTransfers(const Certificate &certificate, Meetings &meetings,
                    Report &report, Counts &counts) {
  bool isGood = true;
  for (const std::string &name : phasesOf(certificate))
    isGood &= TransferCheck(certificate, name, meetings, report, counts).run();
  return isGood;
}

} // namespace partita::check
