//===- Fragments.cpp - Checks of the warp matrix functions ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#define __CUDACC__
#include "Fault.h"

#include <atomic>
#include <cstdint>
#include <mma.h>

static std::atomic<std::int64_t> laneProducts;

void emulation::meetAtMatrix(const char *call, const void *matrix,
                             std::size_t rowBytes) {
  const auto own = reinterpret_cast<std::uintptr_t>(matrix);
  if (own % 32 != 0 || rowBytes % 16 != 0)
    fault(call, "found the address " + hexadecimal(matrix) + " and rows of " +
                    std::to_string(rowBytes) +
                    " bytes, expected multiples of 32 and of 16");
  if (__shfl_sync(0xFFFFFFFFu, own, 0) != own)
    fault(call, "found lanes with different addresses, expected one matrix");
}

void emulation::noteFragmentProduct() {
  laneProducts.fetch_add(1, std::memory_order_relaxed);
}

std::int64_t emulation::fragmentProducts() { return laneProducts / warpSize; }
