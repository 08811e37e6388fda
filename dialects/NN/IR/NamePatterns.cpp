//===- NamePatterns.cpp - Patterns over names -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NamePatterns.h"
#include "mlir/Support/LLVM.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include <vector>

using namespace mlir;

namespace {

/// Whether all of `name` is matched.
bool matchesAll(StringRef pattern, StringRef name) {
  // On a mismatch the last '*' takes one character more.
  size_t p = 0, n = 0, star = StringRef::npos, resume = 0;
  while (n < name.size()) {
    if (p < pattern.size() && pattern[p] == '*') {
      star = p++;
      resume = n;
    } else if (p < pattern.size() &&
               (pattern[p] == '?' || pattern[p] == name[n])) {
      ++p;
      ++n;
    } else if (star != StringRef::npos) {
      p = star + 1;
      n = ++resume;
    } else {
      return false;
    }
  }
  return pattern.drop_front(p).find_first_not_of('*') == StringRef::npos;
}

/// How far `wanted`, in lower case, is from `name`: 0 when it is a part of it.
unsigned distanceOf(StringRef wanted, StringRef name) {
  std::string lower = name.lower();
  StringRef text = lower;
  if (text.contains(wanted))
    return 0;
  unsigned best = wanted.edit_distance(text);
  // Also the parts of a path, and as much of them as was written.
  SmallVector<StringRef> parts;
  text.split(parts, '/', /*MaxSplit=*/-1, /*KeepEmpty=*/false);
  // Of a module path, every tail.
  while (!(text = text.split('.').second).empty())
    parts.push_back(text);
  for (StringRef part : parts)
    best = std::min({best, wanted.edit_distance(part),
                     wanted.edit_distance(part.take_front(wanted.size()))});
  return best;
}

std::string joinQuoted(ArrayRef<std::string> names) {
  return "'" + llvm::join(names, "', '") + "'";
}

} // namespace

bool partita::nn::matchesPattern(StringRef pattern, StringRef name) {
  return matchesAll(pattern, name) ||
         (name.consume_front("/") && matchesAll(pattern, name));
}

bool partita::nn::matchesNameOrModule(StringRef pattern, StringRef name) {
  auto dotted = [](std::string text) {
    std::replace(text.begin(), text.end(), '/', '.');
    return text;
  };
  return matchesPattern(pattern, name) ||
         matchesAll(dotted(("*." + pattern.trim('/') + ".*").str()),
                    dotted(("." + name + ".").str()));
}

std::string partita::nn::pathOf(StringRef name) {
  SmallVector<StringRef> path;
  for (StringRef part : llvm::split(name.ltrim('/'), '/')) {
    // TorchScript repeats the name of a list in those of its elements.
    if (!path.empty() && part.starts_with(path.back().str() + "."))
      path.pop_back();
    path.push_back(part);
  }
  return llvm::join(path, ".");
}

partita::nn::Match partita::nn::matchLayer(StringRef pattern, LayerName layer,
                                           ArrayRef<StringRef> parameters) {
  if (matchesPattern(pattern, layer.node))
    return Match::node;
  std::string wanted = pathOf(pattern), path = pathOf(layer.name);
  if (wanted == path)
    return Match::name;
  // Tables shorten a long name by an ellipsis in its middle.
  if (size_t gap = wanted.find("..."); gap != std::string::npos)
    wanted.replace(gap, StringRef(wanted).substr(gap).find_first_not_of('.'),
                   "*");
  if (llvm::any_of(parameters, [&](StringRef name) {
        return matchesPattern(pattern, name);
      }))
    return Match::parameter;
  if (matchesAll(wanted, path))
    return Match::wildcard;
  auto liesInModule = [&](StringRef name) {
    return matchesNameOrModule(wanted, name);
  };
  return liesInModule(path) || llvm::any_of(parameters, liesInModule)
             ? Match::module
             : Match::none;
}

partita::nn::Selection
partita::nn::selectClosest(size_t count, function_ref<Match(size_t)> match) {
  Selection closest;
  for (size_t index = 0; index < count; ++index) {
    Match found = match(index);
    if (found < closest.match)
      closest = {found, {}};
    if (found == closest.match && found != Match::none)
      closest.indices.push_back(index);
  }
  return closest;
}

partita::nn::Selection
partita::nn::selectClosest(ArrayRef<size_t> candidates,
                           function_ref<Match(size_t)> match) {
  Selection closest = selectClosest(
      candidates.size(), [&](size_t i) { return match(candidates[i]); });
  for (size_t &index : closest.indices)
    index = candidates[index];
  return closest;
}

bool partita::nn::isWildcard(StringRef pattern) {
  return pattern.find_first_of("*?") != StringRef::npos;
}

std::string partita::nn::nearNames(StringRef things, StringRef wanted,
                                   ArrayRef<std::string> names) {
  constexpr size_t kMost = 4;
  if (names.empty())
    return "the model has no " + things.str();
  std::string literal;
  for (char c : wanted.lower())
    if (c != '*' && c != '?')
      literal += c;
  // Two letters that changed places are two steps.
  size_t tolerated =
      std::max<size_t>(literal.size() < 4 ? 1 : 2, literal.size() / 3);
  std::vector<std::pair<unsigned, size_t>> ranked;
  if (!literal.empty())
    for (auto [i, name] : llvm::enumerate(names))
      if (unsigned distance = distanceOf(literal, name); distance <= tolerated)
        ranked.emplace_back(distance, i);
  llvm::sort(ranked);
  std::vector<std::string> chosen;
  for (auto [distance, i] : ranked)
    if (chosen.size() < kMost)
      chosen.push_back(names[i]);
  if (!chosen.empty())
    return "near names are " + joinQuoted(chosen);
  return "the " + things.str() + " are " + joinQuoted(names.take_front(kMost)) +
         (names.size() > kMost ? ", ..." : "");
}

mlir::InFlightDiagnostic
partita::nn::noteRemovedNodes(mlir::InFlightDiagnostic error) {
  error.attachNote() << "nodes that the import folds or merges into others "
                        "lose their names; partita compile --emit=import "
                        "shows the names that remain";
  return error;
}
