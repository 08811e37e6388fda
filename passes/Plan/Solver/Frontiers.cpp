//===- Frontiers.cpp - Elimination with all amounts kept apart ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Frontiers of partial plans, cut by bounds of what is still to come.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Frontiers.h"
#include "passes/Plan/Solver/ParetoFilter.h"
#include <algorithm>
#include <cmath>
#include <limits>
#include <tuple>

using namespace partita::search;

namespace {

constexpr double kInfinity = std::numeric_limits<double>::infinity();
/// Of sums in another order.
constexpr double kRounding = 1e-12;

/// A partial plan in a message.
struct Point {
  Amounts amounts;
  /// By the prices of the first pass; frontiers are sorted by it.
  double price;
  unsigned option;
};

/// The frontiers of a bucket, those of state `s` from first[s] to first[s + 1].
struct Table {
  std::vector<uint32_t> first;
  std::vector<Point> points;
  /// By point and message that the bucket reads: a point of that message.
  std::vector<uint32_t> links;
};

/// A partial plan of which some messages are still to be added.
struct Partial {
  Amounts amounts;
  double price;
  /// No plan that it becomes has fewer seconds.
  double bound;
  unsigned option;
  /// The last link of its chain.
  uint32_t chain;
};

/// A point of a message that a partial plan has, by the message's place among
/// those that the bucket reads.
struct Link {
  uint32_t before, point, place;
};

/// A message for a state and an option.
struct Part {
  const Table *table;
  /// Its points.
  uint32_t from, to;
  uint32_t place;
  unsigned bucket;
  uint64_t entry;
  /// How much dearer the second point is than the first.
  double regret() const {
    return to - from > 1
               ? table->points[from + 1].price - table->points[from].price
               : kInfinity;
  }
};

class Search {
public:
  Search(const BucketTree &tree, const std::vector<Pass> &passes,
         double memoryLimit, double below, const FrontierLimits &limits)
      : tree(tree), core(tree.problem()), passes(passes),
        memoryLimit(memoryLimit), mostMemory(memoryLimit * (1 + kRounding)),
        below(below), limits(limits), widestNow(limits.widest),
        tables(tree.allBuckets().size()), rests(passes.size()) {
    result.leftOut = kInfinity;
    setThresholds();
  }

  FrontierSearch run();

private:
  const BucketTree &tree;
  const Core &core;
  const std::vector<Pass> &passes;
  double memoryLimit, mostMemory, below;
  FrontierLimits limits;
  /// Points of one frontier for now, fewer when the work gets too much.
  unsigned widestNow;
  std::vector<Table> tables;
  /// By pass: what a plan that is good enough stays below.
  std::vector<double> thresholds;
  /// By pass: what all that is not yet added costs at least.
  std::vector<double> rests;
  FrontierSearch result;

  // Of the state at hand.
  std::vector<Partial> found, partials, longer;
  std::vector<Link> chains;
  std::vector<Part> parts;

  ParetoFilter filter;
  std::vector<Partial> unfiltered;

