//===- AbsentValues.h - Variables whose values are unknown ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A module on PyTorch's meta device has shapes but no values. Its variables
// refer to a file without bytes, so that a pass which tries to read them fails,
// and never finds made-up numbers. A program takes their values from --weights.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_ABSENTVALUES_H
#define PARTITA_DIALECTS_NN_IR_ABSENTVALUES_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// This is the path of `#nn.file` for values that are unknown.
inline constexpr llvm::StringLiteral kAbsentPath = "/dev/null";

inline bool lacksValues(VariableOp variable) {
  auto file = mlir::dyn_cast<FileAttr>(variable.getInitial());
  return file && file.getPath() == kAbsentPath;
}

/// Says which values a run of the module lacks and how to give them. Returns ""
/// if it lacks none.
std::string describeAbsentValues(mlir::ModuleOp module);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_ABSENTVALUES_H
