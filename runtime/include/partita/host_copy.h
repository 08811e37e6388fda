//===- host_copy.h - Results that leave the arena ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_HOST_COPY_H
#define PARTITA_HOST_COPY_H

#include "partita/device.h"

#include <cstddef>
#include <cstdint>
#include <vector>

namespace partita {

/// Copies a chunk of `bytes` into a host buffer of `total` bytes, such as one
/// of Rank::hostBuffers. The call waits for the stream, and so the chunk's
/// memory is free when it returns. It cannot be part of a CUDA graph.
class CopyToHost {
public:
  CopyToHost(Device &device, std::int64_t bytes, std::int64_t total)
      : device(device), bytes(bytes), total(total) {}

  void operator()(Stream &stream, const void *chunk,
                  std::vector<std::byte> &host, std::int64_t offset) const {
    host.resize(total);
    stream.sync();
    device.copyOut(host.data() + offset, chunk, bytes);
  }

private:
  Device &device;
  std::size_t bytes, total;
};

} // namespace partita

#endif // PARTITA_HOST_COPY_H
