//===- SmallState.h - Training state in fewer bits --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What the phases agree on for updates of bf16 parameters and 8-bit moments.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_SMALLSTATE_H
#define PARTITA_DIALECTS_NN_IR_SMALLSTATE_H

#include "llvm/ADT/StringRef.h"

#include <cstdint>

namespace partita::nn {

/// The elements that such an update takes together. In an 8-bit moment they
/// share a scale; partita/quantized.h has the same number.
inline constexpr int64_t kStateBlock = 256;

/// Smaller tensors keep their moments unquantized, as in bitsandbytes.
inline constexpr int64_t kLeastQuantized = 4096;

/// The two moments of Adam are quantized, and no state that follows them.
inline constexpr size_t kQuantizedStates = 2;

/// Ends the name of a moment's scales.
inline constexpr llvm::StringLiteral kScalesSuffix = ".absmax";

/// The parameters of such an update's launch: the names of the bucket's
/// tensors, and the element at which each begins.
inline constexpr llvm::StringLiteral kMembersAttr = "nn.members";
inline constexpr llvm::StringLiteral kMemberOffsetsAttr = "nn.member_offsets";

/// Whether the 8-bit codes of a state of Adam, by its number, have signs.
inline bool hasSignedCodes(size_t state) { return state == 0; }

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_SMALLSTATE_H
