//===- attention.h - Attention that stores no scores ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The rules of kernels.h hold here, except that tensors have strides.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_ATTENTION_H
#define PARTITA_ATTENTION_H

#include "partita/kernels.h"

namespace partita {

/// Feature f of a row lies at offset + b * batch + h * head + i * row + f,
/// counted in elements from the pointer of the call.
struct HeadStrides {
  std::int64_t offset = 0;
  std::int64_t batch = 0;
  std::int64_t head = 0;
  std::int64_t row = 0;
};

/// Query head h reads key and value head h / (heads / keyHeads).
struct AttentionSizes {
  std::int64_t batch = 0;
  std::int64_t heads = 0;
  std::int64_t keyHeads = 0;
  std::int64_t queries = 0;
  std::int64_t keys = 0;
  /// Features of a query or key, and of a value or result.
  std::int64_t depth = 0;
  std::int64_t valueDepth = 0;
  float scale = 1.0f;
  /// Of q, k, v, y and their gradients: f32, bf16 or f16.
  DType type = DType::f32;
  /// Empty, or the shape of a dense mask that is added to the scaled scores:
  /// [batch, heads, queries, keys], where any size may be 1 instead. Keys that
  /// it gives the probability 0 may be skipped, and with them a NaN in k or v.
  ///
  /// A mask of three dimensions, [batch or 1, queries or 1, 2], holds margins
  /// instead: how many keys at the front and at the back a query does not see.
  /// They are rounded down, and a negative one hides nothing.
  Dims mask = {};
  /// Query i sees the keys up to i + diagonal only.
  bool causal = false;
  std::int64_t diagonal = 0;
};

struct AttentionStrides {
  HeadStrides q, k, v, y;
};

/// The probabilities [batch, heads, queries, keys] are multiplied by the
/// DropoutMask of these arguments; a ratio of 0 means none. `global` and
/// `start` have four axes.
struct AttentionDropout {
  float ratio = 0.0f;
  std::uint32_t id = 0;
  Dims global = {};
  Dims start = {};
};

/// The arguments of a call of DropoutMask.
struct DropoutDraw {
  std::uint64_t seed = 0;
  std::uint64_t step = 0;
  std::int64_t shift = 0;
};

/// y = dropout(softmax(scale * q k^T + mask)) v. A query whose scores are all
/// -infinity gives zeros.
///
/// `statistics` is dense, [batch, heads, queries, 2]. A probability is
/// exp(score - first - second). Two numbers, because beside a mask of -3e38
/// one would lose the logarithm of the sum. How they share it depends on the
/// back end.
class Attention : public Kernel {
public:
  Attention(Device &device, const AttentionSizes &sizes,
            const AttentionStrides &strides,
            const AttentionDropout &dropout = {});
  /// `mask` is ignored if the sizes have none.
  void operator()(Stream &stream, const void *q, const void *k, const void *v,
                  const float *mask, void *y, float *statistics,
                  DropoutDraw draw = {}) const;
};

/// The gradients of Attention by q, k and v. They may be disjoint views of one
/// buffer.
class AttentionGrad : public Kernel {
public:
  /// `gradients` has the strides of dq, dk, dv and dy.
  AttentionGrad(Device &device, const AttentionSizes &sizes,
                const AttentionStrides &strides,
                const AttentionStrides &gradients,
                const AttentionDropout &dropout = {});
  void operator()(Stream &stream, const void *dy, const void *y,
                  const float *statistics, const void *q, const void *k,
                  const void *v, const float *mask, void *dq, void *dk,
                  void *dv, DropoutDraw draw = {}) const;
};

} // namespace partita

#endif // PARTITA_ATTENTION_H
