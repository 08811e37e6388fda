//===- ShardedReads.h - Reads of sharded parameters -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A sharded parameter is gathered for the forward pass, freed, and gathered
// again for the backward pass. What was computed from it alone, such as a
// transposed or downcast copy, must not outlive it either.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_SHARDEDREADS_H
#define PARTITA_PASSES_SCHEDULE_SHARDEDREADS_H

#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "llvm/ADT/StringSet.h"

namespace partita {

/// Whether the sync method of a variable shards its value. Every stage of ZeRO
/// does so if training reads only the 16-bit copy, since then only the owner of
/// a shard needs its f32 values.
bool hasShardedValue(nn::VariableOp variable);

/// Gives each fragment its own reads of the parameters named `sharded`, and its
/// own copy of what depends on parameters alone, right before the first use.
/// The mark of each read says which pass it serves.
void separateShardedReads(mlir::func::FuncOp function,
                          const llvm::StringSet<> &sharded);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_SHARDEDREADS_H
