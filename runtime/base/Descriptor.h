//===- Descriptor.h - An owned file descriptor ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_DESCRIPTOR_H
#define PARTITA_RUNTIME_BASE_DESCRIPTOR_H

#include <unistd.h>
#include <utility>

namespace partita {

/// Closes a file descriptor at its end.
class Descriptor {
public:
  explicit Descriptor(int number = -1) : number(number) {}
  Descriptor(Descriptor &&other) noexcept
      : number(std::exchange(other.number, -1)) {}
  Descriptor &operator=(Descriptor &&other) noexcept {
    std::swap(number, other.number);
    return *this;
  }
  ~Descriptor() {
    if (number >= 0)
      close(number);
  }

  int get() const { return number; }
  /// Leaves the closing to the caller.
  int release() { return std::exchange(number, -1); }

private:
  int number;
};

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_DESCRIPTOR_H
