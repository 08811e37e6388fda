//===- TransferCases.cpp - Messages between two ranks ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ChannelCases.h"

#include "partita/pipe.h"

#include <numeric>

using namespace partita;

namespace {

Communicator &groupOfAll(ChannelRank &rank) {
  std::vector<int> members(rank.world.size);
  std::iota(members.begin(), members.end(), 0);
  return rank.group(members);
}

/// The bytes of message number `which` of a rank.
std::vector<std::uint8_t> bytesOf(int from, int which, std::int64_t count) {
  std::vector<std::uint8_t> bytes(count);
  for (std::int64_t i = 0; i < count; ++i)
    bytes[i] = std::uint8_t(i % 251 + 31 * from + 7 * which);
  return bytes;
}

void expectThat(bool holds, const std::string &what) {
  if (!holds)
    throw Error(what + " is not what was expected");
}

/// Each rank sends to both neighbours before it receives, in one transfer. The
/// messages have several types, and sizes from none to more segments than
/// travel at once.
void transferBothWays(ChannelRank &rank) {
  Communicator &group = groupOfAll(rank);
  constexpr std::pair<DType, std::int64_t> kValues[] = {{DType::boolean, 3},
                                                        {DType::f32, 0},
                                                        {DType::bf16, 500'001},
                                                        {DType::i64, 1}};
  struct Buffer {
    std::vector<std::uint8_t> bytes, expected;
  };
  std::vector<Buffer> buffers;
  buffers.reserve(4 * std::size(kValues));
  PeerMessages messages;
  int self = group.rank();
  std::int64_t sent = 0;
  for (bool isSend : {true, false})
    for (int peer : {self - 1, self + 1}) {
      if (peer < 0 || peer == group.size())
        continue;
      for (auto [type, count] : kValues) {
        std::int64_t size = count * std::int64_t(sizeOf(type));
        Buffer &buffer = buffers.emplace_back();
        buffer.expected = bytesOf(isSend ? self : peer, int(type), size);
        buffer.bytes =
            isSend ? buffer.expected : std::vector<std::uint8_t>(size);
        messages.push_back({isSend, peer, buffer.bytes.data(), type, count});
        sent += isSend ? size : 0;
      }
    }
  Traffic traffic;
  group.setTraffic(&traffic);
  group.transfer(rank.comm, messages);
  rank.comm.sync();
  group.setTraffic(nullptr);
  for (const Buffer &buffer : buffers)
    expectThat(buffer.bytes == buffer.expected, "a message");
  expectThat(traffic.totalBytes() == sent, "the number of bytes sent");
}

/// The first and the last rank talk while the others are in a call of the
/// world, which they cannot leave before those two have finished.
void transferNeedsTwoRanks(ChannelRank &rank) {
  Communicator &group = groupOfAll(rank);
  int self = group.rank(), last = group.size() - 1;
  std::int32_t value = self == 0 ? 42 : 0;
  if (last > 0 && (self == 0 || self == last))
    group.transfer(rank.comm,
                   {{self == 0, last - self, &value, DType::i32, 1}});
  rank.comm.sync();
  rank.world.barrier();
  expectThat(value == (self == 0 || self == last ? 42 : 0), "the message");
}

/// Micro-batches pass a stage on each rank, through rings of different depths
/// that are much shorter than the step. Each stage adds 1.
void pipeThroughRings(ChannelRank &rank) {
  Communicator &group = groupOfAll(rank);
  constexpr std::int64_t kBatches = 7, kBytes = sizeof(std::int64_t);
  const int self = group.rank(), last = group.size() - 1;
  std::vector<std::int64_t> arena(8), results;
  std::int64_t *in = arena.data(), *tag = in + 3, *out = in + 5;
  Pipe pipe(group, rank.compute, rank.comm,
            reinterpret_cast<std::byte *>(arena.data()));
  std::vector<Mailbox> inboxes, outboxes;
  if (self > 0)
    inboxes = {{self - 1, DType::i64, 1, 0, 3, kBytes},
               {self - 1, DType::i64, 1, 3 * kBytes, 2, kBytes}};
  if (self < last)
    outboxes.assign(2, {self + 1, DType::i64, 1, 5 * kBytes, 2, kBytes});
  ReceiveChannel input(pipe, self - 1, self, "x", inboxes);
  SendChannel output(pipe, self, self, "y", outboxes);
  pipe.connect();
  for (std::int64_t step = 0; step < 2; ++step) {
    pipe.transfer({input.receive(0)});
    for (std::int64_t batch = 0; batch < kBatches; ++batch) {
      if (batch + 1 < kBatches)
        pipe.transfer({input.receive(batch + 1)});
      input.await(batch);
      output.await(batch);
      rank.run(rank.compute, "stage", [=, &results] {
        bool agree = in[batch % 3] == tag[batch % 2];
        std::int64_t x = self == 0 ? 1000 * step + 10 * batch : in[batch % 3];
        results.push_back(out[batch % 2] = agree ? x + 1 : -1);
      });
      pipe.transfer({output.send(batch)});
    }
    pipe.await();
  }
  rank.compute.sync();
  rank.comm.sync();
  expectThat(results.size() == 2 * kBatches, "the number of micro-batches");
  for (std::int64_t i = 0; i < 2 * kBatches; ++i)
    expectThat(results[i] ==
                   1000 * (i / kBatches) + 10 * (i % kBatches) + self + 1,
               "micro-batch " + std::to_string(i));
}

} // namespace

std::vector<ChannelCase> partita::transferCases() {
  return {{"transferBothWays", transferBothWays},
          {"transferNeedsTwoRanks", transferNeedsTwoRanks},
          {"pipeThroughRings", pipeThroughRings}};
}
