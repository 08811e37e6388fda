//===- OpenAxes.h - Sizes that training has overruled -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_OPENAXES_H
#define PARTITA_DIALECTS_NN_EXPORT_OPENAXES_H

#include "onnx.pb.h"
#include "llvm/ADT/StringRef.h"

namespace partita::nn::importer {

/// Makes the axes in `note`, which is a kOpenAxesNote, dynamic. Runtimes then
/// accept both the declared sizes and those that were trained.
void openAxes(::onnx::GraphProto &graph, llvm::StringRef note);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_OPENAXES_H
