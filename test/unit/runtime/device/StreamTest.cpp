//===- StreamTest.cpp - Streams and events of a CPU -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Order, reuse of events, names in failures.
//
//===----------------------------------------------------------------------===//

#include "partita/backend.h"

#include "../TestFolder.h"

#include "device/stream/Turn.h"

#include <atomic>
#include <ctime>
#include <sched.h>
#include <thread>

using namespace partita;

namespace {

class StreamTest : public testing::Test {
protected:
  Failure failure;
  std::unique_ptr<Device> device = makeCpuDevice(0, {}, failure);
  std::unique_ptr<Stream> compute = device->makeCompute();
  std::unique_ptr<Stream> comm = device->makeComm(*compute);
};

TEST_F(StreamTest, WorkIsDoneInOrder) {
  std::vector<int> order;
  for (int i = 0; i < 100; ++i)
    comm->run("append", [&order, i] { order.push_back(i); });
  comm->sync();
  for (int i = 0; i < 100; ++i)
    EXPECT_EQ(order[i], i);
}

TEST_F(StreamTest, EventsOrderTwoStreams) {
  Event computed(*device), sent(*device);
  int value = 0;
  for (int step = 1; step <= 1000; ++step) {
    compute->wait(sent);
    compute->run("add", [&] { ++value; });
    compute->record(computed);
    comm->wait(computed);
    comm->run("double", [&] { value *= 2; });
    comm->run("halve", [&] { value /= 2; });
    comm->record(sent);
  }
  compute->wait(sent);
  EXPECT_EQ(value, 1000);
}

// To wake another thread up would take longer than to do it.
TEST_F(StreamTest, ARankThatWouldOnlyWaitCommunicatesItself) {
  Event sent(*device);
  std::thread::id sender, ownSender;
  comm->run("send", [&] { sender = std::this_thread::get_id(); });
  comm->record(sent);
  compute->wait(sent);
  EXPECT_EQ(sender, std::this_thread::get_id());
  compute->communicate("send", [&] { ownSender = std::this_thread::get_id(); });
  EXPECT_EQ(ownSender, std::this_thread::get_id());
}

TEST_F(StreamTest, CommunicationGoesOnWhileTheRankComputes) {
  Event sent(*device);
  std::atomic<int> sends{0};
  for (int step = 1; step <= 100; ++step) {
    comm->run("send", [&] { ++sends; });
    comm->record(sent);
    // Returns only because another thread sends.
    compute->run("compute", [&] {
      while (sends < step)
        std::this_thread::yield();
    });
    compute->wait(sent);
    // What is left when one thread goes on is done by the next that looks.
    comm->run("send again", [&] { ++sends; });
    compute->wait(sent);
    comm->sync();
    sends = step;
  }
}

// All cores compute already, and nothing travels between machines.
TEST(CrowdedStreamTest, TheRankCommunicatesWhereItWaits) {
  Failure failure;
  MachineShare share;
  share.overlaps = false;
  std::unique_ptr<Device> device = makeCpuDevice(0, share, failure);
  std::unique_ptr<Stream> compute = device->makeCompute();
  std::unique_ptr<Stream> comm = device->makeComm(*compute);
  Event sent(*device), updated(*device);
  std::vector<std::thread::id> senders;
  auto send = [&] { senders.push_back(std::this_thread::get_id()); };
  for (int step = 1; step <= 100; ++step) {
    comm->run("send", send);
    comm->record(sent);
    comm->run("update", send);
    comm->record(updated);
    compute->run("compute",
                 [&] { EXPECT_EQ(senders.size(), std::size_t(2 * step - 2)); });
    compute->sync();
    compute->wait(sent);
    EXPECT_EQ(senders.size(), std::size_t(2 * step - 1));
    compute->wait(updated);
  }
  comm->run("halo", send);
  comm->hasten();
  EXPECT_EQ(senders.size(), 201U);
  comm->run("send", send);
  comm->sync();
  EXPECT_EQ(senders,
            std::vector<std::thread::id>(202, std::this_thread::get_id()));
}

// Left to the system, the thread that communicates would often wait for as long
// as tens of these kernels take, each time it has slept.
TEST(CrowdedStreamTest, TheThreadThatCommunicatesGetsTheCoreWhenItNeedsIt) {
  cpu_set_t all, one;
  CPU_ZERO(&one);
  ASSERT_EQ(sched_getaffinity(0, sizeof(all), &all), 0);
  for (int core = 0; CPU_COUNT(&one) == 0; ++core)
    if (CPU_ISSET(core, &all))
      CPU_SET(core, &one);
  ASSERT_EQ(sched_setaffinity(0, sizeof(one), &one), 0);
  constexpr int kNaps = 50;
  int kernels = 0;
  {
    Failure failure;
    std::unique_ptr<Device> device = makeCpuDevice(0, {}, failure);
    std::unique_ptr<Stream> compute = device->makeCompute();
    std::unique_ptr<Stream> comm = device->makeComm(*compute);
    std::atomic<bool> isSent{false};
    comm->run("send", [&] {
      for (int i = 0; i < kNaps; ++i)
        Turn::nap(std::chrono::microseconds(20));
      isSent = true;
    });
    for (; !isSent; ++kernels)
      compute->run("compute", [] {
        // Processor time, as others may use the core, too.
        std::clock_t begin = std::clock();
        while (std::clock() - begin < CLOCKS_PER_SEC / 10000) {
        }
      });
  }
  sched_setaffinity(0, sizeof(all), &all);
  EXPECT_LT(kernels, 5 * kNaps);
}

TEST_F(StreamTest, AnEventThatWasNeverRecordedIsNotWaitedFor) {
  Event event(*device);
  compute->wait(event);
  comm->wait(event);
  comm->sync();
}

TEST_F(StreamTest, WaitingIsMeasured) {
  Event done(*device);
  comm->run("sleep",
            [] { std::this_thread::sleep_for(std::chrono::milliseconds(30)); });
  comm->record(done);
  compute->wait(done);
  EXPECT_GE(compute->waitedSeconds(), 0.02);
  EXPECT_LT(compute->waitedSeconds(), 5);
}

TEST_F(StreamTest, AFailureEndsTheQueueAndIsNamed) {
  std::atomic<bool> after{false};
  Event done(*device);
  comm->run("send", [] { throw Error("no route"); });
  comm->run("later", [&] { after = true; });
  comm->record(done);
  EXPECT_THROW(comm->sync(), JobEnded);
  EXPECT_THROW(compute->wait(done), JobEnded);
  comm->finish();
  EXPECT_FALSE(after);
  EXPECT_EQ(failure.message(), "send: no route");
}

TEST_F(StreamTest, MemoryIsZeroAndAligned) {
  Memory memory(*device, 1000);
  EXPECT_EQ(reinterpret_cast<std::uintptr_t>(memory.data()) % 64, 0u);
  for (int i = 0; i < 1000; ++i)
    EXPECT_EQ(memory.data()[i], std::byte(0));
  EXPECT_TRUE(says(messageOf([&] { Memory tooMuch(*device, ~std::size_t(0)); }),
                   "found no memory for 18446744073709551615 bytes"));
}

TEST(FailureTest, TheFirstOneCounts) {
  Failure failure;
  failure.check();
  failure.raise(3, "first");
  failure.raise(1, "second");
  EXPECT_EQ(failure.rank(), 3);
  EXPECT_EQ(failure.message(), "first");
  EXPECT_THROW(failure.check(), JobEnded);
}

} // namespace
