//===- AttentionScores.cpp - One block of queries and its keys ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "AttentionScores.h"

using namespace partita;
using namespace partita::kernels;

static PARTITA_INLINE bool anyLane(Mask mask) {
  std::int32_t any = 0;
  for (std::int64_t i = 0; i < kLanes; ++i)
    any |= mask[i];
  return any != 0;
}

PARTITA_INLINE Vector QueryBlock::maskAt(std::int64_t query, std::int64_t key,
                                         std::int64_t keys) const {
  const float *row = mask + query * plan.mask.row;
  if (plan.maskKey == 0)
    return Vector{} + *row;
  return keys == kLanes ? load(row + key) : load(row + key, keys);
}

PARTITA_INLINE Vector QueryBlock::biasAt(std::int64_t query, std::int64_t key,
                                         std::int64_t keys) const {
  const float *row = bias + query * plan.bias.row;
  return keys == kLanes ? load(row + key) : load(row + key, keys);
}

QueryBlock::QueryBlock(const AttentionPlan &plan, const AttentionInputs &inputs,
                       std::int64_t batch, std::int64_t head,
                       std::int64_t first)
    : plan(plan), batch(batch), head(head), first(first),
      count(std::min(kQueryBlock, plan.queries - first)),
      seen{plan.bandOf(first).begin, plan.bandOf(first + count - 1).end},
      drawn(inputs.draw) {
  if (plan.keys == 0)
    return;
  if (plan.hasMargins)
    readMargins(inputs.mask);
  if (plan.masked)
    mask = inputs.mask + plan.maskRowOf(batch, head, first);
  if (plan.biased)
    bias = inputs.bias + rowAt(plan.bias, batch, head, first);
  if (!plan.masked && !plan.mayLeaveBand())
    return;
  // Where the queries share all terms and their first key, the first one sees
  // least.
  bool areAlike = plan.mask.row == 0 && !plan.biased && !plan.hasWindow();
  for (std::int64_t i = 0; i < (areAlike ? 1 : count); ++i) {
    if (showsAKey(i))
      continue;
    leavesBand = plan.mayLeaveBand();
    if (leavesBand)
      seen = {0, plan.keys};
    return;
  }
  hiding = kMaskHides;
}

bool QueryBlock::showsAKey(std::int64_t query) const {
  const KeySpan band = plan.bandOf(first + query);
  for (std::int64_t key = band.begin; key < band.end; key += kLanes) {
    std::int64_t keys = std::min(kLanes, band.end - key);
    Vector added = (mask ? maskAt(query, key, keys) : Vector{}) +
                   (bias ? biasAt(query, key, keys) : Vector{});
    if (anyLane((added > kMaskShows) &
                (numbersOf(Lanes()) < static_cast<std::int32_t>(keys))))
      return true;
  }
  return false;
}

void QueryBlock::readMargins(const float *margins) {
  KeySpan any = {plan.keys, 0};
  for (std::int64_t i = 0; i < count; ++i) {
    spans[i] = plan.keysInMargins(margins, batch, first + i);
    any = {std::min(any.begin, spans[i].begin),
           std::max(any.end, spans[i].end)};
  }
  seen = {std::max(seen.begin, any.begin), std::min(seen.end, any.end)};
}

bool QueryBlock::passesMargins(KeyRange &range) const {
  std::int64_t end = range.first + range.count;
  bool shows = false;
  for (std::int64_t i = range.firstColumn; i < count; ++i) {
    shows |=
        std::max(range.first, spans[i].begin) < std::min(end, spans[i].end);
    range.masked |= spans[i].begin > range.first || spans[i].end < end;
  }
  return shows;
}

