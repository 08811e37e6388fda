//===- Schedule.h - The order of calls and transfers ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Schedules of pipelines as plain data. The passes build a `Problem` from the
// IR, and the search builds one for each candidate.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_SCHEDULE_H
#define PARTITA_PASSES_SCHEDULE_ORDER_SCHEDULE_H

#include "llvm/ADT/ArrayRef.h"
#include "llvm/ADT/SmallVector.h"
#include <cstdint>
#include <optional>
#include <vector>

namespace partita::pipeline {

/// This mirrors `dist::PipelineOrder`, so that the scheduler needs no dialect.
enum class Order { gpipe, oneFOneB, zeroBubble };

enum class Kind { forward, backward, weights, update };

/// A fragment is one pass of one stage. An update belongs to a pipeline rank,
/// and any of that rank's stages names it.
struct Fragment {
  Kind kind = Kind::forward;
  int64_t stage = 0;
};

/// The seconds of a stage for one micro-batch. Unless the order is
/// `zeroBubble`, a backward call takes `backward + weights`.
struct StageSeconds {
  double forward = 0, backward = 0, weights = 0;
};

/// The micro-batches for which a channel has a message.
enum class Batches { all, allButLast, last };

/// What a fragment sends to a fragment of another pipeline rank. A channel to
/// an update has a message for the last micro-batch only.
struct Channel {
  Fragment from, to;
  /// How long a message occupies the sender's outgoing port, the receiver's
  /// incoming port and both comm streams.
  double seconds = 0;
  /// How much later it arrives. Nothing is occupied meanwhile.
  double latency = 0;
  Batches batches = Batches::all;
};

struct Problem {
  /// The pipeline rank of each stage. Ranks count from 0 without a gap.
  std::vector<int64_t> placement;
  Order order = Order::oneFOneB;
  /// The forward passes that a stage runs ahead for each later stage.
  int64_t warmup = 1;
  int64_t microBatches = 1;
  std::vector<StageSeconds> stages;
  /// Stages wait for each other only through channels and on a common rank.
  std::vector<Channel> channels;
  /// Says for each pipeline rank whether its calls have collectives, and may be
  /// empty. Collectives share the comm stream with transfers, so the two do not
  /// overlap.
  std::vector<bool> hasCollectives;
  /// The update of each pipeline rank. If this is empty, updates are free.
  std::vector<double> updateSeconds;

  int64_t numRanks() const;
  /// Adds the channel from the forward pass of `from` to that of the later
  /// stage `to`, and the one back, unless both stages are on one rank.
  void connect(int64_t from, int64_t to, double seconds, double latency = 0);
};

struct Call {
  Kind kind = Kind::forward;
  int64_t stage = 0, microBatch = 0;
};

/// The calls of each pipeline rank in their order, without the update.
using CallOrders = std::vector<std::vector<Call>>;

struct Message {
  /// An index into `Problem::channels`.
  int64_t channel = 0;
  int64_t microBatch = 0;
};

/// A call or a transfer of one pipeline rank.
struct Action {
  /// A transfer leaves this unset.
  Call call;
  /// What a transfer sends and receives, by increasing channel.
  llvm::SmallVector<Message, 2> messages;
  /// A transfer begins here when its first message does.
  double begin = 0, end = 0;

  bool isTransfer() const { return !messages.empty(); }
};

struct Schedule {
  /// The actions of each pipeline rank in the order of issue, without the
  /// update. They are projections of one order in which every dependency points
  /// forward, so they cannot deadlock even if every send blocks.
  std::vector<std::vector<Action>> actions;
  /// The step lasts until the last update has ended.
  double seconds = 0;
  /// The seconds of the step in which each pipeline rank does not compute.
  std::vector<double> bubbles;
  /// For each stage, the most micro-batches whose activations it holds at once:
  /// from the forward call to the backward call, or the weights call if any.
  std::vector<int64_t> mostLive;

  CallOrders calls() const;
};

/// Orders the calls and places the transfers. The result depends on nothing but
/// `problem`. There is none only if the channels have a cycle.
std::optional<Schedule> schedule(const Problem &problem);

/// A call that cannot begin, and the message that it lacks.
struct Blocked {
  Call call;
  Message message;
};

/// Places the transfers for given orders, each of which must be valid for its
/// own rank. If the ranks wait for each other there is no result, and `cycle`
/// gets calls each of which lacks a message from the rank of the next one.
std::optional<Schedule> placeTransfers(const Problem &problem,
                                       const CallOrders &orders,
                                       std::vector<Blocked> *cycle = nullptr);

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_SCHEDULE_H
