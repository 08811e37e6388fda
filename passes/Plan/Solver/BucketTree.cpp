//===- BucketTree.cpp - Elimination of variables, one by one --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The order of elimination, and passes over the tree in both directions.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/BucketTree.h"
#include <algorithm>
#include <limits>

using namespace partita::search;

//===----------------------------------------------------------------------===//
// Order
//===----------------------------------------------------------------------===//

/// Eliminates variables from a set of functions, each of which has a scope.
struct BucketTree::Builder {
  Builder(BucketTree &tree, uint64_t largestTable);
  /// False if the tables have more entries than that together.
  bool run(uint64_t largestTotal);

private:
  struct Function {
    bool isMessage;
    unsigned index;
    /// Ascending.
    std::vector<unsigned> scope;
  };
  struct Price {
    double entries;
    uint64_t fill;
    bool operator<(const Price &other) const {
      return entries != other.entries ? entries < other.entries
                                      : fill < other.fill;
    }
  };

  BucketTree &tree;
  const Core &core;
  uint64_t largestTable;
  std::vector<Function> functions;
  /// By variable: functions that speak of it and are in no bucket yet.
  std::vector<std::vector<unsigned>> functionsOf;
  std::vector<std::vector<unsigned>> neighbours;
  std::vector<Price> prices;
  std::vector<unsigned> position;
  /// By bucket: the functions it takes.
  std::vector<std::vector<unsigned>> taken;

  double entriesOf(const std::vector<unsigned> &scope) const;
  void refresh(unsigned variable);
  void eliminate(unsigned variable);
  void addBucket(unsigned variable, std::vector<unsigned> scope,
                 std::vector<unsigned> functions);
  void finish(unsigned bucket);
};

BucketTree::Builder::Builder(BucketTree &tree, uint64_t largestTable)
    : tree(tree), core(tree.core), largestTable(largestTable),
      functionsOf(core.size() + 1), neighbours(core.size()),
      prices(core.size()), position(core.size() + 1) {
  tree.buckets.clear();
  tree.exact = true;
  tree.widest = 1;
  tree.total = tree.messageTotal = 0;
  for (unsigned e = 0; e < core.edges.size(); ++e) {
    const Edge &edge = core.edges[e];
    for (unsigned end : {edge.first, edge.second})
      functionsOf[end].push_back(functions.size());
    functions.push_back({/*isMessage=*/false, e, {edge.first, edge.second}});
  }
  for (unsigned v = 0; v < core.size(); ++v)
    refresh(v);
}

double
BucketTree::Builder::entriesOf(const std::vector<unsigned> &scope) const {
  double entries = 1;
  for (unsigned v : scope)
    entries *= core.width(v);
  return entries;
}

/// What eliminating a variable would take now.
void BucketTree::Builder::refresh(unsigned variable) {
  std::vector<unsigned> &near = neighbours[variable];
  near.clear();
  for (unsigned f : functionsOf[variable])
    near.insert(near.end(), functions[f].scope.begin(),
                functions[f].scope.end());
  std::sort(near.begin(), near.end());
  near.erase(std::unique(near.begin(), near.end()), near.end());
  std::erase(near, variable);
  Price &price = prices[variable];
  price.entries = entriesOf(near) * core.width(variable);
  price.fill = near.size() * near.size();
  // Counting pairs of many neighbours takes longer than it saves.
  constexpr size_t kMostNeighbours = 16;
  if (near.size() > kMostNeighbours)
    return;
  for (unsigned v : near)
    for (unsigned w : near)
      if (v == w ||
          std::binary_search(neighbours[v].begin(), neighbours[v].end(), w))
        --price.fill;
}

void BucketTree::Builder::addBucket(unsigned variable,
                                    std::vector<unsigned> scope,
                                    std::vector<unsigned> own) {
  unsigned index = tree.buckets.size();
  Bucket &bucket = tree.buckets.emplace_back();
  bucket.variable = variable;
  bucket.width = variable == core.size() ? 1 : core.width(variable);
  bucket.scope = std::move(scope);
  taken.push_back(std::move(own));
  if (variable == core.size())
    return;
  // A message without scope is read by the root.
  if (bucket.scope.empty())
    functionsOf[core.size()].push_back(functions.size());
  for (unsigned v : bucket.scope)
    functionsOf[v].push_back(functions.size());
  functions.push_back({/*isMessage=*/true, index, bucket.scope});
}

