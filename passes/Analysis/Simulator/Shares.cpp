//===- Shares.cpp - Fair shares of what many use at once ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Serves the smallest requests first.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/Shares.h"
#include <algorithm>
#include <limits>

namespace partita::cost {

double fairLevel(std::vector<Request> &requests, double capacity) {
  constexpr double kEnough = std::numeric_limits<double>::infinity();
  double asked = 0, users = 0;
  for (const Request &request : requests) {
    asked += request.amount * request.users;
    users += request.users;
  }
  if (asked <= capacity)
    return kEnough;
  std::sort(
      requests.begin(), requests.end(),
      [](const Request &a, const Request &b) { return a.amount < b.amount; });
  for (const Request &request : requests) {
    double level = capacity / users;
    if (request.amount > level)
      return level;
    capacity -= request.amount * request.users;
    users -= request.users;
  }
  return kEnough;
}

} // namespace partita::cost
