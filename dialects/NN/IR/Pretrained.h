//===- Pretrained.h - What the IR knows of a pretrained model ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_PRETRAINED_H
#define PARTITA_DIALECTS_NN_IR_PRETRAINED_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// This attribute of the module lists the parameters that LoRA trains in full:
/// those that the checkpoint lacks, and a classifier's head.
inline constexpr llvm::StringLiteral kHeadParametersAttr = "hub.head";

/// This attribute of the module has the JSON of runtime/io/CheckpointKeys.h.
inline constexpr llvm::StringLiteral kCheckpointKeysAttr =
    "hub.checkpoint_keys";

/// This pattern of --freeze matches all parameters but those of the head.
inline constexpr llvm::StringLiteral kAllPretrained = "all-pretrained";

inline bool belongsToHead(VariableOp weight) {
  auto names = weight->getParentOp()->getAttrOfType<mlir::ArrayAttr>(
      kHeadParametersAttr);
  return names && llvm::is_contained(names, weight.getSymNameAttr());
}

/// True if `file` has the codes of a 4-bit weight of bitsandbytes. Its element
/// type is then i4 for the format of --frozen-type nf4, and ui4 for any other.
inline bool holdsFourBitCodes(FileAttr file) {
  return file.getElement() && file.getElement().isInteger(4);
}

/// This setting of a module names its vision tower, which is frozen by default.
inline constexpr llvm::StringLiteral kVisionTowerSetting = "vision-tower";

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_PRETRAINED_H
