//===- CheckGossip.cpp - Replicas, rounds and the period ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A round whose groups partition the replicas, each group taking the mean of
// its members, is a doubly stochastic matrix. That a mix takes this mean is
// left to MixValues.cpp.
//
// The other proofs need not know the round. Every step issues the same actions,
// so races are the same in all of them. Calls and their order are proven as if
// each mix joined all replicas. A round, or a phase that rests, only splits
// such a call into those of its groups: their members still match, and a circle
// among them would be one among the unsplit calls. So both hold for any
// sequence of rounds, the last one followed by the first included.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>
#include <numeric>

namespace partita::check {

namespace {

class GossipCheck {
public:
  GossipCheck(const Certificate &certificate, Report &report)
      : certificate(certificate), gossip(certificate.gossip),
        axes(certificate.significant(gossip.axes)), report(report) {}

  void run() {
    if (checkRounds())
      checkConnected();
    if (certificate.servers > 0)
      report.add({"replicas share servers", "the gossip",
                  std::to_string(certificate.servers) + " servers", "none",
                  "compile again"});
    for (const Parameter &parameter : certificate.parameters)
      checkUndivided(parameter.cutAxes(), "parameter " + parameter.name);
    for (const RankClass &in : certificate.classes) {
      for (const Shard &shard : in.shards) {
        AxisSet divided = shard.axes;
        for (const ShardedTensor &tensor : shard.tensors)
          divided |= tensor.cut;
        checkUndivided(divided,
                       placeOf(in, nullptr) + ", shard '" + shard.name + "'");
      }
      for (const Phase &phase : in.phases)
        for (std::size_t i = 0; i < phase.actions.size(); ++i)
          checkAction(in, phase, static_cast<int>(i));
    }
  }

private:
  bool checkRounds() {
    std::int64_t replicas = certificate.replicas();
    for (std::size_t r = 0; r < gossip.rounds.size(); ++r) {
      const std::vector<std::int64_t> &groups = gossip.rounds[r];
      if (static_cast<std::int64_t>(groups.size()) == replicas)
        continue;
      report.add({"mixing is not doubly stochastic",
                  "the gossip, round " + std::to_string(r),
                  "groups for " + std::to_string(groups.size()) + " replicas",
                  "exactly one for each of the " + std::to_string(replicas) +
                      " replicas along " + certificate.describe(axes),
                  "a replica without a peer is a group of its own"});
      return false;
    }
    return true;
  }

  /// Each mix phase goes through all rounds, so all have the same graph.
  void checkConnected() {
    // A forest in which each root is the lowest replica of its component.
    std::vector<std::size_t> parent(certificate.replicas());
    std::iota(parent.begin(), parent.end(), 0);
    auto rootOf = [&](std::size_t replica) {
      while (parent[replica] != replica)
        replica = parent[replica] = parent[parent[replica]];
      return replica;
    };
    for (const std::vector<std::int64_t> &groups : gossip.rounds) {
      std::map<std::int64_t, std::size_t> first;
      for (std::size_t replica = 0; replica < groups.size(); ++replica) {
        std::size_t a = rootOf(replica);
        std::size_t b =
            rootOf(first.try_emplace(groups[replica], replica).first->second);
        parent[std::max(a, b)] = std::min(a, b);
      }
    }
    for (std::size_t replica = 1; replica < parent.size(); ++replica)
      if (rootOf(replica) != 0)
        return report.add(
            {"a period does not connect all replicas",
             "the gossip, " + std::to_string(gossip.rounds.size()) + " rounds",
             "no chain of peers from replica 0 to replica " +
                 std::to_string(replica),
             "one between any two replicas, or they drift apart",
             "add a round that joins the two sets, or try gossip:ring"});
  }

  void checkUndivided(AxisSet divided, const std::string &where) {
    if (divided & axes)
      report.add({"a replica has only a part of the model", where,
                  "divided over " + certificate.describe(divided & axes),
                  "splits and shards over the axes inside a replica",
                  "gossip along axes that divide the samples and nothing "
                  "else"});
  }

  void checkAction(const RankClass &in, const Phase &phase, int at) {
    const Action &action = phase.actions[at];
    auto refuse = [&](const std::string &what, const std::string &found,
                      const std::string &expected) {
      report.add(
          {what, placeOf(in, &phase, at), found, expected, "compile again"});
    };
    if (action.mixStage != MixStage::none &&
        (!phase.isStep() || phase.runOf(at).isInLoop))
      refuse("replicas are mixed outside the step",
             phase.isStep() ? "a loop over micro-batches"
                            : "phase " + phase.name,
             "once per step, in phase step");
    if (action.mixPhase >= gossip.every)
      refuse("a bucket is never mixed",
             "mix phase " + std::to_string(action.mixPhase),
             "one below " + std::to_string(gossip.every));
    if (action.mixStage == MixStage::summed) {
      if (certificate.significant(action.axes) != axes || action.servers > 0)
        refuse("a mix joins other ranks than peers",
               "a call over " + certificate.describe(action.axes),
               "one over " + certificate.describe(axes) + ", without servers");
      if (action.reduction != Reduction::sum)
        refuse("mixing is not doubly stochastic",
               std::string("reduction ") + nameOf(action.reduction), "a sum");
      return;
    }
    if (!phase.isStep())
      return;
    if (action.kind == ActionKind::call && (action.axes & axes))
      refuse("a training step communicates across replicas",
             action.name + " over " + certificate.describe(action.axes),
             "nothing but mixes over " + certificate.describe(axes));
    else if (!action.parts.empty())
      checkUndivided(action.axes, placeOf(in, &phase, at));
    if (action.terms > 0 && (axes & ~action.over))
      refuse("replicas do not divide the terms of a mean",
             "terms divided over " + certificate.describe(action.over),
             "over " + certificate.describe(axes) + " too");
  }

  const Certificate &certificate;
  const Gossip &gossip;
  AxisSet axes;
  Report &report;
};

} // namespace

bool checkGossip(const Certificate &certificate, Report &report) {
  Report found;
  if (certificate.gossip.axes)
    GossipCheck(certificate, found).run();
  report.add(found);
  return found.isEmpty();
}

} // namespace partita::check
