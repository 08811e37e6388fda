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

QueryBlock::QueryBlock(const AttentionPlan &plan, const AttentionInputs &inputs,
                       std::int64_t batch, std::int64_t head,
                       std::int64_t first)
    : plan(plan), batch(batch), head(head), first(first),
      count(std::min(kQueryBlock, plan.queries - first)),
      seen{0, plan.keysSeenBy(first + count - 1)}, drawn(inputs.draw) {
  if (plan.hasMargins)
    readMargins(inputs.mask);
  if (!plan.masked || plan.keys == 0)
    return;
  mask = inputs.mask + rowAt(plan.mask, batch, head, first);
  auto showsAKey = [&](std::int64_t query) {
    std::int64_t end = plan.keysSeenBy(first + query);
    for (std::int64_t key = 0; key < end; key += kLanes) {
      std::int64_t keys = std::min(kLanes, end - key);
      if (anyLane((maskAt(query, key, keys) > kMaskShows) &
                  (numbersOf(Lanes()) < static_cast<std::int32_t>(keys))))
        return true;
    }
    return false;
  };
  // Where the queries share a mask, the first one sees least of it.
  for (std::int64_t i = 0; i < (plan.mask.row == 0 ? 1 : count); ++i)
    if (!showsAKey(i))
      return;
  hiding = kMaskHides;
}

void QueryBlock::readMargins(const float *margins) {
  KeySpan any = {plan.keys, 0};
  for (std::int64_t i = 0; i < count; ++i) {
    spans[i] = plan.keysInMargins(margins, batch, first + i);
    any = {std::min(any.begin, spans[i].begin),
           std::max(any.end, spans[i].end)};
  }
  seen = {any.begin, std::min(seen.end, any.end)};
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
  return anyLane(shown);
}

void QueryBlock::addMask(const KeyRange &range, Tile scores) const {
  for (std::int64_t i = range.firstColumn; i < count; i += kLanes)
    for (std::int64_t j = 0; j < range.count; j += kLanes) {
      std::int64_t keys = std::min(kLanes, range.count - j);
      Vector square[kLanes];
#pragma GCC unroll 16
      for (std::int64_t l = 0; l < kLanes; ++l)
        square[l] = maskAt(std::min(i + l, count - 1), range.first + j, keys);
      transpose(square);
      for (std::int64_t l = 0; l < keys; ++l)
        store(scores[j + l] + i, load(scores[j + l] + i) + square[l]);
    }
}

void QueryBlock::score(const KeyRange &range, Tile keys, Tile queries,
                       Tile scores) const {
  std::int64_t column = range.firstColumn;
  multiply(plain(keys), queries.from(0, column), scores.from(0, column),
           range.count, count - column, plan.depth, /*adds=*/false);
  if (range.masked && plan.hasMargins)
    hideMargins(range, scores);
  else if (range.masked)
    addMask(range, scores);
  // Key j of the range is hidden from the queries before `blind + j`.
  std::int64_t blind = range.first - plan.diagonal - first;
  for (std::int64_t j = std::max<std::int64_t>(0, column + 1 - blind);
       j < range.count; ++j)
    for (std::int64_t i = column; i < blind + j; i += kLanes) {
      Mask hidden =
          numbersOf(Lanes()) < static_cast<std::int32_t>(blind + j - i);
      store(scores[j] + i, hidden ? Vector{} - INFINITY : load(scores[j] + i));
    }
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
#pragma omp simd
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
