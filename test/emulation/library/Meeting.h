//===- Meeting.h - Where the ranks of a communicator meet -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A piece of shared memory for each communicator, whether its ranks are threads
// of one process or processes: who is there, what each is doing, a barrier,
// room for what collectives exchange and a mailbox for each pair of ranks.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_MEETING_H
#define PARTITA_TEST_EMULATION_MEETING_H

#include "Transfers.h"

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

namespace emulation {

/// Bytes that a rank shows the others at a time, and of a piece of a message.
constexpr std::size_t kShownBytes = std::size_t(1) << 20;
constexpr std::size_t kLetterBytes = std::size_t(64) << 10;

/// On its way from one rank to another, piece by piece.
struct Mailbox {
  /// Whether a piece lies in it.
  bool isFull;
  /// Of the message that the piece belongs to.
  std::uint64_t count;
  int type;
  /// Of the piece.
  std::size_t bytes;
  /// See CallText.
  std::uint64_t captured;
};

/// Which ends have asked for the connection from one rank to another.
struct Connection {
  bool hasSender, hasReceiver;
};

/// One rank's seat.
class Meeting {
public:
  /// A name that no other communicator of the machine has.
  static std::string newName();

  /// Takes a seat. Faults when it is taken, or when others expect another
  /// number of ranks.
  Meeting(const std::string &name, int ranks, int rank);
  ~Meeting();
  Meeting(const Meeting &) = delete;
  Meeting &operator=(const Meeting &) = delete;

  /// Returns when all ranks have come, or false after `abort`.
  bool awaitAll();
  /// Returns when all ranks have called it, or false after `abort`.
  bool awaitEnd();

  /// Ends all waiting of this rank.
  void abort();
  bool isAborted() const { return aborted.load(); }

  /// Returns when all ranks have called it as often as this one, or false after
  /// `abort`.
  bool arrive();

  /// Says what this rank does from now on, until `leave`.
  void enter(const std::string &doing);
  void leave();

  /// The call that a rank has brought to the barrier.
  CallText &shown(int of);
  /// What a rank lets the others read.
  std::byte *board(int of);

  /// The device of each rank, 16 bytes.
  char *gpu(int of);

  Mailbox &mailbox(int from, int to);
  Connection &connection(int from, int to);
  std::byte *letter(int from, int to);
  /// Runs `change` while nobody else looks at the mailboxes, then wakes all.
  void change(const std::function<void()> &change);
  /// Returns when `condition` holds, which is asked while nobody else changes
  /// anything; false after `abort`.
  bool wait(const std::function<bool()> &condition);

  /// Where every rank is, for a report.
  std::string explain();

  const std::string name;
  const int ranks, rank;

private:
  struct Segment;
  struct Seat;
  struct Way;
  class Lock;

  void open();
  void initialize();
  Seat &seat(int of);
  Way &way(int from, int to);

  std::atomic<bool> aborted{false};
  std::byte *memory = nullptr;
  std::size_t bytes = 0;
  Segment *segment = nullptr;
};

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_MEETING_H
