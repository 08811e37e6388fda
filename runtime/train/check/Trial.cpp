//===- Trial.cpp - One kernel on random data ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/check/Trial.h"
#include "base/Clock.h"
#include "io/ArrayView.h"

#include <algorithm>
#include <cmath>

using namespace partita;
using namespace partita::check;

std::int64_t check::primeAbove(std::int64_t number) {
  for (std::int64_t next = number + 1;; ++next) {
    std::int64_t divisor = 2;
    while (divisor * divisor <= next && next % divisor != 0)
      ++divisor;
    if (divisor * divisor > next)
      return next;
  }
}

std::vector<float> Operand::read(Device &device, std::int64_t first,
                                 std::int64_t elements) const {
  std::vector<std::byte> bytes(elements * sizeOf(type));
  device.copyOut(bytes.data(), start + first * sizeOf(type), bytes.size());
  return floatsOf(bytes, type);
}

Operand Trial::repeat(std::vector<float> period, std::int64_t count,
                      DType type) {
  const std::size_t bytes = count * sizeOf(type);
  std::size_t filled = period.size() * sizeOf(type);
  Operand made;
  made.count = count;
  made.type = type;
  made.start = arena.take(bytes);
  if (type == DType::f32) {
    device.copyIn(made.start, period.data(), filled);
  } else {
    constexpr std::uint16_t kSign = 0x8000;
    const std::uint16_t one = type == DType::bf16 ? 0x3F80 : 0x3C00;
    std::vector<std::uint16_t> halves;
    halves.reserve(period.size());
    for (float value : period)
      halves.push_back((value != 0 ? one : 0) | (value < 0 ? kSign : 0));
    device.copyIn(made.start, halves.data(), filled);
  }
  for (; filled < bytes; filled *= 2)
    Copy(device, std::min(filled, bytes - filled))(stream, made.start,
                                                   made.start + filled);
  made.values = std::move(period);
  return made;
}

Operand Trial::floats(std::vector<float> values) {
  const auto count = std::int64_t(values.size());
  return repeat(std::move(values), count, DType::f32);
}

Operand Trial::draw(std::int64_t count, DType type, std::int64_t spacing) {
  constexpr std::int64_t kFewestDraws = 30;
  lastPeriod = primeAbove(lastPeriod);
  const std::int64_t draws =
      primeAbove(std::max(lastPeriod / spacing, kFewestDraws));
  std::vector<float> period(std::min(count, draws * spacing));
  for (std::size_t i = 0; i < period.size(); i += spacing)
    period[i] = float(int(random() % 3) - 1);
  return repeat(std::move(period), count, type);
}

void Trial::expect(Operand &result, double tolerance,
                   const Definition &definition, std::int64_t terms) {
  constexpr std::int64_t kMostTerms = 1 << 22, kMostFetched = 1 << 20;
  const std::int64_t size = result.size();
  const auto compared =
      std::clamp<std::int64_t>(kMostTerms / (terms + 1), 32, 512);
  stream.sync();
  std::vector<std::pair<std::int64_t, double>> expected;
  double largest = 0;
  for (std::int64_t i = 0; i < std::min(size, compared); ++i) {
    // Both ends come first, where the edges of a library's tiles are.
    const std::int64_t at = size <= compared || i < compared / 16 ? size - 1 - i
                            : i < compared / 8 ? i - compared / 16
                                               : std::int64_t(random() % size);
    largest = std::max(
        largest, std::abs(expected.emplace_back(at, definition(at)).second));
  }
  if (size <= kMostFetched)
    result.fetch(device);
  for (auto [at, value] : expected) {
    const double found =
        size <= kMostFetched ? result[at] : result.read(device, at, 1)[0];
    if (!(std::abs(found - value) <= tolerance * std::max(largest, 0.1)))
      throw Error(what + " is wrong on " + device.name() + ": found " +
                  std::to_string(found) + " in element " + std::to_string(at) +
                  " of a test, expected " + std::to_string(value));
  }
}

void Trial::time(const std::function<void()> &launch) {
  constexpr double kEnoughSeconds = 5e-3;
  for (int times = 1; isTimed; times *= 4) {
    const auto start = std::chrono::steady_clock::now();
    for (int i = 0; i < times; ++i)
      launch();
    stream.sync();
    seconds = secondsSince(start) / times;
    if (seconds * times >= kEnoughSeconds)
      return;
  }
}
