//===- HostResults.h - Results outside the arena ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A large result of @predict is assembled in host memory. Before scheduling it
// is an nn.concat along dimension 0 that has the attribute `kHostBufferAttr`.
// Each operand of that is an nn.reshape, which marks the place where the chunk
// is copied out, so a chunk does not live until the concat.
//
// After scheduling, the result's buffer is empty and has the attribute, and
// each chunk is a launch of `kCopyToHost`.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_HOSTRESULTS_H
#define PARTITA_DIALECTS_SPMD_IR_HOSTRESULTS_H

#include "mlir/IR/Operation.h"

namespace partita::spmd {

/// The number of the result's buffer in the runtime's Rank::hostBuffers.
inline constexpr llvm::StringLiteral kHostBufferAttr = "host_buffer";

/// Its parameters are `kHostBufferAttr`, and in bytes the `offset` of the chunk
/// and the `total` size of the rank's shard.
inline constexpr llvm::StringLiteral kCopyToHost = "copy_to_host";

/// True for the concat or the buffer of such a result. `op` may be null.
inline bool isHostResult(mlir::Operation *op) {
  return op && op->hasAttrOfType<mlir::IntegerAttr>(kHostBufferAttr);
}

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_HOSTRESULTS_H
