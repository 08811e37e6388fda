//===- LibraryCalls.h - Which library kernels a rank has made ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_LIBRARYCALLS_H
#define PARTITA_RUNTIME_KERNELS_LIBRARYCALLS_H

#include "kernels/AttentionPlan.h"
#include "partita/experts.h"

#include <variant>

namespace partita::kernels {

struct MatmulCall {
  MatmulSizes sizes;
  Epilogue epilogue;
  DType factors, result;
  /// This names what the kernel was made with, where there is a choice.
  std::string engine = {};
};

/// The factors are (x, w), (dy, w) and (x, dy).
enum class ConvPass { forward, inputGrad, filterGrad };

struct ConvCall {
  ConvSizes sizes;
  ConvPass pass;
  bool hasBias;
  DType factors, result;
  std::string engine = {};
};

struct AttentionCall {
  AttentionSizes sizes;
  bool isGradient;
  /// The strides of the gradients are those of the values in a forward call.
  AttentionPlan plan;
};

/// A routed matmul, or its gradient, that a library computes.
struct RoutedCall {
  RoutedSizes sizes;
  bool isGradient;
};

using LibraryCall =
    std::variant<MatmulCall, ConvCall, AttentionCall, RoutedCall>;

/// The calling thread's. Constructors add to it, and --self-check reads it.
std::vector<LibraryCall> &libraryCalls();

/// Fewer multiplications take no time worth a note, where the slow way is
/// usual.
constexpr double kNotableProducts = 1e8;

/// For example "the input gradient of the convolution of [8, 3, 32, 32] with
/// [16, 3, 3, 3] in bf16". Calls that need different kernels have different
/// descriptions.
std::string describe(const LibraryCall &call);

/// Returns the call's entry of `engineChoices`. A kernel with fewer engines
/// takes its last.
int engineChoiceOf(const LibraryCall &call);

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_LIBRARYCALLS_H
