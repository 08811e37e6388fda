//===- Scratch.h - Memory that calls on a stream share ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A graph keeps the addresses that libraries were given when it was captured.
// So once there is a graph, a request always gets the same address: memory that
// is too small for a later one stays, and a larger piece is added beside it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_CUDA_SCRATCH_H
#define PARTITA_DEVICE_CUDA_SCRATCH_H

#include "device/cuda/CudaDevice.h"

#include <deque>

namespace partita {

class Scratch {
public:
  /// At least `bytes` bytes. Frees nothing, which would wait for the device.
  void *get(CudaDevice &device, std::size_t bytes) {
    for (Memory &piece : pieces)
      if (piece.size() >= bytes)
        return piece.data();
    return pieces.emplace_back(device, bytes).data();
  }

  /// Makes sure that `get` allocates nothing for so many bytes.
  void reserve(CudaDevice &device, std::size_t bytes) {
    // What is too small is freed first: there may not be room for both.
    if (!pieces.empty() && pieces.back().size() < bytes &&
        !device.captured().hasGraphs())
      pieces.clear();
    get(device, bytes);
  }

private:
  /// The largest is the last.
  std::deque<Memory> pieces;
};

} // namespace partita

#endif // PARTITA_DEVICE_CUDA_SCRATCH_H
