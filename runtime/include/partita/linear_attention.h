//===- linear_attention.h - Layers with a running state ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The kernels of gated delta nets and Mamba 2 layers. The rules of kernels.h
// hold for them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_LINEAR_ATTENTION_H
#define PARTITA_LINEAR_ATTENTION_H

#include "partita/kernels.h"

namespace partita {

/// q and k are [batch, length, keyHeads, depth]; v and y are [batch, length,
/// heads, valueDepth]; decay and beta are [batch, length, heads]. Groups of
/// heads / keyHeads neighbouring heads share queries and keys.
struct LinearAttentionSizes {
  std::int64_t batch = 0, length = 0, keyHeads = 0, heads = 0;
  std::int64_t depth = 0, valueDepth = 0;
  /// True for the delta rule, which takes beta.
  bool delta = false;
  /// The type of q, k, v, y and their gradients.
  DType type = DType::f32;
  /// A GPU may round float factors to TF32.
  bool tf32 = false;

  /// The forward pass saves the state once for this many tokens.
  static constexpr std::int64_t kSegment = 512;
  std::int64_t segments() const { return (length + kSegment - 1) / kSegment; }
};

/// Each head has a state S, [depth, valueDepth], which starts as 0. Each token
/// computes
///   S = exp(decay) S;  S += k u^T;  y = S^T q
/// where u is beta (v - S^T k) under the delta rule, and otherwise v. A decay
/// of -infinity resets the state. `states`, [batch, heads, segments,
/// valueDepth, depth], is for the gradient.
class LinearAttention : public Kernel {
public:
  LinearAttention(Device &device, const LinearAttentionSizes &sizes);
  void operator()(Stream &stream, const void *q, const void *k, const void *v,
                  const float *decay, const float *beta, void *y,
                  float *states) const;
};

/// The gradients of LinearAttention. Only the delta rule has beta and dbeta.
class LinearAttentionGrad : public Kernel {
public:
  LinearAttentionGrad(Device &device, const LinearAttentionSizes &sizes);
  void operator()(Stream &stream, const void *dy, const float *states,
                  const void *q, const void *k, const void *v,
                  const float *decay, const float *beta, void *dq, void *dk,
                  void *dv, float *ddecay, float *dbeta) const;
};

/// x and y are [batch, length, channels], and w is [channels, width].
struct CausalConvSizes {
  std::int64_t batch = 0, length = 0, channels = 0, width = 0;
  /// The type of x, y and their gradients.
  DType type = DType::f32;
};

/// y[t, c] is the sum of w[c, width - 1 - j] x[t - j, c] over j. `positions`,
/// [batch, length] or null, says how many tokens of its own sample precede each
/// token, and limits j. With `transposed` it computes dx from dy.
class CausalConv : public Kernel {
public:
  CausalConv(Device &device, const CausalConvSizes &sizes,
             bool transposed = false);
  void operator()(Stream &stream, const void *x, const float *w,
                  const std::int64_t *positions, void *y) const;
};

/// The gradient of CausalConv by w, summed over all tokens.
class CausalConvFilterGrad : public Kernel {
public:
  CausalConvFilterGrad(Device &device, const CausalConvSizes &sizes);
  void operator()(Stream &stream, const void *x, const void *dy,
                  const std::int64_t *positions, float *dw) const;
};

} // namespace partita

#endif // PARTITA_LINEAR_ATTENTION_H
