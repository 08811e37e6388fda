//===- WidenGraph.h - A 16-bit graph in float32 -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_WIDENGRAPH_H
#define PARTITA_DIALECTS_NN_EXPORT_WIDENGRAPH_H

#include "dialects/NN/Import/Files/TensorData.h"

namespace partita::nn::importer {

/// True for the ONNX enumeration values of float16 and bfloat16.
inline bool isHalfType(int64_t dataType) {
  return dataType == ::onnx::TensorProto::FLOAT16 ||
         dataType == ::onnx::TensorProto::BFLOAT16;
}

/// Makes `model`, which is a copy of the message of `file`, compute in float32
/// wherever it computes in 16 bits. The inputs, outputs and initializers of the
/// main graph keep their names and types.
llvm::Error widenGraph(::onnx::ModelProto &model, const ModelFile &file);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_WIDENGRAPH_H
