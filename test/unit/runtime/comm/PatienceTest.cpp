//===- PatienceTest.cpp - Naps between looks at MPI -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/mpi/Patience.h"

#include <gtest/gtest.h>

using namespace partita;

namespace {

constexpr std::int64_t kSegment = 48'000, kCall = 1'000'000;

Microseconds timeAt(double megabitsPerSecond, std::int64_t bytes) {
  return Microseconds(8 * double(bytes) / megabitsPerSecond);
}

struct Wait {
  int naps = 0;
  Microseconds spun{}, late{};
};

/// A wait for what comes after `time`, with looks of a microsecond.
Wait waitFor(Microseconds time, Microseconds message, bool isAlone) {
  constexpr Microseconds kLook{1};
  Wait wait;
  Microseconds now{};
  while (now < time) {
    Microseconds nap = napAfter(now, message, isAlone);
    if (nap > Microseconds::zero())
      ++wait.naps;
    else
      wait.spun += kLook;
    now += nap + kLook;
  }
  wait.late = now - time;
  return wait;
}

TEST(Patience, SleepsThroughASegmentOfASlowLink) {
  Microseconds segment = timeAt(100, kSegment);
  for (bool isAlone : {false, true}) {
    Wait wait = waitFor(segment, segment, isAlone);
    EXPECT_EQ(wait.spun.count(), 0);
    EXPECT_LE(wait.naps, isAlone ? 8 : 2);
    EXPECT_LT(wait.late, segment / 4);
  }
}

TEST(Patience, DoesNotSleepForFastLinksOrSmallMessages) {
  for (Microseconds message :
       {timeAt(10'000, kSegment), timeAt(100, 64), Microseconds::zero()})
    for (bool isAlone : {false, true})
      EXPECT_EQ(waitFor(Microseconds(90), message, isAlone).naps, 0);
}

TEST(Patience, BacksOffFromALatePeerOnlyBesideComputation) {
  Microseconds time(20'000);
  Wait beside = waitFor(time, {}, /*isAlone=*/false);
  EXPECT_LT(beside.naps, 40);
  EXPECT_LT(beside.late, time / 8);
  EXPECT_LE(waitFor(time, {}, /*isAlone=*/true).late.count(), 201);
}

TEST(SegmentPace, LeavesTheCoreInABubble) {
  SegmentPace pace;
  EXPECT_EQ(pace.napAfter(Microseconds(50), /*isAlone=*/true).count(), 0);
  EXPECT_EQ(pace.napAfter(Microseconds(1e6), /*isAlone=*/true).count(), 2000);
}

TEST(SegmentPace, TellsASlowLinkFromALatePeer) {
  SegmentPace pace;
  pace.note(Microseconds(1e6));
  EXPECT_EQ(pace.napAfter({}, /*isAlone=*/false).count(), 0);
  Microseconds segment = timeAt(100, kSegment);
  pace.note(segment);
  EXPECT_EQ(pace.napAfter({}, /*isAlone=*/false), segment / 2);
  for (int i = 0; i < 8; ++i)
    pace.note(timeAt(10'000, kSegment));
  EXPECT_EQ(pace.napAfter({}, /*isAlone=*/false).count(), 0);
}

TEST(LinkSpeed, IsThatOfTheFastestOfTheLastLargeCalls) {
  LinkSpeed speed;
  speed.note(kCall, timeAt(100, kCall));
  EXPECT_EQ(speed.timeOf(kSegment).count(), 0);
  for (double rate : {10, 1'000, 50})
    speed.note(kCall, timeAt(rate, kCall));
  for (int call = 0; call < 8; ++call)
    speed.note(4, Microseconds(1'000));
  EXPECT_DOUBLE_EQ(speed.timeOf(kSegment).count(), 384);
  for (int call = 0; call < 4; ++call)
    speed.note(kCall, timeAt(100, kCall));
  EXPECT_DOUBLE_EQ(speed.timeOf(kSegment).count(), 3'840);
}

} // namespace
