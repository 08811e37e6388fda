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

#include "dialects/Partita/LayerName.h"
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

/// Spells a name as the path of a module: "layer1.0.fc.Gemm" for TorchScript's
/// "/layer1/layer1.0/fc/Gemm", and "layers.0.add" for "layers.0/add".
std::string pathOf(llvm::StringRef name);

/// The ways in which a pattern can select a layer, the closest first.
enum class Match {
  /// It matches the name of the layer's ONNX node.
  node,
  /// It is the layer's name.
  name,
  /// It matches the name of a parameter that the layer reads.
  parameter,
  /// It matches the layer's name with wildcards.
  wildcard,
  /// It matches a module that the layer or such a parameter lies in.
  module,
  none
};

/// Returns the closest way in which `pattern` selects a layer.
Match matchLayer(llvm::StringRef pattern, LayerName layer,
                 llvm::ArrayRef<llvm::StringRef> parameters = {});

/// Lists the things that a pattern selects, by their places among all.
struct Selection {
  Match match = Match::none;
  llvm::SmallVector<size_t> indices;
};

/// Selects those of `count` things that a pattern matches most closely. So a
/// layer's name means this layer alone, even if it is a part of other names.
Selection selectClosest(size_t count, llvm::function_ref<Match(size_t)> match);
/// The same among `candidates`, as a NameIndex gives them.
Selection selectClosest(llvm::ArrayRef<size_t> candidates,
                        llvm::function_ref<Match(size_t)> match);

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
