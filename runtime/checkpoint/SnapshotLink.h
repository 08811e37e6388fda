//===- SnapshotLink.h - Snapshots across ranks ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Rank 0 asks the others for bytes of their snapshots, or orders them to write
// these. This is apart from all collectives, so that it works in the middle of
// a step and after a failure. A Beacon may drop a message, so questions are
// repeated.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_SNAPSHOTLINK_H
#define PARTITA_RUNTIME_CHECKPOINT_SNAPSHOTLINK_H

#include "step/Snapshot.h"

namespace partita {

/// Beacons between the ranks of one process.
std::vector<std::unique_ptr<Beacon>> makeThreadBeacons(int ranks);

/// One rank's end; for one thread at a time.
class SnapshotLink {
public:
  /// Carries out an order of rank 0 and returns a short answer. It calls
  /// `meanwhile` often, which tells rank 0 that this rank lives.
  using Obey = std::function<std::string(
      const std::string &order, const std::function<void()> &meanwhile)>;

  SnapshotLink(const Snapshot &snapshot, Beacon &beacon, Obey obey);

  /// Handles the messages that have arrived; false if there were none.
  bool poll();

  /// A Snapshot::Fetch. Throws `Error` if the rank does not answer.
  const std::byte *fetch(int rank, const Snapshot::Extent &extent);

  /// Sends an order of at most kChunkBytes to all ranks that have a part of the
  /// snapshot.
  void give(std::string text);
  /// Waits for their answers, by rank, and calls `meanwhile` now and then.
  /// Throws `Error` if a rank falls silent.
  std::map<int, std::string> collect(const std::function<void()> &meanwhile);

  /// How far the last save of a job that has failed is. A rank that is to end
  /// waits for rank 0 to reach `done`.
  enum class Rescue : std::int64_t { none, wanted, running, done };
  /// Any thread may use these two.
  Rescue rescue() const { return stage; }
  void advance(Rescue to);
  /// Exchanges the stages of this rank and rank 0.
  void askRankZero();

private:
  enum class Kind : std::int64_t {
    request,
    data,
    askStage,
    tellStage,
    order,
    busy,
    answer
  };
  struct Header {
    Kind kind;
    std::int64_t number;
    Snapshot::Extent extent;
    Rescue stage;
  };

  void send(int rank, Kind kind, const Snapshot::Extent &extent = {});
  /// Sends a message about the latest order.
  void sendText(int rank, Kind kind, const std::string &text);
  void handleOrder(int sender, const Header &header);

  const Snapshot &snapshot;
  Beacon &beacon;
  std::vector<std::byte> message;
  /// Of the latest request, and of the latest that was answered.
  std::int64_t requested = 0, answered = 0;
  std::atomic<Rescue> stage{Rescue::none};

  const Obey obey;
  /// The number of the latest order. Rank 0 keeps its text, and the others keep
  /// their answer to it.
  std::int64_t ordered = 0;
  std::string latestText;
  /// What rank 0 knows of a rank that has the order.
  struct Progress {
    std::chrono::steady_clock::time_point heard, asked;
    bool hasBegun = false;
    std::optional<std::string> answer = std::nullopt;
  };
  std::map<int, Progress> workers;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_SNAPSHOTLINK_H
