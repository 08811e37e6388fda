//===- pipe.h - Messages between the stages of a pipeline -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// How an emitted program sends values to the ranks of other stages. A transfer
// runs on the comm stream while the rank computes:
//
//   Pipe pipe{rank};
//   SendChannel out{pipe, 0, /*stage=*/0, "fc1", {{1, DType::f32, 80, 0}}};
//   ...
//   out.await(batch);                    // the last message has left
//   fc1(compute, x, weight, at<float>(0));
//   pipe.transfer({out.send(batch)});
//   ...
//   pipe.await();                        // at the end of a step
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PIPE_H
#define PARTITA_PIPE_H

#include "partita/program.h"

#include <initializer_list>
#include <memory>
#include <vector>

namespace partita {

class Pipe;

/// Where one value of a channel lies in the arena, and who is at the other end.
struct Mailbox {
  /// The other rank, by its number in the job.
  int peer = 0;
  DType type = DType::f32;
  std::int64_t count = 0;
  /// It is a ring: micro-batch b lies at the byte offset + b % depth * stride.
  std::int64_t offset = 0, depth = 1, stride = 0;
};

/// One end of a channel, which holds all values that one pass of a stage
/// computes for another pipeline rank. Between two ranks, the nth mailbox of
/// one end meets the nth of the other.
class PipeChannel {
public:
  /// The content of the mailboxes for a micro-batch.
  struct Message {
    PipeChannel &channel;
    std::int64_t microBatch;
  };

  PipeChannel(const PipeChannel &) = delete;
  PipeChannel &operator=(const PipeChannel &) = delete;
  ~PipeChannel();

  /// Makes later work of the compute stream start after the latest transfer
  /// that uses the same bytes as this micro-batch. A pass calls it before it
  /// reads what it receives, or overwrites what was sent.
  void await(std::int64_t microBatch);

protected:
  PipeChannel(Pipe &pipe, bool sends, int number, int stage, const char *label,
              std::vector<Mailbox> mailboxes);

private:
  friend class Pipe;
  struct State;
  std::unique_ptr<State> state;
};

/// Both ends of a channel have the same `number`. `stage` is the one at this
/// end, or -1 for the update, and `label` is a string literal.
class SendChannel : public PipeChannel {
public:
  SendChannel(Pipe &pipe, int number, int stage, const char *label,
              std::vector<Mailbox> mailboxes)
      : PipeChannel(pipe, /*sends=*/true, number, stage, label,
                    std::move(mailboxes)) {}

  Message send(std::int64_t microBatch) { return {*this, microBatch}; }
};

class ReceiveChannel : public PipeChannel {
public:
  ReceiveChannel(Pipe &pipe, int number, int stage, const char *label,
                 std::vector<Mailbox> mailboxes)
      : PipeChannel(pipe, /*sends=*/false, number, stage, label,
                    std::move(mailboxes)) {}

  Message receive(std::int64_t microBatch) { return {*this, microBatch}; }
};

/// A rank's connection to the other stages. It outlives its channels.
class Pipe {
public:
  /// All ranks make theirs together, like a group of Rank::communicator.
  explicit Pipe(Rank &rank);
  /// The same over a given group, whose ranks are the peers of the mailboxes.
  /// Offsets count from `arena`, and `observer` may be null.
  Pipe(Communicator &group, Stream &compute, Stream &comm, std::byte *arena,
       Observer *observer = nullptr);
  Pipe(const Pipe &) = delete;
  Pipe &operator=(const Pipe &) = delete;
  ~Pipe();

  /// Exchanges one message with each peer in each direction that is used, so
  /// that no step waits for a connection to be made. The runtime calls this on
  /// all ranks when their programs have been made. Throws `Error` if the two
  /// ends of a channel differ.
  void connect();

  /// Says that the work issued from now on is the "forward", "backward" or
  /// "weights" pass of a stage, for traces and the watchdog.
  void begin(const char *pass, int stage, std::int64_t microBatch);
  /// Says that it belongs to no stage, as the update does.
  void leaveStages() { begin("", -1, -1); }

  /// Sends and receives messages together on the comm stream, after the work
  /// that has been issued on the compute stream so far.
  void transfer(std::initializer_list<PipeChannel::Message> messages);
  /// Makes later work of the compute stream start after all transfers.
  void await();

private:
  friend class PipeChannel;
  /// Says that mailboxes name ranks of the job, and not those of the group.
  void numberPeersInJob();
  struct State;
  std::unique_ptr<State> state;
};

} // namespace partita

#endif // PARTITA_PIPE_H
