//===- Adapters.h - Names of LoRA adapters ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An adapted weight W stands for W + scale * B A, or for W + scale * (B A)^T
// where it is stored [in, out]. A is [rank, in, kernel...] and B [out,
// rank, 1...], as in PEFT; for stacked experts both begin with the expert. The
// names of variables say all that an export needs to merge them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_ADAPTERS_H
#define PARTITA_DIALECTS_NN_IR_ADAPTERS_H

#include "mlir/IR/Operation.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::nn {

/// Appended to the name of the weight. It has one of the two scales.
inline constexpr llvm::StringLiteral kAdapterA = ".lora_A";
inline constexpr llvm::StringLiteral kAdapterB = ".lora_B";
inline constexpr llvm::StringLiteral kAdapterScale = ".lora_scale";
inline constexpr llvm::StringLiteral kAdapterScaleTransposed =
    ".lora_scale_transposed";

/// Appended to the name of the node: the layers into the rank and out of it.
inline constexpr llvm::StringLiteral kDownProjection = "/lora_down";
inline constexpr llvm::StringLiteral kUpProjection = "/lora_up";

inline bool isUpProjection(mlir::Operation *op) {
  auto node = llvm::dyn_cast<mlir::NameLoc>(op->getLoc());
  return node && node.getName().getValue().ends_with(kUpProjection);
}

/// True for both layers of an adapter, and for their gradients.
inline bool isOfAdapter(mlir::Operation *op) {
  auto node = llvm::dyn_cast<mlir::NameLoc>(op->getLoc());
  return isUpProjection(op) ||
         (node && node.getName().getValue().ends_with(kDownProjection));
}

/// This setting of a module has the model_type of a pretrained model.
inline constexpr llvm::StringLiteral kModelTypeSetting = "model-type";

/// True if PEFT refuses an adapter for a weight, because the fused kernels of
/// Mamba read it without calling its layer.
inline bool isBeyondPeft(llvm::StringRef modelType, llvm::StringRef weight) {
  return llvm::is_contained<llvm::StringRef>(
             {"falcon_h1", "falcon_mamba", "mamba", "mamba2", "nemotron_h"},
             modelType) &&
         (weight.ends_with(".out_proj.weight") ||
          weight.ends_with(".conv1d.weight"));
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_ADAPTERS_H