void BucketTree::Builder::eliminate(unsigned variable) {
  std::vector<unsigned> own = std::move(functionsOf[variable]);
  functionsOf[variable].clear();
  std::vector<unsigned> near = std::move(neighbours[variable]);
  neighbours[variable].clear();
  for (unsigned v : near)
    functionsOf[v].erase(
        std::remove_if(functionsOf[v].begin(), functionsOf[v].end(),
                       [&](unsigned f) {
                         return std::find(own.begin(), own.end(), f) !=
                                own.end();
                       }),
        functionsOf[v].end());

  struct Group {
    std::vector<unsigned> scope, functions;
  };
  std::vector<Group> groups;
  if (own.size() < 2 ||
      entriesOf(near) * core.width(variable) <= double(largestTable)) {
    groups.push_back({near, own});
  } else {
    // First fit, functions of many variables first: each copy is to keep as
    // much together as a table can hold.
    std::stable_sort(own.begin(), own.end(), [&](unsigned a, unsigned b) {
      return functions[a].scope.size() > functions[b].scope.size();
    });
    for (unsigned f : own) {
      bool placed = false;
      for (Group &group : groups) {
        std::vector<unsigned> scope;
        std::set_union(group.scope.begin(), group.scope.end(),
                       functions[f].scope.begin(), functions[f].scope.end(),
                       std::back_inserter(scope));
        if (entriesOf(scope) > double(largestTable))
          continue;
        group.scope = std::move(scope);
        group.functions.push_back(f);
        placed = true;
        break;
      }
      if (!placed)
        groups.push_back({functions[f].scope, {f}});
    }
    for (Group &group : groups)
      group.scope.erase(
          std::remove(group.scope.begin(), group.scope.end(), variable),
          group.scope.end());
  }
  unsigned first = tree.buckets.size();
  if (groups.size() > 1)
    tree.exact = false;
  for (Group &group : groups) {
    addBucket(variable, std::move(group.scope), std::move(group.functions));
    tree.buckets.back().firstCopy = first;
    tree.buckets.back().copies = groups.size();
  }
  for (unsigned v : near)
    refresh(v);
}

/// Sets what needs the order of all variables.
void BucketTree::Builder::finish(unsigned index) {
  Bucket &bucket = tree.buckets[index];
  std::sort(bucket.scope.begin(), bucket.scope.end(),
            [&](unsigned a, unsigned b) { return position[a] > position[b]; });
  for (unsigned v : bucket.scope) {
    bucket.widths.push_back(core.width(v));
    bucket.size *= core.width(v);
  }
  for (unsigned f : taken[index]) {
    Source &source = bucket.sources.emplace_back();
    source.isMessage = functions[f].isMessage;
    source.index = functions[f].index;
    source.strides.assign(bucket.scope.size(), 0);
    // A message's scope is in the same order and ends with our variable, since
    // no other one of it is eliminated earlier.
    std::vector<unsigned> scope = functions[f].scope;
    std::sort(scope.begin(), scope.end(), [&](unsigned a, unsigned b) {
      return position[a] > position[b];
    });
    uint64_t stride = 1;
    for (size_t i = scope.size(); i-- > 0; stride *= core.width(scope[i])) {
      auto at = std::find(bucket.scope.begin(), bucket.scope.end(), scope[i]);
      if (at == bucket.scope.end())
        continue;
      source.strides[at - bucket.scope.begin()] = stride;
      source.level =
          std::max<unsigned>(source.level, at - bucket.scope.begin() + 1);
    }
  }
}

