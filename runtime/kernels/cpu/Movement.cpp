//===- Movement.cpp - Concatenation, copies and fills ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The kernels that only move whole runs of memory.
//
//===----------------------------------------------------------------------===//

#include "../Plans.h"
#include "KernelState.h"
#include "Parallel.h"
#include "partita/rounding.h"

#include <array>
#include <cstring>

using namespace partita;
using namespace partita::kernels;

namespace {

using Word = std::uint32_t;

struct ConcatState final : Kernel::State, ConcatPlan {
  using ConcatPlan::ConcatPlan;
};

struct CountState final : Kernel::State {
  explicit CountState(std::int64_t count) : count(count) {}
  std::int64_t count;
};

struct IotaState final : Kernel::State {
  IotaState(std::int64_t count, std::int64_t start)
      : count(count), start(start) {}
  std::int64_t count, start;
};

/// Parts copied by one launch, whose pointers it can hold.
constexpr std::size_t kParts = 8;

/// Bytes or elements that one thread moves at a time.
constexpr std::int64_t kPiece = 1 << 14;

} // namespace

Concat::Concat(Device &, std::int64_t outer, Dims parts)
    : Kernel(std::make_unique<ConcatState>(outer, parts)) {}

void Concat::operator()(Stream &stream,
                        std::initializer_list<const void *> inputs,
                        void *y) const {
  const auto &concat = as<ConcatState>(state);
  concat.checkInputs(inputs.size());
  std::int64_t at = 0;
  for (std::size_t first = 0; first < inputs.size(); first += kParts) {
    std::size_t count = std::min(kParts, inputs.size() - first);
    std::array<const void *, kParts> sources{};
    std::copy_n(inputs.begin() + first, count, sources.begin());
    stream.run("concat", [&concat, sources, first, count, at, y] {
      const std::int64_t *sizes = concat.parts.data() + first;
      parallelFor(concat.outer, concat.total,
                  [&](std::int64_t begin, std::int64_t end, int) {
                    for (std::int64_t row = begin; row < end; ++row) {
                      Word *to =
                          static_cast<Word *>(y) + row * concat.total + at;
                      for (std::size_t i = 0; i < count; ++i) {
                        auto *from = static_cast<const Word *>(sources[i]);
                        to = std::copy_n(from + row * sizes[i], sizes[i], to);
                      }
                    }
                  });
    });
    for (std::size_t i = first; i < first + count; ++i)
      at += concat.parts[i];
  }
}

Fill::Fill(Device &, std::int64_t count)
    : Kernel(std::make_unique<CountState>(count)) {
  checkShape("fill", {count});
}

void Fill::operator()(Stream &stream, float value, float *y) const {
  std::int64_t count = as<CountState>(state).count;
  stream.run("fill", [count, value, y] {
    parallelFor(count, 1, [&](std::int64_t begin, std::int64_t end, int) {
      std::fill(y + begin, y + end, value);
    });
  });
}

Accumulate::Accumulate(Device &, std::int64_t count)
    : Kernel(std::make_unique<CountState>(count)) {
  checkShape("accumulate", {count});
}

void Accumulate::operator()(Stream &stream, const float *x, float *total,
                            std::int64_t microStep) const {
  std::int64_t count = as<CountState>(state).count;
  stream.run("accumulate", [=] {
    parallelFor(count, 1, [&](std::int64_t begin, std::int64_t end, int) {
      if (microStep == 0)
        std::copy(x + begin, x + end, total + begin);
      else
        for (std::int64_t i = begin; i < end; ++i)
          total[i] += x[i];
    });
  });
}

namespace {
struct RoundedSumState final : Kernel::State {
  RoundedSumState(std::int64_t count, DType terms)
      : count(count), terms(terms) {}

  std::int64_t count;
  DType terms;
};

template <typename T>
void addRounded(const T *x, std::uint16_t *total, std::int64_t begin,
                std::int64_t end, RoundingNoise noise,
                std::uint32_t microStep) {
  std::uint16_t kept = microStep == 0 ? 0 : UINT16_MAX;
  for (std::int64_t i = begin; i < end; ++i)
    total[i] = roundToBf16(widenBf16(total[i] & kept) + float(x[i]),
                           noise(std::uint32_t(i), microStep));
}
} // namespace

RoundedAccumulate::RoundedAccumulate(Device &, std::int64_t count, DType terms)
    : Kernel(std::make_unique<RoundedSumState>(count, terms)) {
  checkShape("accumulate", {count});
}

void RoundedAccumulate::operator()(Stream &stream, const void *x, void *total,
                                   std::int64_t microStep, std::uint64_t seed,
                                   std::int64_t step, std::int64_t id) const {
  const auto &sum = as<RoundedSumState>(state);
  RoundingNoise noise(seed, step, std::uint64_t(id));
  auto *bits = static_cast<std::uint16_t *>(total);
  stream.run("accumulate", [=, &sum] {
    parallelFor(sum.count, 1, [&](std::int64_t begin, std::int64_t end, int) {
      withElements(sum.terms, x, [&](auto *terms) {
        addRounded(terms, bits, begin, end, noise, std::uint32_t(microStep));
      });
    });
  });
}

ScaleBy::ScaleBy(Device &, std::int64_t count)
    : Kernel(std::make_unique<CountState>(count)) {
  checkShape("scale", {count});
}

void ScaleBy::operator()(Stream &stream, const float *x, float *y,
                         float factor) const {
  std::int64_t count = as<CountState>(state).count;
  stream.run("scale", [=] {
    parallelFor(count, 1, [&](std::int64_t begin, std::int64_t end, int) {
      for (std::int64_t i = begin; i < end; ++i)
        y[i] = x[i] * factor;
    });
  });
}

Iota::Iota(Device &, std::int64_t count, std::int64_t start)
    : Kernel(std::make_unique<IotaState>(count, start)) {
  checkShape("iota", {count});
}

void Iota::operator()(Stream &stream, float *y) const {
  const auto &iota = as<IotaState>(state);
  stream.run("iota", [&iota, y] {
    for (std::int64_t i = 0; i < iota.count; ++i)
      y[i] = static_cast<float>(iota.start + i);
  });
}

Copy::Copy(Device &, std::size_t bytes)
    : Kernel(std::make_unique<CountState>(static_cast<std::int64_t>(bytes))) {}

void Copy::operator()(Stream &stream, const void *x, void *y) const {
  std::int64_t bytes = as<CountState>(state).count;
  if (x == y || bytes == 0)
    return;
  stream.run("copy", [bytes, x, y] {
    std::int64_t pieces = (bytes + kPiece - 1) / kPiece;
    parallelFor(pieces, kPiece / 4,
                [&](std::int64_t begin, std::int64_t end, int) {
                  std::int64_t first = begin * kPiece;
                  std::memcpy(static_cast<char *>(y) + first,
                              static_cast<const char *>(x) + first,
                              std::min(bytes, end * kPiece) - first);
                });
  });
}
