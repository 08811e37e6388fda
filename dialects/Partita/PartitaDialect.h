//===- PartitaDialect.h - Attributes of a whole program ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_PARTITADIALECT_H
#define PARTITA_DIALECTS_PARTITA_PARTITADIALECT_H

#include "mlir/IR/BuiltinAttributes.h"
#include "mlir/IR/Dialect.h"
#include "mlir/IR/Operation.h"

#include "dialects/Partita/PartitaDialect.h.inc"

namespace partita {

// The names of the discardable attributes, which PartitaDialect.td describes.
constexpr auto kVersionAttr = PartitaDialect::VersionAttrHelper::getNameStr();
constexpr auto kRequestAttr = PartitaDialect::RequestAttrHelper::getNameStr();
constexpr auto kFunctionAttr = PartitaDialect::FunctionAttrHelper::getNameStr();
constexpr auto kGradientOfAttr =
    PartitaDialect::GradientOfAttrHelper::getNameStr();
constexpr auto kSavedBytesAttr =
    PartitaDialect::SavedBytesAttrHelper::getNameStr();
constexpr auto kBatchAttr = PartitaDialect::BatchAttrHelper::getNameStr();
constexpr auto kLossAttr = PartitaDialect::LossAttrHelper::getNameStr();
constexpr auto kClassWeightsAttr =
    PartitaDialect::ClassWeightsAttrHelper::getNameStr();
constexpr auto kTokenInputAttr =
    PartitaDialect::TokenInputAttrHelper::getNameStr();
constexpr auto kOptimizerAttr =
    PartitaDialect::OptimizerAttrHelper::getNameStr();
constexpr auto kLrAttr = PartitaDialect::LrAttrHelper::getNameStr();
constexpr auto kClipNormAttr = PartitaDialect::ClipNormAttrHelper::getNameStr();
constexpr auto kPrecisionAttr =
    PartitaDialect::PrecisionAttrHelper::getNameStr();
constexpr auto kSmallStateAttr =
    PartitaDialect::SmallStateAttrHelper::getNameStr();
constexpr auto kDirectedAttr = PartitaDialect::DirectedAttrHelper::getNameStr();
constexpr auto kHiddenMatricesAttr =
    PartitaDialect::HiddenMatricesAttrHelper::getNameStr();
constexpr auto kDirectionStateAttr =
    PartitaDialect::DirectionStateAttrHelper::getNameStr();
constexpr auto kShardMultipleAttr =
    PartitaDialect::ShardMultipleAttrHelper::getNameStr();
constexpr auto kLossScaleAttr =
    PartitaDialect::LossScaleAttrHelper::getNameStr();
constexpr auto kUnscaleAttr = PartitaDialect::UnscaleAttrHelper::getNameStr();
constexpr auto kGoodStepsAttr =
    PartitaDialect::GoodStepsAttrHelper::getNameStr();
constexpr auto kSettingsAttr = PartitaDialect::SettingsAttrHelper::getNameStr();
constexpr auto kRewritesAttr = PartitaDialect::RewritesAttrHelper::getNameStr();
constexpr auto kKeptLayersAttr =
    PartitaDialect::KeptLayersAttrHelper::getNameStr();
constexpr auto kImageOptionsAttr =
    PartitaDialect::ImageOptionsAttrHelper::getNameStr();
constexpr auto kSemanticsAttr =
    PartitaDialect::SemanticsAttrHelper::getNameStr();
constexpr auto kSampleFlopsAttr =
    PartitaDialect::SampleFlopsAttrHelper::getNameStr();
constexpr auto kDroppedLayersAttr =
    PartitaDialect::DroppedLayersAttrHelper::getNameStr();
constexpr auto kOpenMicroBatchAttr =
    PartitaDialect::OpenMicroBatchAttrHelper::getNameStr();
constexpr auto kFirstLayersAttr =
    PartitaDialect::FirstLayersAttrHelper::getNameStr();
constexpr auto kStageRulesAttr =
    PartitaDialect::StageRulesAttrHelper::getNameStr();
constexpr auto kInputOrderAttr = PartitaDialect::InputsAttrHelper::getNameStr();
constexpr auto kFlopsAttr = PartitaDialect::FlopsAttrHelper::getNameStr();
constexpr auto kModelHashAttr =
    PartitaDialect::ModelHashAttrHelper::getNameStr();
constexpr auto kScheduleHashAttr =
    PartitaDialect::ScheduleHashAttrHelper::getNameStr();

} // namespace partita

#endif // PARTITA_DIALECTS_PARTITA_PARTITADIALECT_H
