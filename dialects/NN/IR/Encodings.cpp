//===- Encodings.cpp - Quantised weights ----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Encodings.h"

using namespace mlir;
using namespace partita::nn;

RankedTensorType partita::nn::initialTypeOf(VariableOp variable) {
  auto saved = variable->getAttrOfType<DenseI64ArrayAttr>(kSavedShapeAttr);
  if (!isEncoded(variable) || !saved)
    return variable.getTensorType();
  return RankedTensorType::get(saved.asArrayRef(),
                               Float32Type::get(variable.getContext()));
}

LogicalResult partita::nn::verifyEncoding(VariableOp variable) {
  auto encoding = variable->getAttrOfType<StringAttr>(kEncodingAttr);
  if (!encoding || (encoding != kNf4Codes && encoding != kNf4Scales))
    return variable.emitOpError()
           << "has the encoding " << variable->getAttr(kEncodingAttr)
           << ", expected " << kNf4Codes << " or " << kNf4Scales;
  auto saved = variable->getAttrOfType<DenseI64ArrayAttr>(kSavedShapeAttr);
  if (variable.getRole() != Role::frozen ||
      !variable->getAttrOfType<StringAttr>(kSourceAttr) || !saved ||
      saved.size() < 2 || *llvm::min_element(saved.asArrayRef()) < 0)
    return variable.emitOpError()
           << "is encoded, so it must be frozen and name a matrix by "
           << kSourceAttr << " and " << kSavedShapeAttr;
  RankedTensorType type = variable.getTensorType();
  bool isCodes = encoding == kNf4Codes;
  int64_t count =
      llvm::divideCeilSigned(ShapedType::getNumElements(saved.asArrayRef()),
                             kNf4Block) *
      (isCodes ? kNf4Block / 2 : 1);
  if (type.getNumElements() == count &&
      (isCodes ? type.getElementType().isInteger(8)
               : isa<FloatType>(type.getElementType())))
    return success();
  return variable.emitOpError()
         << "has type " << type << ", expected " << count
         << (isCodes ? " bytes of codes" : " floating-point scales");
}

LogicalResult DequantizeOp::verify() {
  ArrayRef<int64_t> codes = shapeOf(getCodes()), scales = shapeOf(getScales()),
                    y = shapeOf(getY());
  // C1
  if (y.empty() || codes.size() != y.size() || scales.size() != y.size() ||
      codes.drop_back() != y.drop_back() || scales.drop_back() != y.drop_back())
    return emitOpError() << "needs codes, scales and a result that agree in "
                            "all dimensions but the last";
  // C2
  if (y.back() != scales.back() * kNf4Block || y.back() != 2 * codes.back())
    return emitOpError() << "has " << scales.back() << " scale(s) and "
                         << codes.back() << " bytes of codes for " << y.back()
                         << " elements, expected one and " << kNf4Block / 2
                         << " for every " << kNf4Block;
  return success();
}

IterationSpace DequantizeOp::getIterationSpace() {
  IterationSpace space;
  TensorMap blocks;
  for (auto [i, size] : llvm::enumerate(shapeOf(getScales())))
    blocks.push_back(direct(space.addDim("d" + std::to_string(i), size)));
  TensorMap codes = blocks, y = blocks;
  codes.back().block = kNf4Block / 2;
  y.back().block = kNf4Block;
  space.operands = {codes, blocks};
  space.results = {y};
  return space;
}
