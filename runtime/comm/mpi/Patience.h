//===- Patience.h - How long to sleep between looks at MPI ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// MPI never sleeps, and moves nothing unless it is called. Each look takes some
// microseconds from whoever computes on the same core, and each nap may leave a
// link idle. So naps follow the speed of the link.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_COMM_MPI_PATIENCE_H
#define PARTITA_COMM_MPI_PATIENCE_H

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>

namespace partita {

using Microseconds = std::chrono::duration<double, std::micro>;

/// The speed of a group's links, as its last large calls have seen it.
class LinkSpeed {
public:
  void note(std::int64_t bytes, Microseconds time) {
    // Smaller calls measure latency.
    constexpr std::int64_t kLeastBytes = std::int64_t(128) * 1024;
    if (bytes >= kLeastBytes)
      perByte[calls++ % perByte.size()] = time / double(bytes);
  }

  /// By the fastest call, since the others may have waited for a late peer.
  /// Zero until there have been enough.
  Microseconds timeOf(std::int64_t bytes) const {
    return *std::min_element(perByte.begin(), perByte.end()) * double(bytes);
  }

private:
  std::array<Microseconds, 4> perByte{};
  std::size_t calls = 0;
};

/// How long to sleep when nothing has happened for `waited`; zero to look again
/// at once. `message` is what the largest awaited message takes on the link.
/// `isAlone`: the rank does not compute meanwhile.
inline Microseconds napAfter(Microseconds waited, Microseconds message,
                             bool isAlone) {
  // Long enough for an answer from the same machine. Where nobody computes
  // meanwhile, for a segment on a link of 1 Gbit/s: who naps keeps its peer
  // waiting, which then naps, too, and so on (a reduce-scatter of 0.8 MB
  // between two hosts took 2 ms instead of 0.5).
  constexpr Microseconds kSpin{100}, kSpinAlone{1000};
  // In a short nap a network of some Gbit/s does not run out of what MPI has
  // given to the kernel.
  constexpr Microseconds kShortest{20}, kShort{200}, kLongest{2000};

  // A slow link has the next message to send while this one is on its way.
  if (Microseconds nap = std::min(message, kLongest) / (isAlone ? 4 : 1);
      nap > kShort)
    return nap;
  Microseconds spin = isAlone ? kSpinAlone : kSpin;
  if (waited < spin)
    return {};
  // A long wait gets longer by an eighth at most.
  Microseconds most =
      isAlone ? kShort : std::clamp(waited / 8, kShort, kLongest);
  return std::clamp(waited - spin, kShortest, most);
}

/// How fast the segments of one transfer follow each other. Whole transfers say
/// nothing about the link, because most of them wait for a peer that computes.
class SegmentPace {
public:
  /// Segments have left or arrived after a wait of `gap`.
  void note(Microseconds gap) {
    // One long gap must not slow down a fast link for long.
    constexpr Microseconds kLongest{4000};
    latest = std::min(std::max(gap, latest / 2), kLongest);
    // A slow link keeps the rank waiting again and again, a late peer once.
    if (gap > kPause && ++pauses < 2)
      latest = {};
  }

  /// Returns how long to sleep when nothing has happened for `waited`.
  Microseconds napAfter(Microseconds waited, bool isAlone) const {
    // A stage may wait in a bubble for seconds, and should leave its core to
    // others then even if its own rank has no use for it.
    constexpr Microseconds kLongWait{8000};
    return partita::napAfter(waited, latest / 2, isAlone && waited < kLongWait);
  }

private:
  static constexpr Microseconds kPause{400};
  Microseconds latest{};
  int pauses = 0;
};

} // namespace partita

#endif // PARTITA_COMM_MPI_PATIENCE_H
