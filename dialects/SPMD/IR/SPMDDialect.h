//===- SPMDDialect.h - One rank's program ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The dialect `spmd` and its operations.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_SPMDDIALECT_H
#define PARTITA_DIALECTS_SPMD_IR_SPMDDIALECT_H

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/Bytecode/BytecodeOpInterface.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/Builders.h"
#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/BuiltinTypes.h"
#include "mlir/IR/Dialect.h"
#include "mlir/IR/OpDefinition.h"
#include "mlir/IR/OpImplementation.h"
#include "mlir/IR/SymbolTable.h"
#include "mlir/Interfaces/InferTypeOpInterface.h"
#include "mlir/Interfaces/SideEffectInterfaces.h"

#include "dialects/SPMD/IR/SPMDDialect.h.inc"
#include "dialects/SPMD/IR/SPMDEnums.h.inc"

#define GET_ATTRDEF_CLASSES
#include "dialects/SPMD/IR/SPMDAttrs.h.inc"

#include "dialects/SPMD/IR/SPMDInterfaces.h.inc"

#define GET_OP_CLASSES
#include "dialects/SPMD/IR/SPMDOps.h.inc"

namespace partita::spmd {

/// Discardable attributes of a class's functions: the class (a symbol) and the
/// phase (a PhaseAttr).
constexpr llvm::StringLiteral kClassAttr = "spmd.class";
constexpr llvm::StringLiteral kPhaseAttr = "spmd.phase";

/// Discardable attribute of a local operation: the split it is a part of, for
/// readers of the emitted program.
constexpr llvm::StringLiteral kSplitAttr = "spmd.split";

/// Discardable attribute of a local operation with a split: what the whole
/// operation has instead, as far as it cannot be told from the part. The result
/// types are `results`; attributes that the part changes (paddings, starts,
/// sizes, groups, the scale of local statistics) are given by name. Where the
/// part leaves out empty operands, `operands` are the types of all and
/// `present` says which ones the part has.
///
///   nn.conv ... {pads = array<i64: 1, 0>, spmd.split = #dist.split<w = [row]>,
///                spmd.whole = {pads = array<i64: 1, 1>}}
constexpr llvm::StringLiteral kWholeAttr = "spmd.whole";

/// Discardable attribute of an operation that stands for one whose part on
/// these ranks is empty: the name `op` of that operation, the number `result`
/// of the result that this value is, the whole type `of` and the `layout`.
/// Operations that only prepare the value have the name alone.
constexpr llvm::StringLiteral kStandsForAttr = "spmd.stands_for";

/// Discardable attributes of a parameter: the variable that holds its 16-bit
/// copy, and a mark if training reads nothing but that copy.
constexpr llvm::StringLiteral kCopyAttr = "spmd.copy";
constexpr llvm::StringLiteral kReadsOnlyCopyAttr = "spmd.reads_only_copy";

/// Returns the name of the 16-bit copy of a parameter, or "" if it has none.
inline llvm::StringRef copyNameOf(mlir::Operation *parameter) {
  auto copy = parameter->getAttrOfType<mlir::FlatSymbolRefAttr>(kCopyAttr);
  return copy ? copy.getValue() : "";
}

/// The kernel that rounds a bucket of parameters to their 16-bit copies.
constexpr llvm::StringLiteral kDowncastKernel = "downcast";

/// The class and the phase of a function, if it has them.
ClassOp classOf(mlir::func::FuncOp function);
std::optional<Phase> phaseOf(mlir::func::FuncOp function);
void setPhase(mlir::func::FuncOp function, Phase phase);

/// The size of a value of static memref type.
int64_t bufferBytes(mlir::Value buffer);

/// What a buffer is a shard of; null if it is none.
inline ShardAttr shardOf(mlir::Value buffer) {
  auto op = buffer.getDefiningOp<BufferOp>();
  return op ? op.getShardAttr() : ShardAttr();
}

/// The number in an attribute of `op`, 0 without it.
inline int64_t numberOf(mlir::Operation *op, llvm::StringRef name) {
  auto number = op->getAttrOfType<mlir::IntegerAttr>(name);
  return number ? number.getInt() : 0;
}

/// Operations that change where a value lives, the communicating ones and
/// slices; and operations that communicate.
inline bool isMove(mlir::Operation *op) {
  return llvm::isa<SliceOp, AllGatherOp, ReduceScatterOp, AllToAllOp,
                   HaloExchangeOp, ExchangeOp>(op);
}
inline bool isCollective(mlir::Operation *op) {
  return llvm::isa<AllReduceOp>(op) || (isMove(op) && !llvm::isa<SliceOp>(op));
}

/// Every buffer begins at a multiple of this many bytes: a cache line, and
/// the widest vector.
constexpr int64_t kAlignment = 64;
inline int64_t alignUp(int64_t bytes) {
  return static_cast<int64_t>(llvm::alignTo(bytes, kAlignment));
}

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_SPMDDIALECT_H
