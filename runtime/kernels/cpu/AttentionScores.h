//===- AttentionScores.h - One block of queries and its keys ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What both passes of attention compute alike. A tile of scores has a row for
// each key and a column for each query, so that a softmax never combines the
// lanes of a vector, and keys and values need no transposition.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CPU_ATTENTIONSCORES_H
#define PARTITA_KERNELS_CPU_ATTENTIONSCORES_H

#include "../AttentionPlan.h"
#include "Tiles.h"

#include <cmath>

namespace partita::kernels {

/// The most queries and keys of a tile of scores.
constexpr std::int64_t kQueryBlock = 64;
constexpr std::int64_t kKeyBlock = 64;

/// e^x for x up to about 0. It is 0 below -60, where a probability no longer
/// changes a sum and its products would be slow denormal numbers.
PARTITA_INLINE Vector probabilityOf(Vector x) {
  // As fastExp, with a minimax polynomial (relative error 1e-7). The rounded
  // number also holds the bias of the exponent.
  constexpr float kRound = 12582912.0f + 127.0f;
  Vector shifted = x * 1.44269504088896341f + kRound;
  Vector r = x - (shifted - kRound) * 0.693147180559945309f;
  Vector p = r * 8.290313246e-3f + 4.189798560e-2f;
  p = p * r + 1.666763657e-1f;
  p = p * r + 4.999914912e-1f;
  p = p * r + 9.999997070e-1f;
  p = p * r + 1.0f;
  typedef std::uint32_t Words __attribute__((vector_size(sizeof(Vector))));
  p *= reinterpret_cast<Vector>(reinterpret_cast<Words>(shifted) << 23);
  return x < -60.0f ? Vector{} : p;
}

/// How an attention multiplies its tiles. In bf16 it scales the scores, since
/// scaled queries would be rounded a second time.
struct TileProducts {
  explicit TileProducts(const AttentionPlan &plan) : queryScale(plan.scale) {
    if (plan.type != DType::bf16 || !hasFastBf16Tiles())
      return;
    multiply = multiplyBf16;
    std::swap(queryScale, scoreScale);
  }

  decltype(&kernels::multiply) multiply = kernels::multiply;
  float queryScale, scoreScale = 1.0f;
};

/// The keys of one tile of scores.
struct KeyRange {
  std::int64_t first, count;
  /// The queries of the block before this one see none of the keys. A multiple
  /// of kLanes.
  std::int64_t firstColumn;
  /// Whether the mask has anything but zeros here, or margins hide anything.
  bool masked;
};

/// Up to kQueryBlock consecutive queries of one head.
class QueryBlock {
public:
  QueryBlock(const AttentionPlan &plan, const AttentionInputs &inputs,
             std::int64_t batch, std::int64_t head, std::int64_t first);

  /// The block's rows in a tensor that has one for each query.
  TensorRows rowsIn(const HeadStrides &strides, std::int64_t columns) const {
    return {plan.type, rowAt(strides, batch, head, first), strides.row, count,
            columns};
  }

  /// Calls `visit(range)` for the keys in [begin, end) that may have a
  /// probability above 0. `begin` is a multiple of kKeyBlock.
  template <typename Visit>
  void forEachRange(std::int64_t begin, std::int64_t end,
                    const Visit &visit) const {
    begin = std::max(begin, seen.begin / kKeyBlock * kKeyBlock);
    end = std::min(end, seen.end);
    for (std::int64_t block = begin; block < end; block += kKeyBlock) {
      std::int64_t blockEnd = std::min(end, block + kKeyBlock);
      // Narrow ranges follow the diagonal more closely.
      std::int64_t step =
          !leavesBand && blockEnd > plan.keysSeenBy(first) ? 16 : kKeyBlock;
      for (std::int64_t key = std::max(block, seen.begin / 16 * 16);
           key < blockEnd; key += step) {
        std::int64_t blind =
            leavesBand ? 0
                       : std::max<std::int64_t>(0, key - plan.diagonal - first);
        KeyRange range = {key, std::min(step, blockEnd - key),
                          blind / kLanes * kLanes, false};
        if (plan.masked ? passesMask(range)
                        : !plan.hasMargins || passesMargins(range))
          visit(range);
      }
    }
  }

  /// scores = keys * queries, capped, plus bias and mask; what the band leaves
  /// out is -infinity. `keys` begins with the range; `queries` are
  /// transposed and have their `queryScale`. `slopes`, if it has data, gets the
  /// derivative of the cap.
  void score(const KeyRange &range, Tile keys, Tile queries, Tile scores,
             Tile slopes = {}) const;

  /// The factors of dropout, laid out as the scores. The tile needs
  /// kDrawnRows rows.
  void draw(const KeyRange &range, Tile factors) const;
  static constexpr std::int64_t kDrawnRows = kKeyBlock + 4;

  const AttentionPlan &plan;
  const TileProducts products{plan};
  const std::int64_t batch, head, first, count;
  /// No query of the block sees a key outside this span.
  KeySpan seen;

private:
  void readMargins(const float *margins);
  /// Sets `range.masked`; false if the margins hide the whole range.
  bool passesMargins(KeyRange &range) const;
  void hideMargins(const KeyRange &range, Tile scores) const;
  /// Sets `range.masked`; false if the mask hides the whole range.
  bool passesMask(KeyRange &range) const;
  /// Whether mask and bias leave a key of its band to a query of the block.
  bool showsAKey(std::int64_t query) const;
  void cap(const KeyRange &range, Tile scores, Tile slopes) const;
  /// Adds term(query, key, keys), a vector along the keys, to the scores.
  template <typename Term>
  void addRows(const KeyRange &range, Tile scores, const Term &term) const;
  void addTerms(const KeyRange &range, Tile scores) const;
  void hideOutsideBand(const KeyRange &range, Tile scores) const;
  /// The mask and the bias of a query of the block, for `keys` <= kLanes from
  /// `key` on.
  Vector maskAt(std::int64_t query, std::int64_t key, std::int64_t keys) const;
  Vector biasAt(std::int64_t query, std::int64_t key, std::int64_t keys) const;

  const DropoutDraw drawn;
  /// The mask and the bias of the first query.
  const float *mask = nullptr, *bias = nullptr;
  /// Elements of the mask up to this one give the probability 0.
  float hiding = -INFINITY;
  /// Whether a query attends to keys outside its band; see mayLeaveBand.
  bool leavesBand = false;
  /// The keys that the margins leave to each query.
  KeySpan spans[kQueryBlock];
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CPU_ATTENTIONSCORES_H
