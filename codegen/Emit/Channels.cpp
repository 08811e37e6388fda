//===- Channels.cpp - The channels of a pipeline rank ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/Channels.h"
#include "codegen/Emit/ScalarCode.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

std::string functionName(spmd::FragmentOp fragment) {
  std::string name =
      camelCase(spmd::fragmentName(fragment.getKind(), fragment.getLast()));
  if (dist::PipelineAttr::of(fragment) &&
      spmd::takesMicroBatch(fragment.getKind()))
    name += std::to_string(fragment.getStage());
  return name;
}

//===----------------------------------------------------------------------===//
// Finding channels
//===----------------------------------------------------------------------===//

/// Returns the direction of each channel that a transfer names.
static std::map<int64_t, spmd::Direction> directionsOf(const Phase &phase) {
  std::map<int64_t, spmd::Direction> directions;
  auto note = [&](spmd::TransferOp op) {
    for (auto message : op.getMessages().getAsRange<spmd::MessageAttr>())
      directions[message.getChannel()] = message.getDirection();
  };
  if (!phase.schedules.empty())
    phase.schedules.front()->walk(note);
  for (const Action &action : phase.actions)
    if (auto op = dyn_cast<spmd::TransferOp>(action.op()))
      note(op);
  return directions;
}

/// Returns the first fragment that waits for each channel.
static std::map<int64_t, spmd::FragmentOp> usersOf(const Phase &phase) {
  std::map<int64_t, spmd::FragmentOp> users;
  for (const Action &action : phase.actions)
    if (auto op = dyn_cast<spmd::AwaitOp>(action.op()))
      if (IntegerAttr channel = op.getChannelAttr())
        users.emplace(channel.getInt(),
                      dyn_cast<spmd::FragmentOp>(op->getParentOp()));
  return users;
}

LogicalResult ChannelObjects::collect(Names &names) {
  if (dist::PipelineAttr::of(schedule.module))
    pipeName = names.make("pipe");
  for (const Phase &phase : group.phases)
    if (failed(collect(phase, names)))
      return failure();
  return success();
}

LogicalResult ChannelObjects::collect(const Phase &phase, Names &names) {
  std::map<int64_t, spmd::Direction> directions = directionsOf(phase);
  std::map<int64_t, spmd::FragmentOp> users = usersOf(phase);
  spmd::ClassOp first = schedule.classes[group.classes.front()];
  for (const Buffer &buffer : phase.buffers) {
    spmd::BufferOp op = buffer.op();
    if (!op.getChannelAttr())
      continue;
    int64_t number = op.getChannelAttr().getInt();
    auto pipeline = dist::PipelineAttr::of(schedule.module);
    auto direction = directions.find(number);
    if (!pipeline || direction == directions.end())
      return op.emitError() << "is a mailbox of channel " << number
                            << ", which no transfer of a pipeline names";
    if (dtypeName(buffer.elementType).empty())
      return op.emitError()
             << "a message cannot hold elements of " << buffer.elementType;
    for (auto [c, each] : llvm::zip_equal(group.classes, buffer.ops))
      if (size_t ranks = spmd::ClassOp(schedule.classes[c]).getRanks().size();
          size_t(spmd::BufferOp(each).getPeersAttr().size()) != ranks)
        return each->emitError() << "expected a peer for each of the " << ranks
                                 << " ranks of its class";
    Channel &channel = channels[{phase.kind, number}];
    channel.mailboxes.push_back(&buffer);
    if (!channel.name.empty())
      continue;
    channel.sends = direction->second == spmd::Direction::send;
    spmd::FragmentOp user = users[number];
    if (!user)
      channel.stage = dist::stageOf(op).value_or(
          pipeline.getStagesOf(first.getPipeRank()).front());
    else if (spmd::takesMicroBatch(user.getKind()))
      channel.stage = user.getStage();
    std::string hint = user ? functionName(user) : phase.name;
    if (op.getCarries() == spmd::Payload::result)
      hint = "result";
    channel.name = names.make(hint + (channel.sends ? "Out" : "In"));
  }
  return success();
}

const ChannelObjects::Channel *ChannelObjects::find(const Phase &phase,
                                                    int64_t number) const {
  auto it = channels.find({phase.kind, number});
  return it == channels.end() ? nullptr : &it->second;
}

//===----------------------------------------------------------------------===//
// Statements
//===----------------------------------------------------------------------===//

