//===- Mailboxes.cpp - Messages of a scheduled function -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Mailboxes.h"
#include "dialects/Dist/IR/Pipeline.h"

using namespace mlir;
using namespace partita;

template <typename OpT> void MailboxSchedule::declare(OpT end, Value value) {
  int id = memory.mailboxOf(end);
  spmd::BufferOp mailbox = out.declareFlat(
      spmd::Purpose::mailbox, memory.get(id).name, memory.offsetOf(id),
      memory.get(id).bytes, nn::tensorType(value).getElementType());
  mailbox.setChannelAttr(end.getChannelAttr());
  mailbox.setPeersAttr(end.getPeersAttr());
  if (end.getPurpose() != spmd::Payload::values)
    mailbox.setCarries(end.getPurpose());
  size_t fragment = memory.getFragments().at(memory.indexOf(end));
  // The watchdog names the stage that waits for a message.
  if (spmd::BeginOp mark = memory.getFragments().getMarks()[fragment];
      mark.getKind() != spmd::FragmentKind::update)
    dist::setStage(mailbox, mark.getStage());
  channels[int64_t(end.getChannel())] = {std::is_same_v<OpT, spmd::SendOp>
                                             ? spmd::Direction::send
                                             : spmd::Direction::receive,
                                         fragment};
}

MailboxSchedule::MailboxSchedule(ScheduleBuilder &out,
                                 const FunctionMemory &memory)
    : out(out), memory(memory) {
  func::FuncOp function = memory.getFunction();
  for (Operation &op : function.front())
    if (auto send = dyn_cast<spmd::SendOp>(op))
      declare(send, send.getX());
    else if (auto receive = dyn_cast<spmd::ReceiveOp>(op))
      declare(receive, receive.getY());
  bool hasSchedule = spmd::phaseOf(function) == spmd::Phase::step ||
                     spmd::phaseOf(function) == spmd::Phase::accumulate;
  next = hasSchedule ? channels.end() : channels.begin();
}

/// Channels are numbered by their receiving stage, so ranks that all use them
/// in that order cannot wait for each other in a circle.
void MailboxSchedule::issueBefore(size_t fragment) {
  for (; next != channels.end(); ++next) {
    auto [direction, own] = next->second;
    if (direction == spmd::Direction::send ? own >= fragment : own > fragment)
      return;
    out.transfer(direction, next->first);
  }
}

void MailboxSchedule::beginFragment(size_t fragment) {
  issueBefore(fragment);
  for (auto channel = channels.begin(); channel != next; ++channel)
    if (channel->second.fragment == fragment)
      out.await(channel->first);
}

void MailboxSchedule::finish() {
  issueBefore(SIZE_MAX);
  if (memory.getFragments().isMarked() &&
      dist::PipelineAttr::of(memory.getFunction()))
    out.await();
}
