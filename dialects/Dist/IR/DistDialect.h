//===- DistDialect.h - Grids, splits and layouts ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The attributes that say how a program is distributed.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_IR_DISTDIALECT_H
#define PARTITA_DIALECTS_DIST_IR_DISTDIALECT_H

#include "mlir/IR/BuiltinAttributes.h"
#include "mlir/IR/Dialect.h"
#include "mlir/IR/Operation.h"
#include <algorithm>

#include "dialects/Dist/IR/DistEnums.h.inc"

#define GET_ATTRDEF_CLASSES
#include "dialects/Dist/IR/DistAttrs.h.inc"

#include "dialects/Dist/IR/DistDialect.h.inc"

namespace partita::dist {

/// Names of the discardable attributes the dialect is used through.
constexpr auto kGridAttr = DistDialect::GridAttrHelper::getNameStr();
constexpr auto kSplitAttr = DistDialect::SplitAttrHelper::getNameStr();
constexpr auto kSyncAttr = DistDialect::SyncAttrHelper::getNameStr();
constexpr auto kLayoutAttr = DistDialect::LayoutAttrHelper::getNameStr();

/// Discardable attribute of the module: the number of ranks beside the grid
/// that own the parameters of SyncMethod::parameter_server (see Servers.h).
/// Without it the ranks of the grid own them.
constexpr auto kServersAttr = DistDialect::ServersAttrHelper::getNameStr();

/// Discardable attribute of the module: the bytes from which a bucket of
/// gradients is closed. Without it that is `usualBucketBytes`.
constexpr auto kBucketBytesAttr =
    DistDialect::BucketBytesAttrHelper::getNameStr();

/// An eighth of all gradients, so that the first leave while the backward pass
/// runs, within bounds where a call is neither all latency nor blocks the link
/// for long. Bytes of a rank.
inline int64_t usualBucketBytes(int64_t ofAllGradients) {
  constexpr int64_t kParts = 8, kLeast = 64 << 10, kMost = 4 << 20;
  return std::clamp(ofAllGradients / kParts, kLeast, kMost);
}

/// Discardable attribute of the module: the MachineAttr of the cluster. Without
/// it the phases that ask for speeds take their own defaults.
constexpr auto kMachineAttr = DistDialect::MachineAttrHelper::getNameStr();
/// Discardable attribute of the module: a dictionary from the names that the
/// machine uses to the texts of calibrations, as resources.
constexpr auto kCalibrationsAttr =
    DistDialect::CalibrationsAttrHelper::getNameStr();

/// Discardable attribute of a gradient's product whose operands are gathered
/// over the samples (SyncMethod::factor_broadcast), and of what follows it: the
/// operands travel as soon as they are ready, and the product is made last.
constexpr auto kFactorsAttr = DistDialect::FactorsAttrHelper::getNameStr();

/// Discardable attribute of the module: the samples of a micro-batch, an array
/// of positive i64 with one size, or one for each shard of the batch.
constexpr auto kMicroBatchAttr =
    DistDialect::MicroBatchAttrHelper::getNameStr();

/// Discardable attribute of the module: how many consecutive ranks shard
/// parameters among themselves, an i64; these groups are replicas of each
/// other. Without it all ranks that sync a parameter shard it. See Shards.h.
constexpr auto kZeroGroupAttr = DistDialect::ZeroGroupAttrHelper::getNameStr();

/// Discardable attribute of the module: an i64 for each rank of the grid, to
/// which its shards of parameters, gradients and optimizer state are
/// proportional. Without it they are equal.
constexpr auto kStateSharesAttr =
    DistDialect::StateSharesAttrHelper::getNameStr();
constexpr int64_t kMostStateShare = 4096;

/// Discardable attribute of the module: the patterns of --recompute, strings.
constexpr auto kRecomputeAttr = DistDialect::RecomputeAttrHelper::getNameStr();

/// Discardable attribute of the module: for each rank its device, as an i64
/// that counts the devices of the machine file. Without it rank i has device i.
constexpr auto kDevicesAttr = DistDialect::DevicesAttrHelper::getNameStr();

/// Discardable attribute of an operation in a module with `dist.pipeline`: its
/// stage, an i64. What has none is computed by every stage that uses it.
constexpr auto kStageAttr = DistDialect::StageAttrHelper::getNameStr();

/// Discardable attribute of a function that has the stages of one pipeline
/// rank: that rank, an i64.
constexpr auto kPipeRankAttr = DistDialect::PipeRankAttrHelper::getNameStr();

/// Discardable attribute of a variable: the pipeline ranks that hold it, an
/// increasing array of i64. Without it all do.
constexpr auto kHeldByAttr = DistDialect::HeldByAttrHelper::getNameStr();

/// The grid of the module that is or contains `op`; null if it has none.
GridAttr gridOf(mlir::Operation *op);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_DISTDIALECT_H
