//===- SequenceSizes.h - Sizes of linear_attention.h ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_SEQUENCESIZES_H
#define PARTITA_RUNTIME_KERNELS_SEQUENCESIZES_H

#include "ChunkedScan.h"
#include "Elements.h"
#include "Sizes.h"
#include "partita/linear_attention.h"

namespace partita::kernels {

/// Returns the sizes, or throws `Error` if they are not legal.
inline chunked::Sizes checkedSizes(const LinearAttentionSizes &s, bool hasF16) {
  const char *kernel = "linear_attention";
  checkShape(kernel,
             {s.batch, s.length, s.keyHeads, s.heads, s.depth, s.valueDepth});
  checkElements(kernel, s.type, hasF16);
  if (s.keyHeads == 0 ? s.heads != 0 : s.heads % s.keyHeads != 0)
    refuse(kernel, "found " + std::to_string(s.heads) +
                       " heads, expected a multiple of the " +
                       std::to_string(s.keyHeads) + " key heads");
  // Places in the workspace are counted in 32 bits.
  if (s.depth > 1024 || s.valueDepth > 1024 || s.heads > 1024)
    refuse(kernel, "found states of " +
                       toString({s.heads, s.depth, s.valueDepth}) +
                       ", expected at most 1024 heads and features");
  static_assert(LinearAttentionSizes::kSegment == chunked::kSegment);
  return {s.batch,
          s.length,
          s.keyHeads,
          s.heads,
          s.depth,
          s.valueDepth,
          s.delta,
          s.type == DType::f32 ? chunked::Precision::f32
                               : chunked::Precision::half};
}

inline CausalConvSizes checkedSizes(const CausalConvSizes &s, bool hasF16) {
  checkShape("causal_conv", {s.batch, s.length, s.channels, s.width});
  checkElements("causal_conv", s.type, hasF16);
  return s;
}

PARTITA_IN_KERNEL inline DType typeOf(chunked::Precision precision,
                                      DType half) {
  return precision == chunked::Precision::half ? half : DType::f32;
}

/// Says which tokens a causal convolution connects.
struct CausalTaps {
  std::int64_t length;
  const std::int64_t *positions;

  /// True if the row has a token `t`, and it reads the one `lag` before it.
  PARTITA_IN_KERNEL bool reads(std::int64_t row, std::int64_t t,
                               std::int64_t lag) const {
    return t < length && lag <= t &&
           (lag == 0 || !positions || lag <= positions[row * length + t]);
  }
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_SEQUENCESIZES_H
