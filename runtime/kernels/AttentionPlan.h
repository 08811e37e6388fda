//===- AttentionPlan.h - Checked sizes of attention -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What both back ends compute attention from. It is plain data, so that a CUDA
// kernel can take it as an argument.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_ATTENTIONPLAN_H
#define PARTITA_KERNELS_ATTENTIONPLAN_H

#include "partita/attention.h"
#include "partita/philox.h"

#include <cmath>

namespace partita::kernels {

/// An element of the mask up to `kMaskHides` gives the probability 0 if the
/// query also has a key whose element is above `kMaskShows`.
constexpr float kMaskHides = -1e30f;
constexpr float kMaskShows = -1e20f;

/// Where the features of row i of a head begin.
PARTITA_HOST_DEVICE inline std::int64_t rowAt(const HeadStrides &strides,
                                              std::int64_t batch,
                                              std::int64_t head,
                                              std::int64_t i) {
  return strides.offset + batch * strides.batch + head * strides.head +
         i * strides.row;
}

/// The keys in [begin, end), which are none if `end` is not above `begin`.
struct KeySpan {
  std::int64_t begin, end;

  PARTITA_HOST_DEVICE std::int64_t size() const { return end - begin; }
  PARTITA_HOST_DEVICE bool holds(std::int64_t key) const {
    return key >= begin && key < end;
  }
  PARTITA_HOST_DEVICE KeySpan within(KeySpan other) const {
    return {begin > other.begin ? begin : other.begin,
            end < other.end ? end : other.end};
  }
};

struct AttentionPlan {
  std::int64_t batch = 0, heads = 0, keyHeads = 0, queries = 0, keys = 0;
  std::int64_t depth = 0, valueDepth = 0;
  /// Query heads that share a key head.
  std::int64_t group = 0;
  /// Query i sees the keys up to i + diagonal; `keys` if it is not causal.
  std::int64_t diagonal = 0;
  /// Query i sees the keys from i + windowStart on; `-queries` without a
  /// window.
  std::int64_t windowStart = 0;
  float outside = -INFINITY;
  float scale = 1.0f, softcap = 0.0f;
  DType type = DType::f32;
  bool fast = false;
  AttentionStrides strides, gradients;

  /// Whether the mask is added to the scores, or else holds margins.
  bool masked = false, hasMargins = false;
  /// The strides of the mask are 0 along axes of size 1.
  HeadStrides mask;
  std::int64_t maskKey = 0;
  /// An added mask repeats after this many samples; 0 if it does not.
  std::int64_t maskPeriod = 0, maskStart = 0;

  bool biased = false, trainsBias = false, maskReplacesBias = false;
  /// The first two sizes of the bias.
  std::int64_t biasBatch = 0, biasHeads = 0;
  /// The strides of the bias are 0 along the batch or the heads if they share
  /// it.
  HeadStrides bias;

  /// Of dropout; `draws` gives the global index of a query's first key.
  float ratio = 0.0f, kept = 1.0f;
  std::uint32_t id = 0;
  HeadStrides draws;

  /// How many keys, from the first on, `causal` leaves to a query.
  PARTITA_HOST_DEVICE std::int64_t keysSeenBy(std::int64_t query) const {
    std::int64_t count = query + diagonal + 1;
    return count < 0 ? 0 : count < keys ? count : keys;
  }

  /// The keys that `causal` and the window leave to a query.
  PARTITA_HOST_DEVICE KeySpan bandOf(std::int64_t query) const {
    std::int64_t first = query + windowStart;
    return {first < 0 ? 0 : first, keysSeenBy(query)};
  }
  PARTITA_HOST_DEVICE bool hasWindow() const {
    return queries - 1 + windowStart > 0;
  }
  /// Whether a query that is shown no key of its band attends to all keys.
  PARTITA_HOST_DEVICE bool mayLeaveBand() const { return outside > -INFINITY; }

  /// Where the row of a query begins in an added mask.
  PARTITA_HOST_DEVICE std::int64_t maskRowOf(std::int64_t b, std::int64_t head,
                                             std::int64_t query) const {
    return rowAt(mask, maskPeriod == 0 ? b : (b + maskStart) % maskPeriod, head,
                 query);
  }

  /// The keys that the margins, if there are any, leave to a query.
  PARTITA_HOST_DEVICE KeySpan keysInMargins(const float *margins,
                                            std::int64_t b,
                                            std::int64_t query) const {
    if (!hasMargins)
      return {0, keys};
    const float *two = margins + rowAt(mask, b, 0, query);
    return {keysHiddenBy(two[0]), keys - keysHiddenBy(two[1])};
  }
  PARTITA_HOST_DEVICE std::int64_t keysHiddenBy(float margin) const {
    if (margin >= static_cast<float>(keys))
      return keys;
    return margin > 0.0f ? static_cast<std::int64_t>(margin) : 0;
  }

  /// The keys that both the band and the margins leave to a query.
  PARTITA_HOST_DEVICE KeySpan keysOf(const float *margins, std::int64_t b,
                                     std::int64_t query) const {
    return keysInMargins(margins, b, query).within(bandOf(query));
  }
  /// Whether a query whose best score is `maximum` attends to all keys.
  PARTITA_HOST_DEVICE bool leavesBand(float maximum) const {
    return mayLeaveBand() && maximum <= kMaskShows;
  }

  /// The position of a query in a dense [batch, heads, queries].
  PARTITA_HOST_DEVICE std::int64_t positionOf(std::int64_t b, std::int64_t head,
                                              std::int64_t query) const {
    return (b * heads + head) * queries + query;
  }
};

/// Check the arguments of Attention and AttentionGrad; throw `Error`.
AttentionPlan planAttention(const AttentionSizes &sizes,
                            const AttentionStrides &strides,
                            const AttentionDropout &dropout);
AttentionPlan planAttentionGrad(const AttentionSizes &sizes,
                                const AttentionStrides &strides,
                                const AttentionStrides &gradients,
                                const AttentionDropout &dropout);

/// The arguments of both calls, and the further ones of AttentionGrad.
struct AttentionInputs {
  const void *q, *k, *v;
  const float *mask;
  DropoutDraw draw;
  const float *bias = nullptr, *sinks = nullptr;
};
struct AttentionGradients {
  const void *dy, *y;
  const float *statistics;
  void *dq, *dk, *dv;
  float *dbias = nullptr;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_ATTENTIONPLAN_H