void QueryBlock::hideMargins(const KeyRange &range, Tile scores) const {
  auto inRange = [&](std::int64_t key) {
    return static_cast<std::int32_t>(
        std::clamp<std::int64_t>(key - range.first, 0, range.count));
  };
  for (std::int64_t i = range.firstColumn; i < count; i += kLanes) {
    Mask begins = {}, ends = {};
    for (std::int64_t l = 0; l < std::min(kLanes, count - i); ++l) {
      begins[l] = inRange(spans[i + l].begin);
      ends[l] = inRange(spans[i + l].end);
    }
    for (std::int32_t j = 0; j < range.count; ++j) {
      Mask hidden = (begins > j) | (ends <= j);
      store(scores[j] + i, hidden ? Vector{} - INFINITY : load(scores[j] + i));
    }
  }
}

bool QueryBlock::passesMask(KeyRange &range) const {
  Mask shown = {}, added = {};
  std::int64_t end = plan.mask.row == 0 ? range.firstColumn + 1 : count;
  for (std::int64_t j = 0; j < range.count; j += kLanes) {
    std::int64_t keys = std::min(kLanes, range.count - j);
    Mask inside = numbersOf(Lanes()) < static_cast<std::int32_t>(keys);
    for (std::int64_t i = range.firstColumn; i < end; ++i) {
      Vector elements = maskAt(i, range.first + j, keys);
      shown |= ~(elements <= hiding) & inside;
      added |= elements != 0.0f;
    }
  }
  range.masked = anyLane(added);
  return leavesBand || anyLane(shown);
}

void QueryBlock::cap(const KeyRange &range, Tile scores, Tile slopes) const {
  const float limit = plan.softcap, inverse = 1.0f / limit;
  const std::int64_t end = wholeVectors(count);
  for (std::int64_t j = 0; j < range.count; ++j) {
    float *row = scores[j];
#pragma omp simd
    for (std::int64_t i = range.firstColumn; i < end; ++i)
      row[i] = fastTanh(row[i] * inverse);
    for (std::int64_t i = range.firstColumn; i < end; i += kLanes) {
      Vector t = load(row + i);
      if (slopes.data)
        store(slopes[j] + i, 1.0f - t * t);
      store(row + i, limit * t);
    }
  }
}

template <typename Term>
void QueryBlock::addRows(const KeyRange &range, Tile scores,
                         const Term &term) const {
  for (std::int64_t i = range.firstColumn; i < count; i += kLanes)
    for (std::int64_t j = 0; j < range.count; j += kLanes) {
      std::int64_t keys = std::min(kLanes, range.count - j);
      Vector square[kLanes];
#pragma GCC unroll 16
      for (std::int64_t l = 0; l < kLanes; ++l)
        square[l] = term(std::min(i + l, count - 1), range.first + j, keys);
      transpose(square);
      for (std::int64_t l = 0; l < keys; ++l)
        store(scores[j + l] + i, load(scores[j + l] + i) + square[l]);
    }
}

void QueryBlock::addTerms(const KeyRange &range, Tile scores) const {
  using Index = std::int64_t;
  const bool addsMask = range.masked && plan.masked;
  if (leavesBand)
    return addRows(range, scores, [&](Index query, Index key, Index keys) {
      const KeySpan band = plan.bandOf(first + query);
      auto laneOf = [&](Index at) {
        return static_cast<std::int32_t>(
            std::clamp<Index>(at - key, 0, kLanes));
      };
      Mask inside = (numbersOf(Lanes()) >= laneOf(band.begin)) &
                    (numbersOf(Lanes()) < laneOf(band.end));
      Vector own = mask ? maskAt(query, key, keys) : Vector{};
      return (inside ? own : Vector{} + plan.outside) +
             (bias ? biasAt(query, key, keys) : Vector{});
    });
  if (addsMask && bias)
    return addRows(range, scores, [&](Index query, Index key, Index keys) {
      return biasAt(query, key, keys) + maskAt(query, key, keys);
    });
  if (addsMask)
    return addRows(range, scores, [&](Index query, Index key, Index keys) {
      return maskAt(query, key, keys);
    });
  if (bias)
    addRows(range, scores, [&](Index query, Index key, Index keys) {
      return biasAt(query, key, keys);
    });
}

