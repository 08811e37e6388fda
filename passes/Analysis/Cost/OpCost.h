//===- OpCost.h - The cost of operations on tensors -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Before the schedule, an operation costs what its launch will.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_OPCOST_H
#define PARTITA_PASSES_ANALYSIS_COST_OPCOST_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/BuiltinOps.h"
#include "passes/Analysis/Cost/CallCost.h"
#include "passes/Analysis/Cost/LaunchShape.h"

namespace partita::cost {

TensorShape tensorShapeOf(mlir::Value value);

/// Reports the first operation in a function of `module` that computes a tensor
/// and has no cost.
mlir::LogicalResult verifyCosts(mlir::ModuleOp module);

double opSeconds(mlir::Operation *op, const DeviceKind &device);

/// The closed form that prices a collective.
CallKind callKindOf(spmd::Collective collective);

/// Whether a kernel is a matmul, a convolution or a gradient of one.
bool isContraction(llvm::StringRef kernel);

/// The FLOPs of the contractions of a function on tensors, for each sample.
double sampleFlopsOf(mlir::func::FuncOp function);

/// A lower bound of the seconds of all launches, on all ranks together, that a
/// contraction becomes, however it is sharded and fused.
double unavoidableSeconds(LaunchShape shape, const DeviceKind &device);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_OPCOST_H
