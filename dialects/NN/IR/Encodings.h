//===- Encodings.h - Quantised weights --------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An NF4 weight is two variables, its codes and its scales, which nn.dequantize
// reads. Files hold the original weight, and programs quantise it as they load.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_ENCODINGS_H
#define PARTITA_DIALECTS_NN_IR_ENCODINGS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// The number of elements that share a scale.
inline constexpr int64_t kNf4Block = 64;

/// The values of `nn.encoding`. The variables are called WEIGHT.ENCODING.
inline constexpr llvm::StringLiteral kNf4Codes = "nf4_codes";
inline constexpr llvm::StringLiteral kNf4Scales = "nf4_scales";

inline bool isEncoded(VariableOp variable) {
  return variable->hasAttr(kEncodingAttr);
}

/// Returns the name under which weights files hold the variable or its source.
inline llvm::StringRef sourceOf(VariableOp variable) {
  auto source = variable->getAttrOfType<mlir::StringAttr>(kSourceAttr);
  return source ? source.getValue() : variable.getSymName();
}

/// Returns the type that the initial value of a variable has: its own, or for
/// an encoded variable that of its source.
mlir::RankedTensorType initialTypeOf(VariableOp variable);

/// Checks the attributes of an encoded variable against its type.
llvm::LogicalResult verifyEncoding(VariableOp variable);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_ENCODINGS_H
