//===- KernelState.cpp - What the cpu kernels have in common --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The base class of the kernels and the workspace of each thread.
//
//===----------------------------------------------------------------------===//

#include "KernelState.h"

#include "base/HugePages.h"

using namespace partita;

Kernel::State::~State() = default;

Kernel::Kernel(std::unique_ptr<State> state) : state(std::move(state)) {}
Kernel::Kernel(Kernel &&other) noexcept = default;
Kernel &Kernel::operator=(Kernel &&other) noexcept = default;
Kernel::~Kernel() = default;

std::size_t Kernel::workspaceBytes() const { return state->workspace; }

void *kernels::workspace(std::size_t bytes) {
  // It grows, never shrinks, and is freed with its thread.
  thread_local AlignedBytes data;
  thread_local std::size_t size = 0;
  if (size < bytes) {
    data.reset();
    size = 0;
    data = allocateAligned(bytes);
    size = bytes;
  }
  return data.get();
}
