//===- PlanReport.cpp - the report of a plan ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Sweep/PlanReport.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "tools/lib/Sweep/DeviceReport.h"
#include "tools/lib/Sweep/StageReport.h"
#include "tools/lib/Sweep/StepReport.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <cmath>
#include <map>

using namespace partita::report;
using llvm::formatv;
using llvm::StringRef;

namespace partita::sweep {

namespace {

using planner::Candidate;
using planner::FoundPlan;
using planner::LayerEstimate;

/// Why a layer has its split and sync method, with the numbers that decide.
std::string reasonOf(const LayerEstimate &layer, double step) {
  std::vector<std::string> reasons;
  auto has = [&](StringRef role) {
    return llvm::is_contained(layer.roles, role);
  };
  auto method = dist::symbolizeSyncMethod(layer.sync);
  bool sendsFactors = method && !dist::definitionOf(*method).reducesGradient();
  bool isSent = layer.gradientBytes > 0;
  std::string gradient = "a gradient of " + formatBytes(layer.gradientBytes);
  std::string sent = formatBytes(layer.sentBytes);
  if (sendsFactors)
    reasons.push_back("sends factors of " + formatBytes(layer.factorBytes) +
                      " instead of " + gradient);
  if (has("model") || has("model.in"))
    reasons.push_back(
        "weight sharded to " + formatBytes(layer.weightBytes) + " per rank" +
        (isSent ? "" : ", no gradient sync") +
        (layer.sentBytes > 0 ? ", sends " + sent + " of activations" : ""));
  if (has("domain"))
    reasons.push_back(
        "spatially sharded: exchanges " + sent + " of halos" +
        (has("batch") ? "" : ", and can use more ranks than samples"));
  // The alternatives were estimated for the exact plan.
  if (layer.sync == "gossip") {
    reasons.push_back("mixes " + formatBytes(layer.gradientBytes) +
                      " of parameters during the step");
    return llvm::join(reasons, "; ");
  }
  if (has("batch") && isSent && !sendsFactors)
    reasons.push_back("data parallel: reduces " + gradient +
                      (layer.exposed > layer.gradients / 4
                           ? ", partly exposed"
                           : ", overlapped with compute"));
  else if (has("batch") && reasons.empty())
    reasons.emplace_back("data parallel, no gradient to reduce");
  if (reasons.empty() && isSent)
    reasons.push_back("follows its operands: reduces " + gradient);
  if (reasons.empty())
    return "";
  if (!layer.other.empty() && layer.loss > 0)
    reasons.push_back(formatv("next best {0}, {1:F3} ms slower", layer.other,
                              1e3 * layer.loss));
  else if (!layer.other.empty() && layer.loss > -1e-3 * step)
    reasons.push_back(layer.other + " would be as fast");
  return llvm::join(reasons, "; ");
}

/// One layer, or the sum of several with the decisions of the first.
struct LayerRow : LayerEstimate {
  std::string why;
  int count = 1;
};

/// With `merge`, repeated blocks share a row, and so do layers that decide
/// nothing and take under 2 % of the step.
std::vector<LayerRow> layerRows(const planner::Estimate &estimate, bool merge) {
  constexpr char kAsOperands[] = "as its operands";
  std::vector<LayerRow> rows;
  std::map<int, size_t> rowOfDecision;
  LayerRow small{{}, "", 0};
  for (const LayerEstimate &layer : estimate.layers) {
    LayerRow *sum = nullptr;
    if (layer.decision >= 0) {
      if (!rowOfDecision.try_emplace(layer.decision, rows.size()).second)
        sum = &rows[rowOfDecision[layer.decision]];
    } else if (layer.compute + layer.activations + layer.gradients <
               0.02 * estimate.seconds) {
      sum = &small;
    }
    if (merge && sum) {
      for (auto figure :
           {&LayerRow::compute, &LayerRow::activations, &LayerRow::gradients,
            &LayerRow::exposed, &LayerRow::memory})
        sum->*figure += layer.*figure;
      ++sum->count;
    } else {
      rows.push_back({layer, reasonOf(layer, estimate.seconds)});
    }
  }
  for (LayerRow &row : rows) {
    if (row.layer.empty())
      row.layer = "(training)";
    if (row.count > 1)
      row.layer += formatv(" and {0} alike", row.count - 1);
    if (merge && row.decision < 0)
      row.split = kAsOperands;
  }
  small.layer = formatv("({0} small layers)", small.count);
  small.split = kAsOperands;
  if (small.count > 0)
    rows.push_back(small);
  return rows;
}

/// A table with the columns of an estimate before its last.
struct CostTable : Table {
  CostTable(std::vector<Column> first, const char *last)
      : Table{"", "", std::move(first)} {
    for (const char *name : {"compute ms", "activations ms", "gradients ms",
                             "exposed ms", "memory MB"})
      columns.push_back(numberColumn(name));
    columns.push_back({last});
  }

