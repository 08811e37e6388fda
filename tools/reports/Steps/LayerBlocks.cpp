//===- LayerBlocks.cpp - repeated blocks of layers ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/LayerBlocks.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

using llvm::ArrayRef;
using llvm::formatv;
using llvm::StringRef;

namespace partita::sweep {

/// Splits a name into runs of digits and runs of other characters.
static llvm::SmallVector<StringRef> runsOf(StringRef name) {
  llvm::SmallVector<StringRef> runs;
  for (; !name.empty(); name = name.drop_front(runs.back().size()))
    runs.push_back(llvm::isDigit(name.front())
                       ? name.take_while(llvm::isDigit)
                       : name.take_until(llvm::isDigit));
  return runs;
}

/// Returns `name` with '*' for the numbers in which `other` differs from it.
static std::string patternOf(StringRef name, StringRef other) {
  std::string pattern;
  auto theirs = runsOf(other);
  for (auto [i, run] : llvm::enumerate(runsOf(name)))
    pattern +=
        llvm::isDigit(run.front()) && (i >= theirs.size() || run != theirs[i])
            ? "*"
            : run;
  return pattern;
}

/// Returns the module that holds all names which have one, with its last '.' or
/// '/'.
static StringRef commonModuleOf(ArrayRef<StringRef> names) {
  std::optional<StringRef> common;
  for (StringRef name : names) {
    if (name.find_first_of("./") == StringRef::npos)
      continue;
    StringRef prefix = common.value_or(name);
    while (!prefix.empty() && !(name.starts_with(prefix) &&
                                StringRef("./").contains(prefix.back())))
      prefix = prefix.drop_back();
    common = prefix;
  }
  return common.value_or("");
}

namespace {

/// A run of `count` equal blocks of `length` layers.
struct Repetition {
  size_t first = 0, length = 0, count = 0;

  size_t savedRows() const { return count ? (count - 1) * length : 0; }
};

/// Finds blocks by what their layers compute and decide, since not every model
/// tells them by its names. Below, layers are numbered among the main ones.
class BlockFolder {
public:
  explicit BlockFolder(ArrayRef<PlannedLayer> all) : all(all) {
    llvm::StringMap<size_t> numbers;
    for (auto [index, layer] : llvm::enumerate(all)) {
      if (layer.kind != PlannedLayer::Kind::main)
        continue;
      // The first node of its kind has no number.
      std::string key =
          patternOf(StringRef(layer.name).rtrim("_0123456789"), /*other=*/"") +
          " " + layer.signature + " " + layer.pin + " " + layer.sync;
      keys.push_back(numbers.try_emplace(key, numbers.size()).first->second);
      names.push_back(layer.name);
      indices.push_back(index);
    }
  }

  std::vector<LayerRow> run() {
    fold(0, keys.size(), /*offsets=*/{size_t(0)}, /*depth=*/0, /*module=*/"");
    return std::move(rows);
  }

private:
  /// Adds rows for the layers [begin, end), which recur at each of `offsets`.
  /// Their labels lose `module`.
  void fold(size_t begin, size_t end, ArrayRef<size_t> offsets, int depth,
            StringRef module) {
    Repetition run = findRepetition(begin, end, /*isInBlock=*/depth > 0);
    if (run.count == 0) {
      for (size_t layer = begin; layer < end; ++layer)
        addRow(layer, offsets, depth, module);
      return;
    }
    fold(begin, run.first, offsets, depth, module);
    std::vector<size_t> inner;
    for (size_t offset : offsets)
      for (size_t i = 0; i < run.count; ++i)
        inner.push_back(offset + i * run.length);
    if (run.length == 1) {
      LayerRow &row = addRow(run.first, inner, depth, module);
      row.label = formatv("{0} x {1}", run.count, row.name);
    } else {
      StringRef block = moduleAt(run.first, run.length);
      addHeading(run, depth, module);
      fold(run.first, run.first + run.length, inner, depth + 1, block);
    }
    fold(run.first + run.count * run.length, end, offsets, depth, module);
  }

