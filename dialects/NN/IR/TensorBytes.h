//===- TensorBytes.h - Tensors as files hold them ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Little-endian, row-major elements: conversion and transposition.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_TENSORBYTES_H
#define PARTITA_DIALECTS_NN_IR_TENSORBYTES_H

#include "mlir/IR/BuiltinTypes.h"
#include <string>

namespace partita::nn {

/// Floating-point elements of type `from` as type `to`. Finite values stay
/// finite: attention masks use the lowest number of their type, and an infinity
/// in its place would turn `0 * mask` into NaN.
std::string convertFloats(llvm::StringRef bytes, mlir::Type from,
                          mlir::Type to);

/// The transpose of a matrix of `rows` rows and elements of `width` bytes.
std::string transposeBytes(llvm::StringRef bytes, int64_t rows, int64_t width);

/// The safetensors name of an element type: F32, I64, BOOL...
std::string safetensorsType(mlir::Type type);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_TENSORBYTES_H
