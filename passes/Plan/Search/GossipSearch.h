//===- GossipSearch.h - Plans whose replicas gossip -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Gossip changes what is computed, so it is no move of the search. It is put on
// plans that the search has found, which keep their splits, batch shares and
// micro-batches, and these are then simulated.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_GOSSIPSEARCH_H
#define PARTITA_PASSES_PLAN_SEARCH_GOSSIPSEARCH_H

#include "passes/Plan/Search/Finalists.h"

namespace partita::planner {

class GossipSearch {
public:
  /// Gossip is put on the plans for all devices: replicas do not wait for a
  /// slow link as an exact step does, for which `found` may leave some out.
  GossipSearch(FoundPlan &found, PlanResult onAllDevices,
               const SearchOptions &options, Trials &trials,
               const Finalists &finalists);

  /// If `given` asks for gossip, chooses the fastest plan with it. Otherwise,
  /// as far as the options want it, notes what gossip gains over the chosen
  /// plan, and chooses it if that is worthwhile. Fails after diagnostics.
  mlir::LogicalResult run(const dist::PlanSettings &given,
                          mlir::MLIRContext *context);

private:
  void weigh(const dist::PlanSettings &given);
  std::vector<Candidate> simulatedPlans(dist::GossipChoice gossip,
                                        int64_t mixEvery);
  std::string whyNot(const Candidate &candidate);
  GossipGain compare(Candidate &exact, Candidate &best);
  void choose(Candidate best);

  FoundPlan &found;
  const SearchOptions &options;
  Trials &trials;
  const Finalists &finalists;
  PlanResult onAllDevices;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_GOSSIPSEARCH_H
