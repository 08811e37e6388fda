//===- NamePatterns.h - Patterns over names ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// How flags select nodes and parameters.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NAMEPATTERNS_H
#define PARTITA_DIALECTS_NN_IR_NAMEPATTERNS_H

#include "mlir/IR/Diagnostics.h"
#include "llvm/ADT/ArrayRef.h"
#include "llvm/ADT/StringRef.h"
#include <string>

namespace partita::nn {

/// Whether the whole of `name`, or all of it but a first '/', is matched; '*'
/// stands for any text, '?' for one character.
bool matchesPattern(llvm::StringRef pattern, llvm::StringRef name);

/// True if `pattern` matches `name`, or a module or scope that it lies in. Dots
/// and slashes part the name.
bool matchesNameOrModule(llvm::StringRef pattern, llvm::StringRef name);

/// Whether `pattern` has a '*' or '?'.
bool isWildcard(llvm::StringRef pattern);

/// Names a user may have meant by `wanted`, wildcards and case left out of
/// account: "near names are 'a', 'b'" with up to four, nearest first; where
/// none is near "the nodes are 'a', 'b', ..." (`things` is "nodes").
std::string nearNames(llvm::StringRef things, llvm::StringRef wanted,
                      llvm::ArrayRef<std::string> names);

/// Adds a note to the `error` about an unknown node, since the user may well
/// see that node in the ONNX file.
mlir::InFlightDiagnostic noteRemovedNodes(mlir::InFlightDiagnostic error);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_NAMEPATTERNS_H
