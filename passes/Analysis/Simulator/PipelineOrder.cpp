//===- PipelineOrder.cpp - The order of a pipeline rank's actions ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/PipelineOrder.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "llvm/ADT/MapVector.h"

using namespace mlir;

namespace partita::cost {

namespace {

class OrderBuilder {
public:
  OrderBuilder(SimClass &made, func::FuncOp step, const RankPlaces &places,
               const CollectiveCost &collectives,
               const CollectiveCost::Issuer &issuer, int64_t &lastEvent)
      : made(made), step(step), places(places), collectives(collectives),
        issuer(issuer), lastEvent(lastEvent),
        mailboxes(spmd::mailboxesOf(step)) {}

  void build() {
    findSegments();
    // A transfer begins once the compute stream has come this far.
    release = {made.step.size(), made.step.size() + 2};
    addEvent(SimAction::Kind::record, SimStream::compute, ++lastEvent);
    addEvent(SimAction::Kind::wait, SimStream::comm, lastEvent);
    load = {made.step.size(), made.step.size() + 1};
    addEvent(SimAction::Kind::record, SimStream::compute, ++lastEvent)
        .hostSeconds = made.borderSeconds;
    for (const spmd::FragmentRun &run :
         spmd::unroll(spmd::scheduleOf(step), /*mostTrips=*/1))
      if (run.kind)
        addCall(run);
      else
        addTransfer(cast<spmd::TransferOp>(run.actions.front()),
                    run.microBatch);
  }

private:
  /// The actions of a fragment up to an await or to its end, and that await.
  struct Segment {
    SimPiece piece;
    spmd::AwaitOp await;
  };
  /// The end of a message that is the same for all micro-batches.
  struct End {
    SimAction action;
    SimMessage message;
  };

  void findSegments() {
    for (auto [place, op] : llvm::enumerate(spmd::actionsOf(step))) {
      SmallVector<Segment> &own = segments[op->getParentOp()];
      if (own.empty() || own.back().await)
        own.push_back({{place, place}, nullptr});
      own.back().await = dyn_cast<spmd::AwaitOp>(op);
      if (!own.back().await)
        own.back().piece.end = place + 1;
    }
  }

  SimAction &addEvent(SimAction::Kind kind, SimStream stream, int64_t event) {
    SimAction &action = made.step.emplace_back();
    action.kind = kind;
    action.stream = stream;
    action.event = event;
    action.name = "wait";
    return action;
  }

  void addCall(const spmd::FragmentRun &run) {
    spmd::CallOp call = run.call;
    auto number = int64_t(made.fragments.size());
    made.fragments.push_back({0, made.pipeRank, stringifyEnum(call.getKind()),
                              run.stage,
                              call.getBatch() ? run.microBatch : -1});
    // The inputs of the first micro-batch are loaded between the steps.
    if (run.loadsInputs && run.microBatch > 0 && made.borderSeconds > 0)
      made.order.push_back(load);
    auto [fragment, isNew] = fragmentOf.try_emplace(
        {call.getKind(), call.getLast(), run.stage}, nullptr);
    if (isNew)
      fragment->second = spmd::findFragment(step, call);
    for (const Segment &segment : segments[fragment->second]) {
      if (segment.piece.end > segment.piece.begin)
        made.order.push_back({segment.piece.begin, segment.piece.end, number});
      if (segment.await)
        addAwait(segment.await, run.microBatch);
    }
  }

  /// Transfers end in the order of issue, so the latest one is enough.
  void addAwait(spmd::AwaitOp await, int64_t microBatch) {
    int64_t event = lastTransfer;
    if (std::optional<uint64_t> channel = await.getChannel()) {
      event = -1;
      for (spmd::BufferOp mailbox : mailboxes[int64_t(*channel)])
        if (auto known = latest.find(
                {int64_t(*channel), spmd::offsetOf(mailbox, microBatch)});
            known != latest.end())
          event = std::max(event, known->second);
    }
    if (event <= awaited)
      return;
    awaited = event;
    made.order.push_back({made.step.size(), made.step.size() + 1});
    addEvent(SimAction::Kind::wait, SimStream::compute, event).layer =
        kTransferName;
  }