  template <typename Costs>
  void add(std::vector<Cell> cells, const Costs &costs, const Cell &last) {
    for (double seconds :
         {costs.compute, costs.activations, costs.gradients, costs.exposed})
      cells.push_back(millisecondsCell(seconds));
    cells.insert(cells.end(), {fixedCell(costs.memory / 1e6, 2), last});
    Table::add(std::move(cells));
  }
};

/// The chosen plan, its rival with or without stages, then the baselines.
std::vector<Candidate> plansOf(const FoundPlan &found) {
  std::vector<Candidate> plans = {found.result.chosen};
  plans.front().name = "chosen (" + plans.front().name + ")";
  for (auto [other, name] :
       {std::pair(&found.result.withoutStages, "best without stages"),
        std::pair(&found.result.withStages, "best pipeline")})
    if (*other)
      plans.emplace_back(**other).name = name;
  llvm::append_range(plans, found.result.baselines);
  llvm::append_range(plans, found.result.byHand);
  return plans;
}

std::string bottleneckOf(const FoundPlan &found) {
  const planner::Candidate &chosen = found.result.chosen;
  if (!chosen.stages.empty())
    return bottleneckOfStages(chosen);
  bool crossesNodes = found.machine->nodes() > 1;
  const cost::LinkKind &link =
      crossesNodes ? found.machine->between : found.machine->inside;
  std::string name =
      (crossesNodes ? "the links between nodes" : "the links inside the node") +
      std::string(link.name.empty() ? "" : " (" + link.name + ")");
  // Where some devices wait for others, no one figure holds for all.
  constexpr double kUneven = 0.05;
  auto [busiest, idlest] = std::minmax_element(
      chosen.groups.begin(), chosen.groups.end(),
      [](const auto &a, const auto &b) { return a.idle < b.idle; });
  if (busiest != idlest && busiest->idle < 0.5 &&
      idlest->idle - busiest->idle > kUneven)
    return formatv("computation on {0}, {1:F0} % of the step; {2} idles "
                   "{3:F0} % of it",
                   busiest->device, 100 * (1 - busiest->idle), idlest->device,
                   100 * idlest->idle);
  // What a rank computes is known well; how long it waits, the schedule says.
  double computes = std::min(1.0, chosen.estimate.compute /
                                      std::max(chosen.seconds(), 1e-12));
  if (busiest != idlest)
    computes = 1 - idlest->idle;
  if (computes < 0.5)
    return name + ": ranks wait for them " +
           llvm::formatv("{0:F0} % of the step", 100 * (1 - computes)).str();
  std::string text =
      llvm::formatv("computation, {0:F0} % of the step", 100 * computes).str();
  return computes < 0.9 ? text + ", then " + name : text;
}

std::string gapOf(const planner::PlanResult &result) {
  double step = result.chosen.seconds();
  return formatv("{0:F1} % (no plan on these ranks takes less than {1:F3} ms)",
                 step > 0 ? 100 * (1 - result.lowerBound / step) : 0,
                 1e3 * result.lowerBound);
}

std::string gainOfGossip(const FoundPlan &found) {
  const planner::GossipGain &gain = *found.gossip;
  if (!gain.reason.empty())
    return "not compared: " + gain.reason;
  std::string text = formatv("{0} takes {1:F3} ms per step simulated, {2:F2} "
                             "times as fast as the best "
                             "exact plan; it changes the algorithm",
                             stringifyEnum(gain.topology), 1e3 * gain.seconds,
                             gain.exactSeconds / gain.seconds);
  return found.result.chosen.setup.gossip || gain.seconds >= gain.exactSeconds
             ? text
             : text + " (--allow gossip)";
}

std::string breakEvenOf(const FoundPlan &found) {
  double bandwidth = found.gossip->breakEven;
  std::string link =
      found.machine->nodes() > 1 ? " between nodes" : " inside the node";
  std::string pays =
      formatv("{0:F1} times as fast as the same splits without it",
              planner::GossipGain::kPays);
  if (bandwidth == 0)
    return "not " + pays + " even with a thousandth of the bandwidth" + link;
  if (std::isinf(bandwidth))
    return "at least " + pays + " even with 1000 times the bandwidth" + link;
  // The bisection is good for two digits.
  double bits = 8 * bandwidth;
  double unit = std::pow(10, std::floor(std::log10(bits)) - 1);
  return "at least " + pays + " below about " +
         formatValue(std::round(bits / unit) * unit, Unit::bitsPerSecond) +
         link;
}

std::vector<std::string> describeGossip(const FoundPlan &found) {
  if (!found.gossip)
    return {};
  if (!found.gossip->reason.empty())
    return {gainOfGossip(found)};
  return {gainOfGossip(found), breakEvenOf(found)};
}

Bars planBars(const FoundPlan &found) {
  Bars bars{"This plan and baselines",
            "Step times, broken down as the search estimates them.",
            Origin::simulated,
            {"step time", Unit::seconds},
            {"compute", "waiting for activations", "waiting for gradients"}};
  for (const Candidate &plan : plansOf(found)) {
    // The estimate's proportions, scaled to the step of the schedule.
    double compute = std::min(plan.estimate.compute, plan.seconds());
    double waits = plan.seconds() - compute;
    double known = plan.estimate.activations + plan.estimate.exposed;
    double share = known > 0 ? plan.estimate.activations / known : 0;
    bars.bars.push_back({plan.name,
                         {compute, waits * share, waits * (1 - share)},
                         plan.gridText() + (plan.fits ? "" : ", out of memory"),
                         bars.bars.empty()});
  }
  return bars;
}

} // namespace

ModelOptions withPlan(ModelOptions options, const FoundPlan &found) {
  options.pipeline.machine = *found.machine;
  options.pipeline.usePlan(found.result.chosen.plan());
  return options;
}

std::string describeIdleRanks(const FoundPlan &found) {
  const Candidate &chosen = found.result.chosen;
  int64_t ranks = chosen.grid->shape().numRanks();
  // Data parallelism duplicates nothing.
  const Candidate *ideal = found.result.dataParallel();
  if (!ideal || ideal->estimate.compute <= 0 || found.graph->batch < ranks ||
      !chosen.stages.empty())
    return "";
  double factor = chosen.estimate.compute / ideal->estimate.compute;
  if (factor < 1.2)
    return "";
  if (factor > 0.9 * double(ranks))
    return formatv("all {0} ranks compute the same, because communication "
                   "would cost more than sharding saves: one rank is as fast; "
                   "try a larger batch, or a network with less latency",
                   ranks);
  return formatv(
      "ranks compute {0:F1} times as much as in data parallel training, "
      "because the communication to avoid that would take longer",
      factor);
}

void printPlan(const Printer &out, const FoundPlan &found) {
  const planner::PlanResult &result = found.result;
  out.line("layers, simulated time per rank and step on " +
           (found.machine->name.empty() ? "the machine" : found.machine->name));
  CostTable layers({{"layer"}, {"split"}, {"sync"}}, "why");
  for (const LayerRow &row : layerRows(result.chosen.estimate, !out.isCsv()))
    layers.add({row.layer, row.split, row.sync}, row, row.why);
  out.table(layers, /*indent=*/0);

  out.blankLine();
  out.line(found.simulated ? "plans, simulated: step times from full "
                             "schedules, the rest from the search's estimate"
                           : "plans, simulated by the search's estimate only");
  CostTable plans({{"plan"},
                   {"grid"},
                   numberColumn("step ms"),
                   numberColumn("samples/s"),
                   numberColumn("estimate ms")},
                  "times");
  for (const Candidate &plan : plansOf(found)) {
    double step = plan.seconds();
    plans.add({plan.name, plan.gridText(),
               plan.fits ? millisecondsCell(step) : "",
               plan.fits ? fixedCell(double(found.graph->batch) / step, 1) : "",
               millisecondsCell(plan.estimate.seconds)},
              plan.estimate,
              plan.fits ? fixedCell(step / result.chosen.seconds(), 2)
                        : "does not fit");
  }
  out.table(plans, /*indent=*/0);
  if (llvm::any_of(plansOf(found), std::mem_fn(&Candidate::isExtrapolated)))
    out.line(result.chosen.isExtrapolated
                 ? "step times are extrapolated from schedules with two and "
                   "four of the repeated blocks"
                 : "other step times are extrapolated from schedules with two "
                   "and four of the repeated blocks");
  if (!result.chosen.stages.empty()) {
    out.blankLine();
    printStages(out, result.chosen);
  } else if (DeviceUse use = deviceUseOf(found); use.isNotable()) {
    out.blankLine();
    printDevices(out, use);
  }

  out.blankLine();
  out.line(formatv("search: {0} grids, {1} anchors in {2} decisions, {3} "
                   "operations, {4:F3} s",
                   result.grids, found.graph->anchors.size(),
                   found.graph->numDecisions, found.graph->numOperations,
                   found.searchSeconds));
  if (found.simulated)
    out.line(formatv("schedules: {0} plans simulated, {1:F3} s",
                     found.simulated, found.simulatedSeconds));
  if (int64_t bytes = result.chosen.bucketBytes)
    out.line("bucket size: " + formatBytes(double(bytes)));
  if (!result.how.empty())
    out.line("solver: " + result.how);
  out.line("optimality gap: " + gapOf(result));
  out.line("bottleneck: " + bottleneckOf(found));
  if (std::string idle = describeIdleRanks(found); !idle.empty())
    out.line("note: " + idle);
  for (const std::string &line : describeGossip(found))
    out.line("gossip: " + line);
}

void printAlternatives(const Printer &out, const FoundPlan &found,
                       const std::string &layer) {
  const Candidate &chosen = found.result.chosen;
  double step = chosen.estimate.seconds;
  out.line(formatv("{0} on {1}, {2:F3} ms per step simulated; for each split, "
                   "the other layers are planned again",
                   layer, chosen.gridText(), 1e3 * step));
  Table table;
  table.columns = {{"split"},
                   {"sync"},
                   numberColumn("step ms"),
                   numberColumn("longer ms"),
                   numberColumn("memory MB"),
                   {""}};
  for (const planner::Alternative &each :
       alternativesOf(*found.graph, found.result, layer)) {
    const char *remark = each.fits ? "" : "does not fit";
    table.add({each.split, each.sync, millisecondsCell(each.seconds),
               millisecondsCell(each.seconds - step),
               fixedCell(each.memory / 1e6, 2),
               each.isChosen ? "chosen" : remark});
  }
  out.table(table, /*indent=*/0);
}

Report planReport(const std::string &model, const FoundPlan &found,
                  const Step &step) {
  Facts facts;
  if (step.fits())
    facts = factsOf(step, /*samples=*/0);
  else
    for (const std::string &line : step.accumulation)
      facts.add("accumulation", line);
  facts.add("dominant cost", bottleneckOf(found), Origin::simulated);
  facts.add("optimality gap", gapOf(found.result), Origin::simulated);
  // No wall-clock times: the same command gives the same page.
  facts.add("search",
            formatv("{0} grids, {1} decisions, {2} schedules simulated",
                    found.result.grids, found.graph->numDecisions,
                    found.simulated));
  if (std::string idle = describeIdleRanks(found); !idle.empty())
    facts.add("note", idle, Origin::simulated);
  if (found.gossip)
    facts.add("gain of gossip", llvm::join(describeGossip(found), "; "));

  Table decisions{"Sharding and gradient sync",
                  "Other layers follow the sharding of their operands.",
                  {{"layer"},
                   {"split", Origin::planned},
                   {"gradient sync", Origin::planned},
                   {"why", Origin::simulated}}};
  for (const LayerRow &row :
       layerRows(found.result.chosen.estimate, /*merge=*/true))
    if (row.decision >= 0)
      decisions.add({row.layer, row.split, row.sync, row.why});

  Report page{"The plan for " + model,
              describePlan(found),
              {{"Summary", "", {facts, planBars(found)}},
               {"Decisions", "", {decisions}}}};
  if (!found.result.chosen.stages.empty())
    page.sections.back().parts.insert(page.sections.back().parts.begin(),
                                      stageTable(found.result.chosen));
  DeviceUse searched = deviceUseOf(found);
  DeviceUse use = step.fits() ? step.devices : searched;
  use.explainBy(searched);
  if (use.isNotable())
    page.sections.insert(page.sections.begin() + 1, deviceSection(use));
  if (step.fits()) {
    page.sections.front().parts.emplace_back(gainBars(step, step.gains));
    addDetails(page, step);
  } else {
    page.sections.push_back(
        {"Timeline", "The step cannot be simulated: " + step.reason});
  }
  return page;
}

} // namespace partita::sweep