void QueryBlock::hideOutsideBand(const KeyRange &range, Tile scores) const {
  const std::int64_t column = range.firstColumn;
  auto hide = [&](std::int64_t j, std::int64_t i, Mask hidden) {
    store(scores[j] + i, hidden ? Vector{} - INFINITY : load(scores[j] + i));
  };
  // Key j of the range is hidden from the queries before `blind + j`,
  std::int64_t blind = range.first - plan.diagonal - first;
  for (std::int64_t j = std::max<std::int64_t>(0, column + 1 - blind);
       j < range.count; ++j)
    for (std::int64_t i = column; i < blind + j; i += kLanes)
      hide(j, i, numbersOf(Lanes()) < static_cast<std::int32_t>(blind + j - i));
  // and from those after `last + j`.
  std::int64_t last = range.first - plan.windowStart - first;
  for (std::int64_t j = 0; j < std::min(range.count, count - 1 - last); ++j)
    for (std::int64_t i = std::max(column, (last + j + 1) / kLanes * kLanes);
         i < count; i += kLanes)
      hide(j, i, numbersOf(Lanes()) > static_cast<std::int32_t>(last + j - i));
}

void QueryBlock::score(const KeyRange &range, Tile keys, Tile queries,
                       Tile scores, Tile slopes) const {
  std::int64_t column = range.firstColumn;
  products.multiply(plain(keys), queries.from(0, column),
                    scores.from(0, column), range.count, count - column,
                    plan.depth, /*adds=*/false);
  if (const float scale = products.scoreScale; scale != 1.0f)
    for (std::int64_t j = 0; j < range.count; ++j)
      for (std::int64_t i = column; i < count; i += kLanes)
        store(scores[j] + i, scale * load(scores[j] + i));
  if (plan.softcap > 0.0f)
    cap(range, scores, slopes);
  addTerms(range, scores);
  if (range.masked && plan.hasMargins)
    hideMargins(range, scores);
  if (!leavesBand)
    hideOutsideBand(range, scores);
}

void QueryBlock::draw(const KeyRange &range, Tile factors) const {
  const std::uint64_t seed = drawn.seed, step = drawn.step;
  const std::uint32_t id = plan.id;
  const float ratio = plan.ratio, kept = plan.kept;
  for (std::int64_t i = range.firstColumn; i < count; i += kLanes) {
    // Four keys share a Philox block, and each query may begin anywhere in one.
    std::uint64_t blocks[kLanes];
    Mask skips;
    for (std::int64_t l = 0; l < kLanes; ++l) {
      auto index = static_cast<std::uint64_t>(
          rowAt(plan.draws, batch, head, first + i + l) + range.first +
          drawn.shift);
      blocks[l] = index / 4;
      skips[l] = static_cast<std::int32_t>(index % 4);
    }
    bool skipsAny = anyLane(skips);
    for (std::int64_t j = 0; j < range.count + (skipsAny ? 3 : 0); j += 4) {
      float words[4][kLanes];
      // Compilers vectorize this loop unasked. With `omp simd` and sanitizers,
      // Clang 19 lets all lanes share one `random`.
      for (std::int64_t l = 0; l < kLanes; ++l) {
        Random4 random = philox(seed, id, blocks[l] + j / 4, step);
        for (int w = 0; w < 4; ++w)
          words[w][l] = uniformOf(random.word[w]) < ratio ? 0.0f : kept;
      }
      for (int w = 0; w < 4; ++w)
        store(factors[j + w] + i, load(words[w]));
    }
    for (std::int64_t j = 0; skipsAny && j < range.count; ++j) {
      Vector factor = load(factors[j] + i);
      for (std::int32_t skip = 1; skip < 4; ++skip)
        factor = skips == skip ? load(factors[j + skip] + i) : factor;
      store(factors[j] + i, factor);
    }
  }
}
