//===- CheckWeights.cpp - Samples and weights of means --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Ranks with unequal batches must weigh by samples, not by rank. Each pipeline
// rank sees all samples of the inputs that it has.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>
#include <cmath>

namespace partita::check {

namespace {

class WeightCheck {
public:
  WeightCheck(const Certificate &certificate, const ClassOfRank &classOf,
              int pipeRank, Report &report)
      : certificate(certificate), classOf(classOf), pipeRank(pipeRank),
        report(report) {}

  void run() {
    for (const std::string &name : phasesOf(certificate)) {
      checkSamples(name);
      checkMeans(name);
    }
  }

private:
  /// Calls visit(leader of its group over `axes`, class, rank) for every rank
  /// of the pipeline rank.
  template <typename Visit> void forRanks(AxisSet axes, Visit visit) {
    const PipeRank &own = certificate.pipeRanks[pipeRank];
    std::int64_t end = own.first + certificate.groupSize(own.axes);
    for (std::int64_t r = own.first; r < end; ++r)
      visit(certificate.leaderOf(r, axes), classOf[r], r);
  }

  /// Returns null for the classes of other pipeline ranks.
  const Phase *phaseOf(const RankClass &in, const std::string &name) const {
    return in.pipeRank == pipeRank ? in.findPhase(name) : nullptr;
  }

  void checkSamples(const std::string &name) {
    std::map<std::string, AxisSet> axesOf;
    std::map<std::string, const RankClass *> statedBy;
    for (const RankClass &each : certificate.classes) {
      const Phase *phase = phaseOf(each, name);
      if (!phase || each.isServers)
        continue;
      for (const InputShare &share : phase->inputs) {
        auto [it, isNew] = axesOf.insert({share.name, share.axes});
        if (isNew)
          statedBy[share.name] = &each;
        else if (it->second != share.axes)
          report.add({"classes divide an input over different axes",
                      placeOf(each, phase) + ", input '" + share.name + "'",
                      certificate.describe(share.axes),
                      certificate.describe(it->second) + ", as class " +
                          statedBy[share.name]->name + " does",
                      "compile again"});
      }
    }
    for (const auto &[input, axes] : axesOf)
      addUp(name, input, axes);
  }

  void addUp(const std::string &name, const std::string &input, AxisSet axes) {
    std::vector<std::int64_t> ofClass(certificate.classes.size(), 0);
    for (std::size_t c = 0; c < certificate.classes.size(); ++c)
      if (const Phase *phase = phaseOf(certificate.classes[c], name))
        for (const InputShare &share : phase->inputs)
          if (share.name == input)
            ofClass[c] = saturatedProduct(ofClass[c] + share.samples, 1);
    std::int64_t batch =
        name == "step" ? certificate.batch : certificate.evalBatch;
    std::map<std::int64_t, std::int64_t> sums;
    forRanks(axes, [&](std::int64_t leader, int rankClass, std::int64_t) {
      sums[leader] += ofClass[rankClass];
    });
    for (auto [leader, sum] : sums) {
      if (sum == batch)
        continue;
      std::string each;
      for (std::size_t c = 0, shown = 0; c < ofClass.size() && shown < 6; ++c)
        if (certificate.classes[c].pipeRank == pipeRank)
          each += (shown++ ? ", " : "") + certificate.classes[c].name + ": " +
                  std::to_string(ofClass[c]);
      report.add(
          {"samples do not add up to the global batch",
           "phase " + name + ", input '" + input + "', the group of rank " +
               std::to_string(leader) + " over " + certificate.describe(axes),
           std::to_string(sum) + " samples (per rank of class " + each + ")",
           std::to_string(batch),
           "the remainder of the batch belongs to some rank too"});
      return;
    }
  }

  /// The launches of one class that weigh terms of a mean, and their terms.
  struct Share {
    const Phase *phase = nullptr;
    std::vector<int> launches;
    std::int64_t terms = 0;
  };
  /// By class.
  using Mean = std::map<int, Share>;

