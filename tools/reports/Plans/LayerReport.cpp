//===- LayerReport.cpp - the report of partita explain --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Plans/LayerReport.h"
#include "passes/Partition/MicroBatches.h"
#include "tools/reports/Plans/PlanFile.h"
#include "tools/reports/Steps/StepSimulator.h"
#include "tools/reports/Writers/Wrapping.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <cmath>

using namespace partita::report;
using llvm::formatv;
using llvm::StringRef;

namespace partita::sweep {

namespace {

using OutcomeKind = SplitOutcome::Kind;

//===----------------------------------------------------------------------===//
// The reason
//===----------------------------------------------------------------------===//

/// Steps that differ by less than this share are called as fast.
constexpr double kAsFast = 5e-4;

/// Says what makes most of the difference between a rival's step and the
/// plan's, and what offsets it.
std::string causeOfDifference(const SplitOutcome &rival,
                              const SplitOutcome &chosen) {
  struct Term {
    double seconds;
    const char *format;
  };
  const LayerCost &theirs = rival.cost, &ours = chosen.cost;
  llvm::SmallVector<Term> terms = {
      {theirs.computeSeconds() - ours.computeSeconds(), "it computes {0} {1}"},
      {theirs.exposedSeconds() - ours.exposedSeconds(),
       "it exposes {0} {1} communication"},
      {theirs.copies - ours.copies, "it waits {0} {1} for host memory"}};
  double total = rival.seconds - chosen.seconds, rest = total;
  for (const Term &term : terms)
    rest -= term.seconds;
  terms.push_back({rest, "the rest of the step takes {0} {1}"});
  llvm::stable_sort(terms, [&](const Term &a, const Term &b) {
    return a.seconds * total > b.seconds * total;
  });
  auto say = [](const Term &term) -> std::string {
    return formatv(term.format, formatSeconds(std::abs(term.seconds)),
                   term.seconds > 0 ? "more" : "less");
  };
  constexpr double kNotable = 0.2;
  double main = terms.front().seconds;
  std::string text = "as " + say(terms.front());
  if (terms[1].seconds / main > kNotable)
    text += " and " + say(terms[1]);
  if (terms.back().seconds / main < -kNotable)
    text += ", though " + say(terms.back());
  return text;
}

/// Says what has kept the search from a rival that is faster.
std::string whyPassedOver(const planner::Resolution &resolved,
                          const LayerExplanation &layer) {
  const SplitOutcome &chosen = layer.splits[0], &rival = layer.splits[1];
  if (const auto &found = resolved.found;
      found && found->result.chosen.isDataParallel() &&
      chosen.seconds <= rival.seconds * (1 + found->worthwhile))
    return formatv("the search keeps data parallelism unless another plan "
                   "saves {0:F0} %",
                   100 * found->worthwhile);
  if (layer.tiedLayers > 1)
    return formatv("the search gives this layer and its {0} equal{1} one split",
                   layer.tiedLayers - 1, layer.tiedLayers > 2 ? "s" : "");
  if (rival.estimatedLonger >= 0)
    return "the search goes by an estimate, which shows no gain";
  return "the search simulates a few plans only, and this was none of them";
}

/// Compares a simulated rival, which is called `name`, with the plan.
std::string compareSteps(StringRef name, const SplitOutcome &rival,
                         const SplitOutcome &chosen) {
  double longer = rival.seconds - chosen.seconds;
  if (std::abs(longer) <= kAsFast * chosen.seconds)
    return name.str() + " would be as fast";
  return formatv(
      "{0} would be {1} ({2:F1} %) {3}, {4}", name,
      formatSeconds(std::abs(longer)), 100 * std::abs(longer) / chosen.seconds,
      longer > 0 ? "slower" : "faster", causeOfDifference(rival, chosen));
}

/// Compares the plan's split with the best rival, or says why none was
/// simulated.
std::string compareWithRivals(const LayerExplanation &layer) {
  const SplitOutcome &chosen = layer.splits[0], &rival = layer.splits[1];
  if (rival.kind == OutcomeKind::estimated)
    return "its rivals are only estimated; name fewer layers to simulate them";
  if (rival.kind == OutcomeKind::refused)
    return "none of its nearest rivals compiles";
  if (rival.kind == OutcomeKind::tooLarge)
    return "none of its nearest rivals fits in memory";
  return compareSteps(rival.split, rival, chosen);
}

/// Returns "" if the layer has no sync method to choose.
std::string reasonForSync(const LayerExplanation &layer) {
  const SplitOutcome &chosen = layer.splits.front();
  if (layer.lacksSyncs)
    return "name fewer layers to simulate the rivals of " + chosen.sync;
  if (layer.syncs.empty())
    return "";
  const SplitOutcome &best = layer.syncs.front();
  if (best.kind != OutcomeKind::simulated)
    return chosen.sync + " is the only method that compiles and fits";
  std::string comparison = compareSteps(best.sync, best, chosen);
  if (best.seconds < (1 - kAsFast) * chosen.seconds)
    return "the plan has " + chosen.sync + ", but " + comparison;
  return chosen.sync + " is the fastest method; " + comparison;
}

std::string reasonForSplit(const planner::Resolution &resolved,
                           const LayerExplanation &layer) {
  const SplitOutcome &chosen = layer.splits.front();
  auto rivals = llvm::ArrayRef(layer.splits).drop_front();
  if (rivals.empty())
    return "the layer has no other split on this grid";
  const SplitOutcome &best = rivals.front();
  std::string comparison = compareWithRivals(layer);
  if (!layer.givenBy.empty())
    return formatv("{0} was given by {1}; {2}", chosen.split, layer.givenBy,
                   comparison);
  if (!hasSearchedSplits(resolved))
    return formatv(
        "{0} follows from the options, and nothing was searched; {1}",
        chosen.split, comparison);
  if (best.kind != OutcomeKind::simulated)
    return formatv("the search chose {0}, and {1}", chosen.split, comparison);
  if (best.seconds < (1 - kAsFast) * chosen.seconds)
    return comparison + "; but " + whyPassedOver(resolved, layer);
  for (const SplitOutcome &rival : rivals)
    if (rival.kind == OutcomeKind::tooLarge && rival.estimatedLonger < 0)
      return formatv("{0} is estimated to be faster than {1}, but does not "
                     "fit; {2}",
                     rival.split, chosen.split, comparison);
  return formatv("{0} is the fastest of the simulated splits; {1}",
                 chosen.split, comparison);
}

//===----------------------------------------------------------------------===//
// Tables
//===----------------------------------------------------------------------===//

const char *remarkOn(const SplitOutcome &split) {
  switch (split.kind) {
  case OutcomeKind::simulated:
    return "";
  case OutcomeKind::tooLarge:
    return "does not fit";
  case OutcomeKind::refused:
    return "does not compile";
  case OutcomeKind::estimated:
    break;
  }
  return split.seconds > 0 ? "estimate" : "needs another sync method";
}

/// Returns a table of the splits and sync methods that `isListed` accepts.
Table tableOfSplits(const LayerExplanation &layer, bool isCsv,
                    llvm::function_ref<bool(const SplitOutcome &)> isListed) {
  Table table;
  table.columns = {{"split"},
                   {"sync"},
                   numberColumn("step ms"),
                   numberColumn("longer ms"),
                   numberColumn("memory MB"),
                   numberColumn("compute ms"),
                   numberColumn("collectives ms"),
                   numberColumn("exposed ms")};
  // Scripts know the remark as the sixth column.
  size_t remarkColumn = isCsv ? 5 : table.columns.size();
  table.columns.insert(table.columns.begin() + remarkColumn, Column());
  const SplitOutcome &chosen = layer.splits.front();
  for (const SplitOutcome &split :
       llvm::concat<const SplitOutcome>(layer.splits, layer.syncs)) {
    if (!isListed(split))
      continue;
    bool hasStep = split.seconds > 0;
    std::vector<Cell> cells = {
        split.split, split.sync, hasStep ? millisecondsCell(split.seconds) : "",
        hasStep ? millisecondsCell(split.seconds - chosen.seconds) : "",
        split.memory > 0 ? fixedCell(split.memory / 1e6, 2) : ""};
    for (double seconds :
         {split.cost.computeSeconds(), split.cost.collectiveSeconds(),
          split.cost.exposedSeconds()})
      cells.push_back(split.kind == OutcomeKind::simulated
                          ? millisecondsCell(seconds)
                          : "");
    cells.insert(cells.begin() + remarkColumn,
                 &split == &chosen ? "chosen" : remarkOn(split));
    table.add(std::move(cells));
  }
  return table;
}

/// Returns the collectives in the order of the passes. Those at other layers
/// are summed by their kind if they are many.
std::vector<LayerCollective> listedCollectives(const LayerCost &cost) {
  constexpr int64_t kMostElsewhere = 8;
  auto isElsewhere = [](const LayerCollective &each) {
    return !each.layer.empty();
  };
  bool areMany = llvm::count_if(cost.collectives, isElsewhere) > kMostElsewhere;
  std::vector<LayerCollective> listed;
  for (LayerCollective each : cost.collectives) {
    if (areMany && isElsewhere(each))
      each.layer = "others";
    addCollective(listed, each);
  }
  constexpr StringRef kPasses[] = {"forward", "loss", "backward"};
  llvm::stable_sort(listed, [&](const auto &a, const auto &b) {
    return llvm::find(kPasses, a.pass) < llvm::find(kPasses, b.pass);
  });
  return listed;
}

void printCollectivesOf(const Printer &out, const LayerCost &cost) {
  if (cost.collectives.empty())
    return out.line("  collectives: none");
  Table table;
  table.columns = {{"collective"},
                   {"of"},
                   {"pass"},
                   {"over"},
                   {"link"},
                   numberColumn("sent"),
                   numberColumn("total ms"),
                   numberColumn("exposed ms"),
                   {"at layer"}};
  for (const LayerCollective &each : listedCollectives(cost))
    table.add(
        {(each.count > 1 ? std::to_string(each.count) + " x " : "") + each.kind,
         each.payload + (each.isShared ? "*" : ""), each.pass, each.axes,
         each.link, formatBytes(each.bytes), millisecondsCell(each.seconds),
         millisecondsCell(each.exposed), each.layer});
  printFitted(out, table, /*indent=*/2, {"at layer", "over"});
}

std::string describeComputation(const LayerCost &cost) {
  std::vector<std::string> passes;
  for (auto [name, seconds] : {std::pair("forward", cost.forward),
                               std::pair("with the loss", cost.loss),
                               std::pair("backward", cost.backward),
                               std::pair("packing of shards", cost.packing)})
    if (seconds > 0)
      passes.push_back(formatv("{0} {1:F3} ms", name, 1e3 * seconds));
  std::string text = passes.empty() ? "none" : llvm::join(passes, ", ");
  constexpr size_t kMostNames = 4;
  auto names = llvm::ArrayRef(cost.fusedWith).take_front(kMostNames);
  if (!names.empty())
    text += "; fused with " + llvm::join(names, ", ");
  if (names.size() < cost.fusedWith.size())
    text += formatv(" and {0} more", cost.fusedWith.size() - names.size());
  if (cost.copies > 0)
    text += formatv("; waits {0:F3} ms for host memory", 1e3 * cost.copies);
  return text;
}

bool isRivalSync(const LayerExplanation &layer, const SplitOutcome &outcome) {
  return llvm::is_contained(llvm::make_pointer_range(layer.syncs), &outcome);
}

/// Returns the flags that, added to the user's, compile a rival.
std::string flagsToTry(const Explainer &explainer, StringRef flag,
                       StringRef layer, StringRef value) {
  return explainer.getKeepingFlags() + flag.str() + " '" +
         llvm::join(llvm::split(layer, '\''), "'\\''") + "=" + value.str() +
         "'";
}

void printSplitDetails(const Printer &out, const Explainer &explainer,
                       const LayerExplanation &layer,
                       const SplitOutcome &split) {
  bool isChosen = &split == &layer.splits.front();
  bool isSync = isRivalSync(layer, split);
  const std::string &name = isSync ? split.sync : split.split;
  out.blankLine();
  printWrapped(out, (isChosen ? "chosen: " : "rival: ") + name);
  if (!isChosen)
    printWrapped(out, "  try: " + flagsToTry(explainer,
                                             isSync ? "--sync" : "--split",
                                             layer.layer, name));
  if (split.kind != OutcomeKind::simulated) {
    const PipelineOptions &options = explainer.getOptions();
    bool maySave = split.kind == OutcomeKind::tooLarge &&
                   !explainer.needsPlanFile() && options.planFile.empty();
    return printWrapped(
        out, formatv("  {0}: {1}{2}", remarkOn(split), split.reason,
                     maySave ? "; if you try it, the compiler adds what memory "
                               "savings the options leave open"
                             : ""));
  }
  const cost::MemoryUse &memory = split.cost.memory;
  printWrapped(out, "  computation: " + describeComputation(split.cost));
  printWrapped(out,
               formatv("  memory of the rank: {0}, of which {1} are weights, "
                       "gradients and optimizer state{2}",
                       formatBytes(memory.arena), formatBytes(memory.state()),
                       memory.host > 0
                           ? "; " + formatBytes(memory.host) + " on the host"
                           : ""));
  printCollectivesOf(out, split.cost);
}

void printDetails(const Printer &out, const Explainer &explainer,
                  const LayerExplanation &layer) {
  bool hasSharedBucket = false;
  for (const SplitOutcome &split :
       llvm::concat<const SplitOutcome>(layer.splits, layer.syncs)) {
    if (split.kind != OutcomeKind::estimated)
      printSplitDetails(out, explainer, layer, split);
    hasSharedBucket |= llvm::any_of(split.cost.collectives,
                                    std::mem_fn(&LayerCollective::isShared));
  }
  if (hasSharedBucket) {
    out.blankLine();
    out.line("* a bucket that also holds parameters of other layers; its "
             "figures are for all of them");
  }
}

void printPlanFacts(const Printer &out, const Explainer &explainer) {
  const SimulatedProgram &program = explainer.getProgram();
  dist::PlanSettings savings = explainer.getResolution().plan;
  // The description of accumulation is more exact.
  savings.microBatch.clear();
  if (std::string text = listSavings(savings); !text.empty())
    printWrapped(out, "savings: " + text);
  for (const std::string &line : describeAccumulation(*program.module))
    printWrapped(out, line);
  if (program.classes.front().outer)
    printWrapped(out, "note: DiLoCo's mix is in the step time, but counts for "
                      "no layer");
  if (!explainer.getOptions().machine)
    printWrapped(out, "note: times are those of a nominal machine; give "
                      "--machine FILE for yours");
}

} // namespace

void printExplanation(const Printer &out, const Explainer &explainer,
                      const LayerExplanation &layer) {
  printWrapped(out,
               formatv("{0} on {1}, {2:F3} ms per step simulated", layer.layer,
                       describeGrid(*explainer.getProgram().module),
                       1e3 * layer.splits.front().seconds));
  printWrapped(out, "why: " + reasonForSplit(explainer.getResolution(), layer));
  if (std::string why = reasonForSync(layer); !why.empty())
    printWrapped(out, "sync: " + why);
  printWrapped(out, "operation: " +
                        llvm::join(llvm::split(layer.operation, " = "), "="));
  printPlanFacts(out, explainer);
  out.blankLine();
  printWrapped(out, formatv("splits, simulated with only this layer changed; "
                            "the layer's times are those of rank {0} ({1})",
                            layer.rank, layer.device));
  if (out.isCsv()) {
    out.table(tableOfSplits(layer, /*isCsv=*/true,
                            [](const SplitOutcome &) { return true; }));
    std::string details;
    llvm::raw_string_ostream os(details);
    printDetails(Printer(os), explainer, layer);
    for (StringRef line : llvm::split(details, '\n'))
      if (!line.empty())
        out.line(line);
    return;
  }
  auto isEstimated = [](const SplitOutcome &split) {
    return split.kind == OutcomeKind::estimated;
  };
  auto isLoweredSplit = [&](const SplitOutcome &split) {
    return !isEstimated(split) && !isRivalSync(layer, split);
  };
  printFitted(out, tableOfSplits(layer, /*isCsv=*/false, isLoweredSplit),
              /*indent=*/2, {"sync", "split"});
  if (!layer.syncs.empty()) {
    Table table =
        tableOfSplits(layer, /*isCsv=*/false, [&](const SplitOutcome &split) {
          return &split == &layer.splits.front() || isRivalSync(layer, split);
        });
    for (Row &row : table.rows)
      row.cells.front() = "";
    out.blankLine();
    printWrapped(out, "sync methods, simulated with the split " +
                          layer.splits.front().split);
    printFitted(out, table, /*indent=*/2);
  }
  printDetails(out, explainer, layer);
  if (llvm::none_of(layer.splits, isEstimated))
    return;
  out.blankLine();
  out.line("other splits, as the search estimates them");
  printFitted(out, tableOfSplits(layer, /*isCsv=*/false, isEstimated),
              /*indent=*/2, {"sync", "split"});
}

} // namespace partita::sweep
