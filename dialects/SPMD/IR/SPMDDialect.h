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

// The names of the discardable attributes, which SPMDOps.td describes.
constexpr auto kSplitAttr = SPMDDialect::SplitAttrHelper::getNameStr();
constexpr auto kClassAttr = SPMDDialect::ClassAttrHelper::getNameStr();
constexpr auto kPhaseAttr = SPMDDialect::PhaseAttrHelper::getNameStr();
constexpr auto kGlobalAttr = SPMDDialect::GlobalAttrHelper::getNameStr();
constexpr auto kWholeAttr = SPMDDialect::WholeAttrHelper::getNameStr();
constexpr auto kStandsForAttr = SPMDDialect::StandsForAttrHelper::getNameStr();
constexpr auto kCopyAttr = SPMDDialect::CopyAttrHelper::getNameStr();
constexpr auto kReadsOnlyCopyAttr =
    SPMDDialect::ReadsOnlyCopyAttrHelper::getNameStr();
constexpr auto kAloneAttr = SPMDDialect::AloneAttrHelper::getNameStr();
constexpr auto kImmediateAttr = SPMDDialect::ImmediateAttrHelper::getNameStr();
constexpr auto kLateAttr = SPMDDialect::LateAttrHelper::getNameStr();
constexpr auto kAtOnceAttr = SPMDDialect::AtOnceAttrHelper::getNameStr();
constexpr auto kPartialOverAttr =
    SPMDDialect::PartialOverAttrHelper::getNameStr();
constexpr auto kStripsAttr = SPMDDialect::StripsAttrHelper::getNameStr();
constexpr auto kWindowsAttr = SPMDDialect::WindowsAttrHelper::getNameStr();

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

/// True if `op` communicates.
inline bool isCollective(mlir::Operation *op) {
  return llvm::isa<AllReduceOp, AllGatherOp, ReduceScatterOp, AllToAllOp,
                   HaloExchangeOp, ExchangeOp>(op);
}

/// Every buffer begins at a multiple of this many bytes: a cache line, and
/// the widest vector.
constexpr int64_t kAlignment = 64;
inline int64_t alignUp(int64_t bytes) {
  return static_cast<int64_t>(llvm::alignTo(bytes, kAlignment));
}

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_SPMDDIALECT_H
