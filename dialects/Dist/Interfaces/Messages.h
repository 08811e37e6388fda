//===- Messages.h - Who sends what between stages ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_MESSAGES_H
#define PARTITA_DIALECTS_DIST_INTERFACES_MESSAGES_H

#include "dialects/Dist/IR/Redistribution.h"
#include "mlir/IR/Operation.h"

namespace partita::dist {

/// Returns what `rank` exchanges with each peer at `end`, an spmd.send or
/// spmd.receive with a `reshard`. Boxes are relative to the rank's own shard,
/// in increasing order and not empty; `from` is the peer in either direction.
std::vector<Piece> piecesOfMessage(mlir::Operation *end, int64_t rank);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_MESSAGES_H