  void setThresholds();
  bool isTimed(const Weights &weights) const {
    return weights.serial + weights.overlapped > 0;
  }
  bool finishBound(Partial &partial) const;
  void addPart(const Part &part, bool isLast);
  void addOption(unsigned bucket, unsigned option, uint64_t state,
                 const std::vector<uint64_t> &offsets);
  void keepFrontier(std::vector<Partial> &points);
  void narrow(std::vector<Partial> &points);
  void store(unsigned bucket);
  void decode(unsigned bucket, uint32_t point,
              std::vector<unsigned> &options) const;
};

/// By price, its share of the seconds and the bytes allowed. Sums of prices are
/// rounded, so that a little more is let through.
void Search::setThresholds() {
  thresholds.clear();
  for (const Pass &pass : passes) {
    double threshold = isTimed(pass.weights) ? below : 0;
    if (pass.weights.memory > 0)
      threshold += pass.weights.memory * memoryLimit;
    thresholds.push_back(threshold * (1 + kRounding));
  }
}

/// Bounds the seconds of all plans that a partial one becomes; false if none of
/// them is good enough.
bool Search::finishBound(Partial &partial) const {
  partial.bound = partial.amounts.seconds();
  if (partial.bound >= below || partial.amounts.memory > mostMemory)
    return false;
  for (size_t p = 0; p < passes.size(); ++p) {
    const Weights &weights = passes[p].weights;
    double price = weights(partial.amounts);
    if (p == 0)
      partial.price = price;
    price += rests[p];
    if (price >= thresholds[p] && (isTimed(weights) || price > thresholds[p]))
      return false;
    if (!isTimed(weights))
      continue;
    if (weights.memory > 0)
      price -= weights.memory * memoryLimit;
    partial.bound = std::max(partial.bound, price);
  }
  return true;
}

/// Leaves the points that no other one beats or equals.
void Search::keepFrontier(std::vector<Partial> &points) {
  if (points.size() < 2)
    return;
  filter.clear();
  for (const Partial &point : points)
    filter.add(point.amounts);
  unfiltered.swap(points);
  points.clear();
  for (uint32_t index : filter.keep())
    points.push_back(unfiltered[index]);
}

/// Leaves the points with the least bounds where there are too many.
void Search::narrow(std::vector<Partial> &points) {
  if (points.size() <= widestNow)
    return;
  std::nth_element(points.begin(), points.begin() + widestNow, points.end(),
                   [](const Partial &a, const Partial &b) {
                     return std::tie(a.bound, a.amounts.serial,
                                     a.amounts.overlapped, a.amounts.memory) <
                            std::tie(b.bound, b.amounts.serial,
                                     b.amounts.overlapped, b.amounts.memory);
                   });
  result.leftOut = std::min(result.leftOut, points[widestNow].bound);
  points.resize(widestNow);
}

/// Adds each point of a message to each partial plan. The last part of the root
/// makes whole plans, of which only better and better ones are of use.
void Search::addPart(const Part &part, bool isLast) {
  // Two wide frontiers have more sums than there is time for; the best of both
  // go first.
  constexpr uint64_t kShare = 4;
  uint64_t most =
      result.sums +
      std::max<uint64_t>(widestNow,
                         (limits.sums - std::min(limits.sums, result.sums)) /
                             kShare);
  std::sort(partials.begin(), partials.end(),
            [](const Partial &a, const Partial &b) {
              return std::tie(a.price, a.amounts.serial, a.amounts.overlapped) <
                     std::tie(b.price, b.amounts.serial, b.amounts.overlapped);
            });
  longer.clear();
  for (const Partial &partial : partials)
    for (uint32_t q = part.from; q < part.to; ++q) {
      const Point &point = part.table->points[q];
      double price = partial.price + point.price + rests[0];
      // The rest of the list is dearer.
      if (price >= thresholds[0])
        break;
      if (q - part.from >= widestNow || result.sums >= most) {
        if (passes[0].weights.memory > 0)
          price -= passes[0].weights.memory * memoryLimit;
        result.leftOut = std::min(result.leftOut, std::max(price, 0.0));
        break;
      }
      ++result.sums;
      Partial next = partial;
      next.amounts += point.amounts;
      if (!finishBound(next))
        continue;
      next.chain = chains.size();
      chains.push_back({partial.chain, q, part.place});
      longer.push_back(next);
      if (isLast) {
        below = next.amounts.seconds();
        setThresholds();
      }
      constexpr size_t kMostAtOnce = 1u << 18;
      if (longer.size() >= kMostAtOnce && longer.size() >= 2 * widestNow) {
        keepFrontier(longer);
        narrow(longer);
      }
    }
}

/// Adds, to what is found for a state, the plans that take an option of the
/// bucket's own variable.
void Search::addOption(unsigned index, unsigned option, uint64_t state,
                       const std::vector<uint64_t> &offsets) {
  const Bucket &bucket = tree.allBuckets()[index];
  Partial start;
  start.option = option;
  start.chain = 0;
  start.amounts = bucket.variable == core.size()
                      ? core.base
                      : core.unary[bucket.variable][option];
  for (size_t p = 0; p < passes.size(); ++p)
    rests[p] = passes[p].rest[index][state];
  parts.clear();
  for (size_t s = 0; s < bucket.sources.size(); ++s) {
    const Source &source = bucket.sources[s];
    uint64_t at = offsets[s] + option;
    if (!source.isMessage) {
      start.amounts += tree.edgeAmounts(source.index)[at];
      continue;
    }
    const Table &table = tables[source.index];
    parts.push_back({&table, table.first[at], table.first[at + 1],
                     uint32_t(parts.size()), source.index, at});
    for (size_t p = 0; p < passes.size(); ++p)
      rests[p] += passes[p].messages[source.index][at];
  }
  if (!finishBound(start))
    return;
  // What has little choice first, so that the plans are few as long as can be.
  std::sort(parts.begin(), parts.end(), [](const Part &a, const Part &b) {
    return std::make_tuple(a.to - a.from, -a.regret(), a.place) <
           std::make_tuple(b.to - b.from, -b.regret(), b.place);
  });
  partials.assign(1, start);
  for (const Part &part : parts) {
    for (size_t p = 0; p < passes.size(); ++p)
      rests[p] -= passes[p].messages[part.bucket][part.entry];
    bool isAlone = partials.size() == 1;
    addPart(part, bucket.variable == core.size() && &part == &parts.back());
    partials.swap(longer);
    if (partials.empty())
      return;
    // A frontier that only moves is one still.
    if (!isAlone)
      keepFrontier(partials);
    narrow(partials);
  }
  found.insert(found.end(), partials.begin(), partials.end());
}

/// Ends a state: its frontier becomes part of the bucket's message.
void Search::store(unsigned index) {
  keepFrontier(found);
  narrow(found);
  std::sort(found.begin(), found.end(), [](const Partial &a, const Partial &b) {
    return std::tie(a.price, a.amounts.serial, a.amounts.overlapped,
                    a.amounts.memory) < std::tie(b.price, b.amounts.serial,
                                                 b.amounts.overlapped,
                                                 b.amounts.memory);
  });
  result.widest = std::max<unsigned>(result.widest, found.size());
  Table &table = tables[index];
  unsigned messages = 0;
  for (const Source &source : tree.allBuckets()[index].sources)
    messages += source.isMessage;
  for (const Partial &partial : found) {
    table.points.push_back({partial.amounts, partial.price, partial.option});
    size_t start = table.links.size();
    table.links.resize(start + messages);
    for (uint32_t link = partial.chain; link != 0; link = chains[link].before)
      table.links[start + chains[link].place] = chains[link].point;
  }
  table.first.push_back(table.points.size());
}

void Search::decode(unsigned index, uint32_t point,
                    std::vector<unsigned> &options) const {
  std::vector<std::pair<unsigned, uint32_t>> open{{index, point}};
  while (!open.empty()) {
    auto [b, p] = open.back();
    open.pop_back();
    const Bucket &bucket = tree.allBuckets()[b];
    const Table &table = tables[b];
    if (bucket.variable < core.size())
      options[bucket.variable] = table.points[p].option;
    size_t messages = table.links.size() / table.points.size();
    size_t link = p * messages;
    for (const Source &source : bucket.sources)
      if (source.isMessage)
        open.push_back({source.index, table.links[link++]});
  }
}

FrontierSearch Search::run() {
  const std::vector<Bucket> &buckets = tree.allBuckets();
  // The work is spread over the buckets; what one saves the next may take, and
  // the first ones may take some in advance.
  constexpr double kInAdvance = 0.25;
  for (unsigned b = 0; b < buckets.size(); ++b) {
    double allowed = double(limits.sums) *
                     (kInAdvance + (1 - kInAdvance) * (b + 1) / buckets.size());
    tables[b].first.assign(1, 0);
    tree.sweep(b, passes[0],
               [&](uint64_t state, const auto &,
                   const std::vector<uint64_t> &offsets, const double *sums) {
                 if (double(result.sums) > allowed)
                   widestNow = std::max(1u, widestNow / 2);
                 else if (widestNow < limits.widest)
                   widestNow = std::min(limits.widest, 2 * widestNow);
                 found.clear();
                 chains.assign(1, {0, 0, 0});
                 double rest = passes[0].rest[b][state];
                 for (unsigned i = 0; i < buckets[b].width; ++i)
                   if (rest + sums[i] <= thresholds[0])
                     addOption(b, i, state, offsets);
                 store(b);
               });
  }
  // The root's frontier is whole plans.
  std::vector<std::pair<double, uint32_t>> best;
  const Table &root = tables.back();
  for (uint32_t p = 0; p < root.points.size(); ++p)
    best.push_back({root.points[p].amounts.seconds(), p});
  std::sort(best.begin(), best.end());
  constexpr size_t kMostChoices = 8;
  for (size_t i = 0; i < best.size() && i < kMostChoices; ++i) {
    std::vector<unsigned> &choice =
        result.choices.emplace_back(std::vector<unsigned>(core.size(), 0));
    decode(buckets.size() - 1, best[i].second, choice);
  }
  return std::move(result);
}

} // namespace

FrontierSearch partita::search::searchFrontiers(const BucketTree &tree,
                                                const std::vector<Pass> &passes,
                                                double memoryLimit,
                                                double below,
                                                const FrontierLimits &limits) {
  return Search(tree, passes, memoryLimit, below, limits).run();
}
