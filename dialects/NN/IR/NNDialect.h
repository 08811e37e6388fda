//===- NNDialect.h - The layer graph dialect -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The dialect `nn`, its enumerations, attributes and interfaces.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNDIALECT_H
#define PARTITA_DIALECTS_NN_IR_NNDIALECT_H

#include "dialects/NN/IR/IterationSpace.h"
#include "dialects/Partita/PartitaDialect.h"
#include "mlir/IR/Builders.h"
#include "mlir/IR/BuiltinAttributes.h"
#include "mlir/IR/BuiltinTypes.h"
#include "mlir/IR/Dialect.h"
#include "mlir/IR/OpDefinition.h"

#include "dialects/NN/IR/NNEnums.h.inc"

#define GET_ATTRDEF_CLASSES
#include "dialects/NN/IR/NNAttrs.h.inc"

#include "dialects/NN/IR/NNDialect.h.inc"
#include "dialects/NN/IR/NNInterfaces.h.inc"

namespace partita::nn {

// The names of the discardable attributes, which NNDialect.td describes.
constexpr auto kPassAttr = NNDialect::PassAttrHelper::getNameStr();
constexpr auto kRecomputedAttr = NNDialect::RecomputedAttrHelper::getNameStr();
constexpr auto kRematerializedAttr =
    NNDialect::RematerializedAttrHelper::getNameStr();
constexpr auto kDecodedAttr = NNDialect::DecodedAttrHelper::getNameStr();
constexpr auto kUnbiasedAttr = NNDialect::UnbiasedAttrHelper::getNameStr();
constexpr auto kStatisticAttr = NNDialect::StatisticAttrHelper::getNameStr();
constexpr auto kOneSampleAttr = NNDialect::OneSampleAttrHelper::getNameStr();
constexpr auto kSharedBiasAttr = NNDialect::SharedBiasAttrHelper::getNameStr();
constexpr auto kNameAttr = NNDialect::NameAttrHelper::getNameStr();
constexpr auto kBatchOfAttr = NNDialect::BatchOfAttrHelper::getNameStr();
constexpr auto kBatchDimAttr = NNDialect::BatchDimAttrHelper::getNameStr();
constexpr auto kLabelAttr = NNDialect::LabelAttrHelper::getNameStr();
constexpr auto kLimitAttr = NNDialect::LimitAttrHelper::getNameStr();
constexpr auto kIgnoreIndexAttr =
    NNDialect::IgnoreIndexAttrHelper::getNameStr();
constexpr auto kOnnxNamesAttr = NNDialect::OnnxNamesAttrHelper::getNameStr();
constexpr auto kOnnxTransposedAttr =
    NNDialect::OnnxTransposedAttrHelper::getNameStr();
constexpr auto kSavedShapeAttr = NNDialect::SavedShapeAttrHelper::getNameStr();
constexpr auto kTiedNamesAttr = NNDialect::TiedNamesAttrHelper::getNameStr();
constexpr auto kFoldedAttr = NNDialect::FoldedAttrHelper::getNameStr();
constexpr auto kWrittenAttr = NNDialect::WrittenAttrHelper::getNameStr();
constexpr auto kUnreadAttr = NNDialect::UnreadAttrHelper::getNameStr();
constexpr auto kPerStepAttr = NNDialect::PerStepAttrHelper::getNameStr();
constexpr auto kExportedFrozenAttr =
    NNDialect::ExportedFrozenAttrHelper::getNameStr();
constexpr auto kStorageAttr = NNDialect::StorageAttrHelper::getNameStr();
constexpr auto kNf4AxisAttr = NNDialect::Nf4AxisAttrHelper::getNameStr();
constexpr auto kEncodingAttr = NNDialect::EncodingAttrHelper::getNameStr();
constexpr auto kPackedAsAttr = NNDialect::PackedAsAttrHelper::getNameStr();
constexpr auto kSourceAttr = NNDialect::SourceAttrHelper::getNameStr();
constexpr auto kEncodesTransposeAttr =
    NNDialect::EncodesTransposeAttrHelper::getNameStr();
constexpr auto kScalesAttr = NNDialect::ScalesAttrHelper::getNameStr();
constexpr auto kSignedCodesAttr =
    NNDialect::SignedCodesAttrHelper::getNameStr();
constexpr auto kModelAttr = NNDialect::ModelAttrHelper::getNameStr();
constexpr auto kOpsetAttr = NNDialect::OpsetAttrHelper::getNameStr();
constexpr auto kProducerAttr = NNDialect::ProducerAttrHelper::getNameStr();
constexpr auto kAssumptionsAttr =
    NNDialect::AssumptionsAttrHelper::getNameStr();
constexpr auto kLostBuffersAttr =
    NNDialect::LostBuffersAttrHelper::getNameStr();
constexpr auto kFloat32NodesAttr =
    NNDialect::Float32NodesAttrHelper::getNameStr();

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_NNDIALECT_H
