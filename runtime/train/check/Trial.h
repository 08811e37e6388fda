//===- Trial.h - One kernel on random data ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_CHECK_TRIAL_H
#define PARTITA_RUNTIME_TRAIN_CHECK_TRIAL_H

#include "kernels/LibraryCalls.h"
#include "train/check/BorrowedArena.h"

#include <functional>
#include <random>

namespace partita::check {

/// Gives a variable its present value back at the end of a scope.
template <typename T> class Restored {
public:
  explicit Restored(T &variable) : variable(variable), value(variable) {}
  Restored(const Restored &) = delete;
  Restored &operator=(const Restored &) = delete;
  ~Restored() { variable = std::move(value); }

private:
  T &variable;
  T value;
};

/// Elements on the device and, as floats, on the host. The host keeps only one
/// period of a large operand.
class Operand {
public:
  template <typename T = void> T *data() {
    return reinterpret_cast<T *>(start);
  }
  double operator[](std::int64_t i) const {
    return values[std::size_t(i) < values.size() ? i : i % values.size()];
  }
  std::int64_t size() const { return count; }
  /// Updates the floats with what a kernel has written.
  void fetch(Device &device) { values = read(device, 0, count); }

private:
  friend class Trial;
  std::vector<float> read(Device &device, std::int64_t first,
                          std::int64_t elements) const;

  std::vector<float> values;
  std::int64_t count = 0;
  DType type = DType::f32;
  std::byte *start = nullptr;
};

class Trial {
public:
  using Definition = std::function<double(std::int64_t)>;

  Trial(Stream &stream, BorrowedArena &arena, std::string what)
      : stream(stream), device(stream.device), arena(arena),
        what(std::move(what)) {}

  Operand floats(std::vector<float> values);
  /// Returns -1, 0 and 1, which every type holds exactly. Only the elements at
  /// multiples of `spacing` are drawn, and the others are 0.
  Operand draw(std::int64_t count, DType type, std::int64_t spacing = 1);

  /// Waits for the kernel and compares up to 512 elements of its result, or
  /// fewer if each has very many `terms`. `tolerance` is a share of the largest
  /// of them.
  void expect(Operand &result, double tolerance, const Definition &definition,
              std::int64_t terms = 1);
  /// Sets `seconds` to the time of one `launch`, if `isTimed`.
  void time(const std::function<void()> &launch);

  Stream &stream;
  Device &device;
  BorrowedArena &arena;
  bool isTimed = false;
  double seconds = 0;

private:
  Operand repeat(std::vector<float> period, std::int64_t count, DType type);

  std::string what;
  std::mt19937_64 random;
  /// Each operand has another prime for its period, so that a wrong index
  /// hardly ever finds the right numbers.
  std::int64_t lastPeriod = 1 << 16;
};

std::int64_t primeAbove(std::int64_t number);

/// Sums of -1, 0 and 1 are exact, but for Winograd's transforms and a result
/// that is rounded.
inline double toleranceOf(DType factors, bool tf32) {
  return factors == DType::f32 && !tf32 ? 1e-4 : 1e-2;
}

/// At most `most`, a multiple of 64, and as well aligned as `size`: libraries
/// choose their code by that.
constexpr std::int64_t shrunk(std::int64_t size, std::int64_t most) {
  return size <= most ? size : most - 63 + (size - 1) % 64;
}

void run(Trial &trial, const kernels::MatmulCall &call);
void run(Trial &trial, const kernels::ConvCall &call);
void run(Trial &trial, const kernels::AttentionCall &call);
void run(Trial &trial, const kernels::RoutedCall &call);

} // namespace partita::check

#endif // PARTITA_RUNTIME_TRAIN_CHECK_TRIAL_H
