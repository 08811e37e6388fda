//===- Offload.h - Buffers in host memory -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_OFFLOAD_H
#define PARTITA_DIALECTS_SPMD_IR_OFFLOAD_H

#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita::spmd {

/// The offset at which the host arena begins. Both arenas lie in one address
/// space, so an offset identifies a byte wherever it is.
constexpr int64_t kHostArena = int64_t(1) << 48;

constexpr unsigned kNumStreams = getMaxEnumValForStream() + 1;

inline bool isCopyStream(Stream stream) {
  return stream == Stream::upload || stream == Stream::download;
}

inline bool isOnHost(mlir::Value buffer) {
  auto op = buffer.getDefiningOp<BufferOp>();
  return op && int64_t(op.getOffset()) >= kHostArena;
}

/// The attribute of a launch or a collective that lists where the device has
/// its operands.
constexpr llvm::StringLiteral kStagedAttr = "staged";

/// Returns where a launch or a collective finds its operand `buffer` on the
/// device, if that buffer lives on the host.
std::optional<int64_t> stagedOffsetOf(mlir::Operation *user,
                                      mlir::Value buffer);

/// Checks the stream and the staged operands of a launch or a collective.
mlir::LogicalResult verifyStaging(mlir::Operation *op, Stream stream);

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_OFFLOAD_H
