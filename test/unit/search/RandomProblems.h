//===- RandomProblems.h - Problems to try the solvers on --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Graphs of several shapes with drawn amounts. A seed gives the same problem
// with every standard library.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_UNIT_SEARCH_RANDOMPROBLEMS_H
#define PARTITA_TEST_UNIT_SEARCH_RANDOMPROBLEMS_H

#include "passes/Plan/Solver/Problem.h"
#include <algorithm>
#include <cmath>
#include <random>

namespace partita::search {

enum class Shape {
  chain,
  tree,
  /// A chain, and every third variable has an edge to the third after it.
  residual,
  /// A chain folded in the middle, with edges across.
  unet,
  /// Each variable has edges to the four before it: treewidth 4.
  band,
  grid,
  dense,
  /// No edges at all.
  loose
};

inline std::string nameOf(Shape shape) {
  const char *names[] = {"chain", "tree", "residual", "unet",
                         "band",  "grid", "dense",    "loose"};
  return names[unsigned(shape)];
}

enum class Draw {
  /// Every amount by itself.
  independent,
  /// Less time on one stream is more on the other and less memory.
  traded,
  /// Small whole numbers, so that many plans are equal.
  whole
};

class RandomProblems {
public:
  explicit RandomProblems(unsigned seed) : generator(seed) {}

  double uniform(double from, double to) {
    return from + (to - from) * (double(generator()) / 4294967296.0);
  }
  unsigned below(unsigned count) { return generator() % count; }

  std::vector<Edge> ends(Shape shape, unsigned count) {
    std::vector<Edge> edges;
    auto add = [&](unsigned a, unsigned b) {
      Edge edge;
      edge.first = a;
      edge.second = b;
      edges.push_back(edge);
    };
    bool isChain = shape == Shape::chain || shape == Shape::residual ||
                   shape == Shape::unet;
    unsigned side = std::max(1u, unsigned(std::sqrt(double(count))));
    for (unsigned v = 0; v < count; ++v) {
      if (isChain && v > 0)
        add(v - 1, v);
      if (shape == Shape::tree && v > 0)
        add(v, below(v));
      if (shape == Shape::residual && v % 3 == 0 && v >= 3)
        add(v - 3, v);
      if (shape == Shape::unet && v % 3 == 0 && v + 1 < count / 2)
        add(v, count - 1 - v);
      for (unsigned w = 1; shape == Shape::band && w <= 4 && w <= v; ++w)
        add(v - w, v);
      if (shape == Shape::grid && v % side > 0)
        add(v - 1, v);
      if (shape == Shape::grid && v >= side)
        add(v - side, v);
      for (unsigned w = 0; shape == Shape::dense && w < v; ++w)
        add(w, v);
    }
    return edges;
  }

  /// `options` of each variable, or from 1 to so many with `vary`.
  Problem draw(Shape shape, Draw how, unsigned count, unsigned options,
               bool vary) {
    Problem problem;
    for (unsigned v = 0; v < count; ++v) {
      Variable &variable = problem.variables.emplace_back();
      variable.name = "layer" + std::to_string(v);
      double scale = std::exp(uniform(-1.5, 1.5));
      unsigned width = vary ? 1 + below(options) : options;
      for (unsigned i = 0; i < width; ++i)
        variable.options.push_back(drawOption(how, scale));
    }
    problem.edges = ends(shape, count);
    for (Edge &edge : problem.edges) {
      size_t pairs = problem.variables[edge.first].options.size() *
                     problem.variables[edge.second].options.size();
      for (size_t i = 0; i < pairs; ++i)
        edge.amounts.push_back(drawPair(how));
    }
    problem.base = drawPair(how);
    return problem;
  }

private:
  std::mt19937 generator;

  Amounts drawOption(Draw how, double scale) {
    if (how == Draw::whole)
      return {double(below(4)), double(below(4)), double(below(4))};
    if (how == Draw::independent)
      return {scale * uniform(0, 1), scale * uniform(0, 1),
              std::floor(1e6 * scale * uniform(0, 1))};
    double share = uniform(0, 1);
    return {scale * (0.3 + share * uniform(0.8, 1.2)),
            scale * (1 - share) * uniform(0.5, 2),
            std::floor(1e6 * scale * (0.2 + (1 - share) * uniform(0.5, 1.5)))};
  }

  Amounts drawPair(Draw how) {
    // Many changes of layout cost nothing.
    if (below(3) == 0)
      return {};
    if (how == Draw::whole)
      return {double(below(3)), double(below(3)), double(below(3))};
    return {uniform(0, 0.5), uniform(0, 0.1), std::floor(1e5 * uniform(0, 1))};
  }
};

} // namespace partita::search

#endif // PARTITA_TEST_UNIT_SEARCH_RANDOMPROBLEMS_H
