//===- Casts.h - Floats as bf16 on their way --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_NCCL_CASTS_H
#define PARTITA_RUNTIME_COMM_NCCL_CASTS_H

#include "partita/device.h"

namespace partita {

/// Queue a kernel that converts `count` floats, or makes them. Several `runs`
/// of floats that begin `stride` apart become neighbours.
void castToBf16(Stream &stream, const void *x, void *y, std::int64_t count,
                int runs = 1, std::int64_t stride = 0);
void castFromBf16(Stream &stream, const void *x, void *y, std::int64_t count);

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_NCCL_CASTS_H