  StringRef moduleAt(size_t first, size_t length) const {
    return commonModuleOf(ArrayRef(names).slice(first, length));
  }

  /// Returns the repetition that saves most rows; its count is 0 if there is
  /// none.
  Repetition findRepetition(size_t begin, size_t end, bool isInBlock) const {
    Repetition best;
    size_t lastFirst = 0;
    // Two equal layers, or a block's query, key and value, are no block.
    for (size_t length = isInBlock ? 2 : 1; begin + 2 * length <= end; ++length)
      for (size_t at = begin, equal = 0; at + length < end; ++at) {
        equal = keys[at] == keys[at + length] ? equal + 1 : 0;
        Repetition run{at + 1 - equal, length, equal / length + 1};
        if (run.count < (length == 1 ? 3u : 2u))
          continue;
        if (run.savedRows() > best.savedRows())
          best = run;
        if (run.first == best.first && length == best.length)
          lastFirst = run.first + equal % length;
      }
    // A run that begins in the middle of a block can be shifted to the start of
    // the next, where the layers of a repetition have most of a name in common.
    for (size_t first = best.first; best.count && first <= lastFirst; ++first)
      if (moduleAt(first, best.length).size() >
          moduleAt(best.first, best.length).size())
        best.first = first;
    return best;
  }

  /// Returns a pattern if one selects just these layers, and else their range.
  /// Where nodes are only numbered, "n*" would be every layer.
  std::string nameOfAll(ArrayRef<size_t> layers) const {
    const std::string &first = all[layers.front()].name,
                      &last = all[layers.back()].name;
    if (layers.size() == 1)
      return first;
    std::string pattern = patternOf(first, last);
    auto matches = [&](const PlannedLayer &layer) {
      return nn::matchesPattern(pattern, layer.name);
    };
    bool isExact =
        llvm::all_of(layers, [&](size_t i) { return matches(all[i]); }) &&
        size_t(llvm::count_if(all, matches)) == layers.size();
    return isExact ? pattern : first + " to " + last;
  }

  LayerRow &addRow(size_t layer, ArrayRef<size_t> offsets, int depth,
                   StringRef module) {
    LayerRow &row = rows.emplace_back();
    for (size_t offset : offsets)
      row.layers.push_back(indices[layer + offset]);
    row.name = nameOfAll(row.layers);
    StringRef label = names[layer];
    label.consume_front(module);
    row.label = label;
    row.depth = depth;
    return row;
  }

  void addHeading(const Repetition &run, int depth, StringRef module) {
    size_t last = run.first + (run.count - 1) * run.length;
    StringRef from = moduleAt(run.first, run.length).rtrim("./"),
              to = moduleAt(last, run.length).rtrim("./");
    from.consume_front(module);
    to.consume_front(module);
    LayerRow &row = rows.emplace_back();
    row.label = formatv("{0} x {1}", run.count,
                        from == to ? "block" : patternOf(from, to));
    if (from == to && !from.empty())
      row.label += " of " + from.str();
    row.depth = depth;
  }

  ArrayRef<PlannedLayer> all;
  /// For each main layer: a key that is equal for layers that are alike, its
  /// name, and its index in `all`.
  std::vector<size_t> keys;
  std::vector<StringRef> names;
  std::vector<size_t> indices;
  std::vector<LayerRow> rows;
};

} // namespace

std::vector<LayerRow> foldLayers(ArrayRef<PlannedLayer> layers) {
  return BlockFolder(layers).run();
}

size_t endOfRow(ArrayRef<PlannedLayer> layers, size_t main) {
  size_t end = main + 1;
  while (end < layers.size() && layers[end].kind != PlannedLayer::Kind::main)
    ++end;
  return end;
}

} // namespace partita::sweep