bool BucketTree::Builder::run(uint64_t largestTotal) {
  unsigned count = core.size();
  std::vector<unsigned> left(count);
  for (unsigned v = 0; v < count; ++v)
    left[v] = v;
  double total = 0;
  for (unsigned step = 0; step < count; ++step) {
    auto best = left.begin();
    for (auto it = left.begin(); it != left.end(); ++it)
      if (prices[*it] < prices[*best])
        best = it;
    unsigned variable = *best;
    left.erase(best);
    position[variable] = step;
    unsigned first = tree.buckets.size();
    eliminate(variable);
    for (unsigned b = first; b < tree.buckets.size(); ++b)
      total += entriesOf(tree.buckets[b].scope) * core.width(variable);
    if (total > double(largestTotal) && largestTable > 1)
      return false;
  }
  position[count] = count;
  addBucket(count, {}, functionsOf[count]);
  tree.buckets.back().firstCopy = tree.buckets.size() - 1;
  for (unsigned b = 0; b < tree.buckets.size(); ++b)
    finish(b);
  for (const Bucket &bucket : tree.buckets) {
    tree.widest = std::max(tree.widest, bucket.size * bucket.width);
    tree.total += bucket.size * bucket.width;
    tree.messageTotal += bucket.size;
  }
  tree.edges.resize(core.edges.size());
  for (unsigned e = 0; e < core.edges.size(); ++e) {
    const Edge &edge = core.edges[e];
    tree.edges[e] = edge.amounts;
    if (position[edge.first] > position[edge.second])
      continue;
    // The variable that goes first becomes the inner index.
    unsigned rows = core.width(edge.first), columns = core.width(edge.second);
    for (unsigned i = 0; i < rows; ++i)
      for (unsigned j = 0; j < columns; ++j)
        tree.edges[e][j * rows + i] = edge.amounts[i * columns + j];
  }
  return true;
}

BucketTree::BucketTree(const Core &core, uint64_t largestTable,
                       uint64_t largestTotal)
    : core(core) {
  // Tables of half the size until all fit together; with tables of one entry,
  // which leaves every edge to itself, they are taken as they are.
  for (uint64_t table = std::max<uint64_t>(largestTable, 1);; table /= 2)
    if (Builder(*this, table).run(largestTotal))
      return;
}

//===----------------------------------------------------------------------===//
// Passes
//===----------------------------------------------------------------------===//

namespace {

double least(const double *numbers, unsigned count) {
  // Four at a time: a chain of minima waits for each one before.
  double a = numbers[0], b = a, c = a, d = a;
  unsigned i = 0;
  for (; i + 4 <= count; i += 4) {
    a = std::min(a, numbers[i]);
    b = std::min(b, numbers[i + 1]);
    c = std::min(c, numbers[i + 2]);
    d = std::min(d, numbers[i + 3]);
  }
  for (; i < count; ++i)
    a = std::min(a, numbers[i]);
  return std::min(std::min(a, b), std::min(c, d));
}

} // namespace

/// Shifts cost between copies of a variable so that each finds an option as
/// good as the others do.
void BucketTree::matchCopies(Pass &pass, unsigned first) const {
  unsigned copies = buckets[first].copies, width = buckets[first].width;
  std::vector<std::vector<double>> best(
      copies,
      std::vector<double>(width, std::numeric_limits<double>::infinity()));
  for (unsigned c = 0; c < copies; ++c)
    sweep(first + c, pass,
          [&](uint64_t, const auto &, const auto &, const double *sums) {
            for (unsigned i = 0; i < width; ++i)
              best[c][i] = std::min(best[c][i], sums[i]);
          });
  for (unsigned i = 0; i < width; ++i) {
    double mean = 0;
    for (unsigned c = 0; c < copies; ++c)
      mean += best[c][i] / copies;
    for (unsigned c = 0; c < copies; ++c)
      pass.own[first + c][i] += mean - best[c][i];
  }
}

Pass BucketTree::passUp(const Weights &weights) const {
  Pass pass;
  pass.weights = weights;
  pass.own.resize(buckets.size());
  pass.messages.resize(buckets.size());
  pass.edges.resize(edges.size());
  for (unsigned e = 0; e < edges.size(); ++e) {
    pass.edges[e].reserve(edges[e].size());
    for (const Amounts &amounts : edges[e])
      pass.edges[e].push_back(weights(amounts));
  }
  for (unsigned b = 0; b < buckets.size(); ++b) {
    const Bucket &bucket = buckets[b];
    if (bucket.variable == core.size())
      pass.own[b] = {weights(core.base)};
    else
      for (const Amounts &amounts : core.unary[bucket.variable])
        pass.own[b].push_back(weights(amounts) / bucket.copies);
  }
  for (unsigned b = 0; b < buckets.size(); ++b) {
    const Bucket &bucket = buckets[b];
    if (bucket.copies > 1 && bucket.firstCopy == b)
      matchCopies(pass, b);
    std::vector<double> &message = pass.messages[b];
    message.resize(bucket.size);
    unsigned width = bucket.width;
    sweep(b, pass,
          [&](uint64_t state, const auto &, const auto &, const double *sums) {
            message[state] = least(sums, width);
          });
  }
  pass.value = pass.messages.back().front();
  return pass;
}

