//===- Shares.h - Fair shares of what many use at once ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Max-min fairness over users that ask for different amounts: nobody gets more
// than it asks for, and what is left of a small request is shared by the others
// (Bertsekas and Gallager, "Data Networks", 1992, 6.5.2, for one resource).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_SHARES_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_SHARES_H

#include <vector>

namespace partita::cost {

/// Users that ask for the same amount each.
struct Request {
  double amount = 0;
  double users = 1;
};

/// The most that any user gets of `capacity`: each request is served up to this
/// level. Infinite where there is enough for all. Sorts `requests`.
double fairLevel(std::vector<Request> &requests, double capacity);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_SHARES_H