  /// Scales are numbers of the loss's type, products of a few roundings.
  static double toleranceOf(const Phase &phase, const Action &launch) {
    std::string type =
        launch.writes.empty() ? "" : phase.buffers[launch.writes[0]].type;
    return type == "bf16" ? 4.0 / 128 : type == "f16" ? 4.0 / 1024 : 1e-6;
  }

  /// Each term of a mean has the weight 1 / (terms on all ranks). The nth
  /// launch of a kernel belongs to the same mean in every class and
  /// micro-batch.
  void checkMeans(const std::string &name) {
    std::map<std::pair<std::string, int>, Mean> means;
    for (int c = 0; c < static_cast<int>(certificate.classes.size()); ++c) {
      const Phase *phase = phaseOf(certificate.classes[c], name);
      std::map<std::pair<std::string, int>, int> seen;
      for (int i = 0; phase && i < static_cast<int>(phase->actions.size());
           ++i) {
        const Action &launch = phase->actions[i];
        if (launch.terms == 0)
          continue;
        const Run &run = phase->runOf(i);
        Share &share =
            means[{launch.name, seen[{launch.name, run.microBatch}]++}][c];
        share.phase = phase;
        share.launches.push_back(i);
        share.terms = saturatedProduct(
            share.terms + saturatedProduct(launch.terms, run.times), 1);
      }
    }
    for (const auto &[key, mean] : means)
      checkMean(mean);
  }

  void checkMean(const Mean &mean) {
    const Share &first = mean.begin()->second;
    AxisSet over = first.phase->actions[first.launches.front()].over;
    for (const auto &[c, share] : mean)
      for (int i : share.launches)
        if (AxisSet own = share.phase->actions[i].over; own != over)
          return report.add(
              {"classes divide the terms of a mean over different axes",
               placeOf(certificate.classes[c], share.phase, i),
               certificate.describe(own), certificate.describe(over),
               "compile again"});
    // A rank that uses none of its result has no launch. Its terms are those of
    // the ranks that repeat it at the same place in other groups.
    std::map<std::int64_t, std::int64_t> termsAt, terms;
    forRanks(over, [&](std::int64_t leader, int rankClass, std::int64_t rank) {
      if (auto share = mean.find(rankClass); share != mean.end())
        termsAt[rank - leader] = share->second.terms;
    });
    forRanks(over, [&](std::int64_t leader, int rankClass, std::int64_t rank) {
      auto share = mean.find(rankClass);
      terms[leader] +=
          share != mean.end() ? share->second.terms : termsAt[rank - leader];
    });
    std::set<std::pair<int, std::int64_t>> checked;
    forRanks(over, [&](std::int64_t leader, int rankClass, std::int64_t rank) {
      auto share = mean.find(rankClass);
      if (share != mean.end() &&
          checked.insert({rankClass, terms[leader]}).second)
        checkScales(share->second, terms[leader], rank);
    });
  }

  void checkScales(const Share &share, std::int64_t total, std::int64_t rank) {
    for (int i : share.launches) {
      const Action &launch = share.phase->actions[i];
      if (std::abs(launch.scale * double(total) - 1) <=
          toleranceOf(*share.phase, launch))
        continue;
      return report.add(
          {"a mean gives its terms wrong weights",
           placeOf(certificate.classes[classOf[rank]], share.phase, i) +
               ", rank " + std::to_string(rank),
           "weight " + std::to_string(launch.scale) + " for each of " +
               std::to_string(launch.terms) + " terms",
           "1 / " + std::to_string(total) +
               ", the terms on all ranks of the group over " +
               certificate.describe(launch.over),
           "weigh by samples, not by rank: ranks may have batches of "
           "different sizes"});
    }
  }

  const Certificate &certificate;
  const ClassOfRank &classOf;
  int pipeRank;
  Report &report;
};

} // namespace

void checkWeights(const Certificate &certificate, const ClassOfRank &classOf,
                  Report &report) {
  for (std::size_t i = 0; i < certificate.pipeRanks.size(); ++i)
    WeightCheck(certificate, classOf, static_cast<int>(i), report).run();
}

} // namespace partita::check
