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

#include "dialects/Dist/IR/Layout.h"
#include "mlir/IR/BuiltinAttributes.h"
#include "mlir/IR/Dialect.h"
#include "mlir/IR/Operation.h"
#include <algorithm>

#include "dialects/Dist/IR/DistEnums.h.inc"

#define GET_ATTRDEF_CLASSES
#include "dialects/Dist/IR/DistAttrs.h.inc"

#include "dialects/Dist/IR/DistDialect.h.inc"

namespace partita::dist {

// The names of the discardable attributes, which DistDialect.td describes.
constexpr auto kLayoutAttr = DistDialect::LayoutAttrHelper::getNameStr();
constexpr auto kSplitAttr = DistDialect::SplitAttrHelper::getNameStr();
constexpr auto kSyncAttr = DistDialect::SyncAttrHelper::getNameStr();
constexpr auto kGridAttr = DistDialect::GridAttrHelper::getNameStr();
constexpr auto kMachineAttr = DistDialect::MachineAttrHelper::getNameStr();
constexpr auto kCalibrationsAttr =
    DistDialect::CalibrationsAttrHelper::getNameStr();
constexpr auto kDevicesAttr = DistDialect::DevicesAttrHelper::getNameStr();
constexpr auto kServersAttr = DistDialect::ServersAttrHelper::getNameStr();
constexpr auto kBucketBytesAttr =
    DistDialect::BucketBytesAttrHelper::getNameStr();
constexpr auto kMicroBatchAttr =
    DistDialect::MicroBatchAttrHelper::getNameStr();
constexpr auto kZeroGroupAttr = DistDialect::ZeroGroupAttrHelper::getNameStr();
constexpr auto kStateSharesAttr =
    DistDialect::StateSharesAttrHelper::getNameStr();
constexpr auto kRecomputeAttr = DistDialect::RecomputeAttrHelper::getNameStr();
constexpr auto kOffloadAttr = DistDialect::OffloadAttrHelper::getNameStr();
constexpr auto kDeviceBudgetsAttr =
    DistDialect::DeviceBudgetsAttrHelper::getNameStr();
constexpr auto kRowSliceAttr = DistDialect::RowSliceAttrHelper::getNameStr();
constexpr auto kDowncastAttr = DistDialect::DowncastAttrHelper::getNameStr();
constexpr auto kMixPhaseAttr = DistDialect::MixPhaseAttrHelper::getNameStr();
constexpr auto kHeldByAttr = DistDialect::HeldByAttrHelper::getNameStr();
constexpr auto kPipeRankAttr = DistDialect::PipeRankAttrHelper::getNameStr();
constexpr auto kStageAttr = DistDialect::StageAttrHelper::getNameStr();
constexpr auto kFactorsAttr = DistDialect::FactorsAttrHelper::getNameStr();
constexpr auto kOnPartialsAttr =
    DistDialect::OnPartialsAttrHelper::getNameStr();

/// An eighth of all gradients, so that the first leave while the backward pass
/// runs, within bounds where a call is neither all latency nor blocks the link
/// for long. Bytes of a rank.
inline int64_t usualBucketBytes(int64_t ofAllGradients) {
  constexpr int64_t kParts = 8, kLeast = 64 << 10, kMost = 4 << 20;
  return std::clamp(ofAllGradients / kParts, kLeast, kMost);
}

constexpr int64_t kMostStateShare = 4096;

/// How a step differs from that of one rank on the whole batch. The module's
/// attribute `partita.semantics` says it in words.
enum class Semantics { exact, reordered, rounded, changed };

/// Notes that a module's step differs at least this much.
void weakenSemantics(mlir::Operation *module, Semantics semantics);

/// The grid of the module that is or contains `op`; null if it has none.
GridAttr gridOf(mlir::Operation *op);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_DISTDIALECT_H