void ChannelObjects::printTransfer(
    raw_ostream &os, unsigned indent, const Phase &phase, spmd::TransferOp op,
    llvm::function_ref<std::string(size_t)> batchOf) const {
  std::vector<std::string> messages;
  for (auto [i, message] :
       llvm::enumerate(op.getMessages().getAsRange<spmd::MessageAttr>()))
    if (const Channel *channel = find(phase, message.getChannel()))
      messages.push_back(channel->name +
                         (channel->sends ? ".send(" : ".receive(") +
                         batchOf(i) + ")");
  if (messages.empty())
    return;
  std::string head = std::string(indent, ' ') + pipeName + ".transfer({";
  printList(os, head, messages, "});", head.size());
}

void ChannelObjects::printAwait(raw_ostream &os, const Phase &phase,
                                spmd::AwaitOp op, StringRef batch) const {
  IntegerAttr number = op.getChannelAttr();
  if (!number && !pipeName.empty())
    os << "    " << pipeName << ".await();\n";
  if (const Channel *channel = number ? find(phase, number.getInt()) : nullptr)
    os << "    " << channel->name << ".await(" << batch << ");\n";
}

//===----------------------------------------------------------------------===//
// Members
//===----------------------------------------------------------------------===//

std::string ChannelObjects::peerOf(const Buffer &mailbox) {
  std::map<int64_t, int64_t> peers;
  for (auto [c, op] : llvm::zip_equal(group.classes, mailbox.ops)) {
    ArrayRef<int64_t> ranks = spmd::ClassOp(schedule.classes[c]).getRanks();
    ArrayRef<int64_t> theirs = spmd::BufferOp(op).getPeersAttr();
    for (auto [rank, peer] : llvm::zip_equal(ranks, theirs))
      peers[rank] = peer;
  }
  auto plus = [](int64_t more) {
    std::string term =
        (more < 0 ? " - " : " + ") + std::to_string(std::abs(more));
    return "rank.index" + (more == 0 ? "" : term);
  };
  int64_t first = peers.begin()->first, peer = peers.begin()->second;
  if (llvm::all_of(peers,
                   [&](const auto &each) { return each.second == peer; }))
    return std::to_string(peer);
  if (llvm::all_of(peers, [&](const auto &each) {
        return each.second - each.first == peer - first;
      }))
    return plus(peer - first);
  std::vector<int64_t> table(peers.rbegin()->first - first + 1, -1);
  for (auto [rank, other] : peers)
    table[rank - first] = other;
  size_t index = llvm::find(peerTables, table) - peerTables.begin();
  if (index == peerTables.size())
    peerTables.push_back(std::move(table));
  return "kPeers_" + std::to_string(index) + "[" + plus(-first) + "]";
}

std::string ChannelObjects::initializerOf(const Buffer &mailbox) {
  SmallVector<std::string> fields = {
      peerOf(mailbox), "DType::" + dtypeName(mailbox.elementType).str(),
      numbers.size(mailbox.elements()), numbers.offset(mailbox.offset, "t")};
  if (int64_t depth = mailbox.op().getDepth(); depth > 1)
    fields.append(
        {std::to_string(depth), numbers.count(mailbox.stride, "stride")});
  return "{" + llvm::join(fields, ", ") + "}";
}

void ChannelObjects::printMembers(raw_ostream &os) {
  if (pipeName.empty())
    return;
  std::string objects;
  llvm::raw_string_ostream text(objects);
  for (const auto &[key, channel] : channels) {
    std::string label = channel.mailboxes.front()->name().str();
    if (llvm::any_of(channel.mailboxes,
                     [&](const Buffer *each) { return each->name() != label; }))
      label += ", ...";
    printList(text,
              (channel.sends ? "  SendChannel " : "  ReceiveChannel ") +
                  channel.name + "{",
              {pipeName, std::to_string(key.second),
               "/*stage=*/" + std::to_string(channel.stage),
               stringLiteral(label)},
              ", {", 6);
    for (const Buffer *mailbox : channel.mailboxes)
      text << "      " << initializerOf(*mailbox)
           << (mailbox == channel.mailboxes.back() ? "}};\n" : ",\n");
  }
  os << '\n';
  printComment(os,
               "Channels to other stages, with a row for each mailbox: peer, "
               "type, elements, offset, and the depth and stride of a ring.",
               2);
  for (auto [index, table] : llvm::enumerate(peerTables))
    printList(
        os, "  static constexpr int kPeers_" + std::to_string(index) + "[] = ",
        {braces(table)}, ";", 6);
  os << "  Pipe " << pipeName << "{rank};\n" << objects;
}

} // namespace partita::codegen
