//===- DomainLoops.h - The loops that a domain split shards -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A convolution shards its first spatial dimension. The layers behind it may
// hold that dimension anywhere, for example with channels last or as the
// windows of an attention. They need no reshard if they shard the same one.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_DOMAINLOOPS_H
#define PARTITA_PASSES_PLAN_APPLY_DOMAINLOOPS_H

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "llvm/ADT/DenseMap.h"

namespace partita::plan {

using DomainLoops = llvm::DenseMap<mlir::Operation *, int>;

/// Returns the loop over the rows of an image for each forward operation of
/// `function` that has one.
DomainLoops findDomainLoops(mlir::func::FuncOp function);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_DOMAINLOOPS_H