  /// All mailboxes of a channel whose peers are in one class are one message.
  ArrayRef<End> endsOf(int64_t channel, bool isSend) {
    auto [known, isNew] = ends.try_emplace({channel, isSend});
    if (!isNew)
      return known->second;
    ArrayRef<int64_t> ranks = spmd::classOf(step).getRanks();
    auto own = size_t(llvm::find(ranks, made.members.front()) - ranks.begin());
    int64_t allRanks = ranksOf(step->getParentOfType<ModuleOp>());
    // By class, a peer and the bytes.
    llvm::MapVector<size_t, std::pair<int64_t, double>> toClasses;
    for (spmd::BufferOp mailbox : mailboxes[channel]) {
      ArrayRef<int64_t> peers = mailbox.getPeersAttr();
      if (own >= peers.size() || peers[own] < 0 || peers[own] >= allRanks)
        continue;
      auto &[peer, bytes] = toClasses[places.classOfRank(peers[own])];
      peer = peers[own];
      bytes += double(spmd::bufferBytes(mailbox.getBuffer()));
    }
    SimDirection direction =
        isSend ? SimDirection::send : SimDirection::receive;
    for (auto [peer, bytes] : llvm::make_second_range(toClasses))
      known->second.push_back(
          {collectives.message(channel, direction, bytes, peer, issuer),
           {0, made.pipeRank, dist::pipeRankOf(step, peer), isSend, channel, 0,
            bytes}});
    return known->second;
  }

  void addTransfer(spmd::TransferOp op, int64_t firstBatch) {
    SimAction transfer;
    transfer.kind = SimAction::Kind::transfer;
    transfer.stream = SimStream::comm;
    transfer.traffic = SimTraffic::stages;
    transfer.name = transfer.layer = kTransferName;
    int64_t event = ++lastEvent;
    for (auto message : op.getMessages().getAsRange<spmd::MessageAttr>()) {
      int64_t channel = message.getChannel();
      int64_t microBatch = firstBatch + message.getBatch();
      for (spmd::BufferOp mailbox : mailboxes[channel])
        latest[{channel, spmd::offsetOf(mailbox, microBatch)}] = event;
      for (const End &end :
           endsOf(channel, message.getDirection() == spmd::Direction::send)) {
        transfer.messages.emplace_back(end.action).index =
            int64_t(made.messages.size());
        made.messages.emplace_back(end.message).microBatch = microBatch;
        transfer.bytes += end.action.bytes;
        if (end.action.seconds < transfer.seconds)
          continue;
        // The longest message stands for the transfer.
        transfer.seconds = end.action.seconds;
        transfer.wireSeconds = end.action.wireSeconds;
        transfer.link = end.action.link;
        transfer.basis = end.action.basis;
      }
    }
    // The class may have no mailbox on the channels of its pipeline rank.
    if (transfer.messages.empty())
      return;
    lastTransfer = event;
    made.order.push_back(release);
    made.order.push_back({made.step.size(), made.step.size() + 2});
    made.step.push_back(std::move(transfer));
    addEvent(SimAction::Kind::record, SimStream::comm, event);
  }

  SimClass &made;
  func::FuncOp step;
  const RankPlaces &places;
  const CollectiveCost &collectives;
  const CollectiveCost::Issuer &issuer;
  int64_t &lastEvent;
  spmd::Mailboxes mailboxes;
  /// By kind, `last` and stage.
  std::map<std::tuple<spmd::FragmentKind, bool, int64_t>, Operation *>
      fragmentOf;
  llvm::DenseMap<Operation *, SmallVector<Segment>> segments;
  /// By channel, and by whether the class sends.
  std::map<std::pair<int64_t, bool>, std::vector<End>> ends;
  /// By channel and offset, the event of the latest transfer of these bytes.
  llvm::DenseMap<std::pair<int64_t, int64_t>, int64_t> latest;
  /// The events of the latest transfer, and of the latest that was awaited.
  int64_t lastTransfer = -1, awaited = -1;
  /// What precedes each transfer, and each call that loads inputs.
  SimPiece release, load;
};

} // namespace

void addPipelineOrder(SimClass &made, func::FuncOp step,
                      const RankPlaces &places,
                      const CollectiveCost &collectives,
                      const CollectiveCost::Issuer &issuer,
                      int64_t &lastEvent) {
  OrderBuilder(made, step, places, collectives, issuer, lastEvent).build();
}

} // namespace partita::cost