void BucketTree::sumOptions(const Pass &pass, unsigned first,
                            const std::vector<unsigned> &options,
                            std::vector<double> &sums, double &before) const {
  unsigned width = buckets[first].width;
  sums.assign(width, 0);
  before = 0;
  for (unsigned b = first; b < first + buckets[first].copies; ++b) {
    const Bucket &bucket = buckets[b];
    for (unsigned i = 0; i < width; ++i)
      sums[i] += pass.own[b][i];
    for (const Source &source : bucket.sources) {
      const double *table = source.isMessage
                                ? pass.messages[source.index].data()
                                : pass.edges[source.index].data();
      for (unsigned s = 0; s < bucket.scope.size(); ++s)
        table += source.strides[s] * options[bucket.scope[s]];
      for (unsigned i = 0; i < width; ++i)
        sums[i] += table[i];
    }
    uint64_t state = 0;
    for (unsigned s = 0; s < bucket.scope.size(); ++s)
      state = state * bucket.widths[s] + options[bucket.scope[s]];
    before += pass.messages[b][state];
  }
}

std::vector<unsigned> BucketTree::decode(const Pass &pass) const {
  std::vector<unsigned> options(core.size(), 0);
  std::vector<double> sums;
  double before;
  // The root has nothing to choose. Copies of a variable choose together.
  for (unsigned end = buckets.size() - 1; end > 0;) {
    unsigned first = buckets[end - 1].firstCopy;
    sumOptions(pass, first, options, sums, before);
    options[buckets[first].variable] =
        std::min_element(sums.begin(), sums.end()) - sums.begin();
    end = first;
  }
  return options;
}

std::vector<std::vector<double>> BucketTree::passDown(Pass &pass) const {
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  pass.rest.resize(buckets.size());
  for (unsigned b = 0; b < buckets.size(); ++b)
    pass.rest[b].assign(buckets[b].size, kInfinity);
  pass.rest.back()[0] = 0;
  std::vector<std::vector<double>> margins(core.size());
  for (unsigned v = 0; v < core.size(); ++v)
    margins[v].assign(core.width(v), -kInfinity);
  std::vector<double> totals, best;
  for (unsigned b = buckets.size(); b-- > 0;) {
    const Bucket &bucket = buckets[b];
    unsigned width = bucket.width;
    // A message to the root has one entry, which its only option reads.
    std::vector<std::pair<unsigned, double *>> children;
    for (unsigned s = 0; s < bucket.sources.size(); ++s)
      if (bucket.sources[s].isMessage)
        children.push_back({s, pass.rest[bucket.sources[s].index].data()});
    totals.resize(width);
    best.assign(width, kInfinity);
    const std::vector<double> &rest = pass.rest[b];
    sweep(b, pass,
          [&](uint64_t state, const auto &, const std::vector<uint64_t> &at,
              const double *sums) {
            for (unsigned i = 0; i < width; ++i) {
              totals[i] = rest[state] + sums[i];
              best[i] = std::min(best[i], totals[i]);
            }
            for (auto [s, table] : children) {
              double *entry = table + at[s];
              for (unsigned i = 0; i < width; ++i)
                entry[i] = std::min(entry[i], totals[i]);
            }
          });
    // So far everything is counted; what the message brings goes off.
    for (auto [s, table] : children) {
      unsigned child = bucket.sources[s].index;
      for (uint64_t i = 0; i < buckets[child].size; ++i)
        table[i] -= pass.messages[child][i];
    }
    if (bucket.variable < core.size())
      for (unsigned i = 0; i < width; ++i) {
        double &margin = margins[bucket.variable][i];
        margin = std::max(margin, best[i]);
      }
  }
  return margins;
}
