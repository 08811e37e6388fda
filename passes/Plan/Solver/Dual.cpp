//===- Dual.cpp - The prices that give the best bound ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Cutting planes in two prices: the share of the serial seconds, and the price
// of all memory there is.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Dual.h"
#include <algorithm>
#include <cmath>
#include <functional>

using namespace partita::search;

namespace {

/// seconds = constant + share * x + price * y.
struct Plane {
  double constant, share, price;
  double operator()(double x, double y) const {
    return constant + share * x + price * y;
  }
};

struct Point {
  double x, y;
};

/// The part of a convex polygon where `upper` is at least `lower`.
std::vector<Point> clip(const std::vector<Point> &polygon, const Plane &upper,
                        const Plane &lower) {
  std::vector<Point> result;
  for (size_t i = 0; i < polygon.size(); ++i) {
    Point a = polygon[i], b = polygon[(i + 1) % polygon.size()];
    double da = upper(a.x, a.y) - lower(a.x, a.y);
    double db = upper(b.x, b.y) - lower(b.x, b.y);
    if (da >= 0)
      result.push_back(a);
    if ((da > 0 && db < 0) || (da < 0 && db > 0)) {
      double t = da / (da - db);
      result.push_back({a.x + t * (b.x - a.x), a.y + t * (b.y - a.y)});
    }
  }
  return result;
}

/// Where the lowest plane is highest in the box [0, 1] x [0, most].
struct Top {
  Point at{0, 0};
  double value = -HUGE_VAL;
};
Top highestPoint(const std::vector<Plane> &planes, double most) {
  Top top;
  for (const Plane &plane : planes) {
    // The region where this plane is the lowest.
    std::vector<Point> region{{0, 0}, {1, 0}, {1, most}, {0, most}};
    for (const Plane &other : planes) {
      if (&other != &plane)
        region = clip(region, other, plane);
      if (region.empty())
        break;
    }
    for (Point point : region)
      if (double value = plane(point.x, point.y); value > top.value)
        top = {point, value};
  }
  return top;
}

/// The search for the best prices.
class CuttingPlanes {
public:
  CuttingPlanes(const BucketTree &tree, double memoryLimit,
                const DualOptions &options)
      : tree(tree), memoryLimit(memoryLimit), options(options),
        limited(std::isfinite(memoryLimit)),
        unit(limited && memoryLimit > 0 ? memoryLimit : 1), plan(options.plan) {
  }

  DualBound run() {
    // Both streams alike first, then what the planes say.
    evaluate({0.5, 0});
    // Prices of memory are for all of it, which makes them numbers like the
    // seconds of a plan: from none to as many as a plan takes at first, and up
    // to thousands of times as much where the limit is tight.
    double most = limited ? plan : 0;
    constexpr double kTimesMore = 16, kTimesMost = 1e5;
    for (unsigned pass = 1; pass < options.passes; ++pass) {
      Top top = highestPoint(planes, most);
      while (limited && top.at.y >= most && most < kTimesMost * plan) {
        most *= kTimesMore;
        top = highestPoint(planes, most);
      }
      if (isCloseEnough(top.value) || !evaluate(top.at))
        break;
    }
    return std::move(bound);
  }

private:
  const BucketTree &tree;
  double memoryLimit;
  const DualOptions &options;
  bool limited;
  double unit;
  /// Seconds of the best plan that is known.
  double plan;
  std::vector<Plane> planes;
  DualBound bound;
  /// Of the passes kept, best first.
  std::vector<double> bounds;

  /// What the best prices could still add is little beside the distance to the
  /// best plan, or to the numbers themselves.
  bool isCloseEnough(double top) const {
    constexpr double kOfDistance = 0.02, kOfPlan = 1e-9;
    double left = top - bound.seconds;
    return left <= kOfDistance * (plan - bound.seconds) ||
           left <= kOfPlan * plan;
  }

  /// Makes a pass; false if its choice is known already, so that the planes
  /// have said all they can.
  bool evaluate(Point at) {
    Weights weights{at.x, 1 - at.x, at.y / unit};
    Pass pass = tree.passUp(weights);
    double seconds = pass.value - (limited ? weights.memory * memoryLimit : 0);
    if (planes.empty() || seconds > bound.seconds) {
      bound.seconds = seconds;
      bound.weights = weights;
    }
    std::vector<unsigned> choice = tree.decode(pass);
    size_t place = std::upper_bound(bounds.begin(), bounds.end(), seconds,
                                    std::greater<>()) -
                   bounds.begin();
    bounds.insert(bounds.begin() + place, seconds);
    bound.passes.insert(bound.passes.begin() + place, std::move(pass));
    if (bounds.size() > options.kept) {
      bounds.pop_back();
      bound.passes.pop_back();
    }
    if (std::find(bound.choices.begin(), bound.choices.end(), choice) !=
        bound.choices.end())
      return false;
    Amounts amounts = tree.problem().amountsOf(choice);
    if (amounts.memory <= memoryLimit)
      plan = std::min(plan, amounts.seconds());
    planes.push_back({amounts.overlapped, amounts.serial - amounts.overlapped,
                      limited ? (amounts.memory - memoryLimit) / unit : 0});
    bound.choices.push_back(std::move(choice));
    return true;
  }
};

} // namespace

DualBound partita::search::bestBound(const BucketTree &tree, double memoryLimit,
                                     const DualOptions &options) {
  return CuttingPlanes(tree, memoryLimit, options).run();
}
