//===- NamePatterns.h - What the names of blocks share ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pattern has a star for each number in which some names differ:
// "layers.*.norm1" stands for "layers.0.norm1" and "layers.11.norm1". Patterns
// only give names and comments; they never decide what is equal.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_EMIT_NAMEPATTERNS_H
#define PARTITA_CODEGEN_EMIT_NAMEPATTERNS_H

#include "llvm/ADT/ArrayRef.h"
#include "llvm/ADT/StringRef.h"

#include <string>

namespace partita::codegen {

/// Returns the pattern that at least two thirds of the texts have, or "".
std::string sharedPattern(llvm::ArrayRef<llvm::StringRef> texts);

/// Returns that pattern or, without one, the first words that all texts share.
std::string sharedComment(llvm::ArrayRef<llvm::StringRef> texts);

/// Returns a pattern up to its last star that numbers a module, or "".
///
///     layers.*.mlp.up -> layers.*        node_linear_* -> ""
llvm::StringRef modulePattern(llvm::StringRef pattern);

/// Returns the beginning of `name` that matches all of `pattern`, or "".
llvm::StringRef matchPrefix(llvm::StringRef pattern, llvm::StringRef name);

/// Returns the first numbered module of a path, such as "layers.3", or "".
llvm::StringRef numberedModule(llvm::StringRef name);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_EMIT_NAMEPATTERNS_H
