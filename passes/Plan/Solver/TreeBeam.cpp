//===- TreeBeam.cpp - Plans down the tree of buckets ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Partial plans with the options of the variables near the root.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/TreeBeam.h"
#include <algorithm>
#include <cmath>
#include <tuple>

using namespace partita::search;

namespace {

struct Plan {
  std::vector<unsigned> options;
  /// By pass: what the plan costs at least at its prices.
  std::vector<double> prices;
};

struct Step {
  double bound;
  unsigned plan, option;
  bool operator<(const Step &other) const {
    return std::tie(bound, plan, option) <
           std::tie(other.bound, other.plan, other.option);
  }
};

} // namespace

std::vector<std::vector<unsigned>>
partita::search::beamDown(const BucketTree &tree,
                          const std::vector<Pass> &passes, double memoryLimit,
                          unsigned width) {
  const std::vector<Bucket> &buckets = tree.allBuckets();
  std::vector<double> allowances;
  std::vector<Plan> plans(1), next;
  plans.front().options.assign(tree.problem().size(), 0);
  for (const Pass &pass : passes) {
    plans.front().prices.push_back(pass.value);
    allowances.push_back(
        pass.weights.memory > 0 ? pass.weights.memory * memoryLimit : 0);
  }
  std::vector<Step> steps;
  std::vector<double> sums;
  // By plan, pass and option: how much the price rises.
  std::vector<double> rises;
  for (unsigned end = buckets.size() - 1; end > 0;) {
    unsigned first = buckets[end - 1].firstCopy;
    unsigned options = buckets[first].width;
    steps.clear();
    rises.resize(plans.size() * passes.size() * options);
    double *rise = rises.data();
    for (unsigned p = 0; p < plans.size(); ++p) {
      size_t start = steps.size();
      for (unsigned i = 0; i < options; ++i)
        steps.push_back({-HUGE_VAL, p, i});
      for (size_t k = 0; k < passes.size(); ++k) {
        double before;
        tree.sumOptions(passes[k], first, plans[p].options, sums, before);
        for (unsigned i = 0; i < options; ++i) {
          *rise = sums[i] - before;
          double &bound = steps[start + i].bound;
          bound = std::max(bound, plans[p].prices[k] + *rise++ - allowances[k]);
        }
      }
    }
    if (steps.size() > width) {
      std::nth_element(steps.begin(), steps.begin() + width, steps.end());
      steps.resize(width);
    }
    next.clear();
    for (const Step &step : steps) {
      Plan &plan = next.emplace_back(plans[step.plan]);
      plan.options[buckets[first].variable] = step.option;
      for (size_t k = 0; k < passes.size(); ++k)
        plan.prices[k] +=
            rises[(step.plan * passes.size() + k) * options + step.option];
    }
    plans.swap(next);
    end = first;
  }
  std::vector<std::vector<unsigned>> choices;
  std::vector<std::pair<double, unsigned>> order;
  for (unsigned p = 0; p < plans.size(); ++p) {
    double bound = -HUGE_VAL;
    for (size_t k = 0; k < passes.size(); ++k)
      bound = std::max(bound, plans[p].prices[k] - allowances[k]);
    order.push_back({bound, p});
  }
  std::sort(order.begin(), order.end());
  for (auto [bound, p] : order)
    choices.push_back(std::move(plans[p].options));
  return choices;
}
