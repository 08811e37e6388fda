//===- guard.h - What keeps bad gradients out of updates --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Generated update kernels leave an element and its optimizer state alone where
// the gradient or a result is not finite. They note the step and the place in
// one word of device memory, which keeps the least of all notes:
//
//   bits 63-35  the step
//   bits 34-0   the parameter's cache line, counted from the start of the arena
//
// Tensors and shards begin at whole lines, so a line belongs to one parameter.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_GUARD_H
#define PARTITA_GUARD_H

#include "partita/program.h"

#include <cstring>

#ifdef __CUDACC__
#include <cuda_runtime.h>
#define PARTITA_IN_KERNEL __device__ static inline
#else
#define PARTITA_IN_KERNEL static inline
#endif

namespace partita {

/// Where and for which step an update takes notes; by default nowhere.
struct UpdateGuard {
  static constexpr unsigned long long kNoNote = ~0ull;
  static constexpr std::uint32_t kNoLine = ~0u;
  static constexpr int kLineBits = 35, kLineBytes = 64;
  /// Notes count the host arena as if it began at this byte of the arena.
  static constexpr std::int64_t kHostStart = std::int64_t(1) << 39;

  UpdateGuard() = default;
  explicit UpdateGuard(const Rank &rank)
      : note(rank.badGradientNote), arena(rank.arena), step(rank.stepIndex) {}
  /// For an update of `staged`, which is a copy of the parameters at `home`.
  UpdateGuard(const Rank &rank, const void *staged, const void *home)
      : note(rank.badGradientNote),
        arena(static_cast<const std::byte *>(staged)), step(rank.stepIndex),
        start(rank.offsetOf(home)) {
    if (start >= kHostArena)
      start += kHostStart - kHostArena;
  }

  unsigned long long *note = nullptr;
  const std::byte *arena = nullptr;
  unsigned long long step = 0;
  /// The byte that `arena` stands for in notes.
  std::int64_t start = 0;
};

#ifdef __CUDACC__
/// A scalar of an update that depends on the number of updates, as Adam's bias
/// corrections do. The host computes it for both outcomes of the last step,
/// which loss scaling may have skipped, and the GPU selects one.
class CountedScalar {
public:
  template <typename Formula>
  CountedScalar(const Rank &rank, const Formula &ofUpdate)
      : unscale(rank.openUnscale),
        ifUpdated(static_cast<float>(ofUpdate(rank.updateIndex))),
        ifSkipped(static_cast<float>(
            ofUpdate(rank.updateIndex - (unscale ? 1 : 0)))) {}

  __device__ operator float() const {
    return unscale && *unscale == 0.0f ? ifSkipped : ifUpdated;
  }

private:
  const float *unscale;
  float ifUpdated, ifSkipped;
};
#endif

/// Zero times infinity is NaN: one multiply-add per number, and no branch.
template <typename... Floats> PARTITA_IN_KERNEL bool areFinite(Floats... x) {
  return (... + (0.0f * x)) == 0.0f;
}

/// `condition ? yes : no`. GCC would make a masked store of that, with which an
/// update takes several times as long on AMD processors.
PARTITA_IN_KERNEL float blend(bool condition, float yes, float no) {
#ifdef __CUDACC__
  return condition ? yes : no;
#else
  std::uint32_t a, b, mask = 0u - condition;
  std::memcpy(&a, &yes, sizeof(a));
  std::memcpy(&b, &no, sizeof(b));
  a = (a & mask) | (b & ~mask);
  std::memcpy(&yes, &a, sizeof(a));
  return yes;
#endif
}

/// The line of element `i` if that is bad and lies before `line`, else `line`.
PARTITA_IN_KERNEL std::uint32_t firstBadLine(std::uint32_t line,
                                             std::uint64_t i, bool isBad) {
  auto own =
      static_cast<std::uint32_t>(i / (UpdateGuard::kLineBytes / sizeof(float)));
  own |= 0u - !isBad;
  return own < line ? own : line;
}

/// Notes a line, counted from `parameters`, unless it is kNoLine.
PARTITA_IN_KERNEL void noteBadLine(UpdateGuard guard, const float *parameters,
                                   std::uint32_t line) {
  if (line == UpdateGuard::kNoLine || !guard.note)
    return;
  auto offset = reinterpret_cast<const std::byte *>(parameters) - guard.arena +
                guard.start;
  unsigned long long note = (guard.step << UpdateGuard::kLineBits) +
                            offset / UpdateGuard::kLineBytes + line;
#ifdef __CUDACC__
  atomicMin(guard.note, note);
#else
  unsigned long long old = UpdateGuard::kNoNote;
  while (note < old &&
         !__atomic_compare_exchange_n(guard.note, &old, note, /*weak=*/true,
                                      __ATOMIC_RELAXED, __ATOMIC_RELAXED)) {
  }
#endif
}

} // namespace partita

#undef PARTITA_IN_KERNEL

#endif // PARTITA_GUARD_H
