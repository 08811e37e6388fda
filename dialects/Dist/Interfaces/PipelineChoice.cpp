//===- PipelineChoice.cpp - The stages that a plan asks for ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "dialects/Partita/PartitaDialect.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <numeric>
#include <set>

using namespace mlir;

namespace partita::dist {

std::vector<int64_t> placeStages(PlacementStyle style, int64_t stages,
                                 int64_t pipeRanks) {
  std::vector<int64_t> placement(stages);
  for (int64_t stage = 0; stage < stages; ++stage) {
    bool goesBack = style == PlacementStyle::v && stage / pipeRanks % 2 == 1;
    placement[stage] =
        goesBack ? pipeRanks - 1 - stage % pipeRanks : stage % pipeRanks;
  }
  if (style == PlacementStyle::ends)
    placement.back() = 0;
  return placement;
}

int64_t microBatchesInFlight(PipelineOrder order, int64_t warmup,
                             ArrayRef<int64_t> placement, int64_t stage,
                             int64_t microBatches) {
  if (order == PipelineOrder::gpipe)
    return microBatches;
  // Deferred weight gradients keep activations as long as the first stage does.
  int64_t later = int64_t(placement.size()) - 1 -
                  (order == PipelineOrder::zero_bubble ? 0 : stage);
  return std::min(microBatches, 1 + std::max<int64_t>(warmup, 1) * later);
}

std::string PipelineChoice::setStages(StringRef text) {
  stages = text == "off" ? 1 : 0;
  if (text == "off" || text == "auto" ||
      (llvm::to_integer(text, stages, 10) && stages >= 1 &&
       stages <= PipelineAttr::kMostStages))
    return "";
  stages = 0;
  return llvm::formatv("auto, off, or a number of stages from 1 to {0}",
                       PipelineAttr::kMostStages);
}

std::string PipelineChoice::addRule(StringRef text) {
  auto [pattern, number] = text.rsplit('=');
  StageRule rule{pattern.str()};
  if (pattern.empty() || !llvm::to_integer(number, rule.stage, 10) ||
      rule.stage < 0 || rule.stage >= PipelineAttr::kMostStages)
    return llvm::formatv("PATTERN=K with a stage K from 0 to {0}, for example "
                         "layers.8=1",
                         PipelineAttr::kMostStages - 1);
  rules.push_back(rule);
  return "";
}

std::string PipelineChoice::setPlacement(StringRef text) {
  style.reset();
  placement.clear();
  int index = 0;
  for (StringRef name : llvm::split(choicesOf(PlacementStyle()), '|'))
    if (auto named = PlacementStyle(index++); name == text) {
      style = named;
      return "";
    }
  for (StringRef each : llvm::split(text, ','))
    if (!llvm::to_integer(each, placement.emplace_back(), 10) ||
        placement.back() < 0 || placement.back() >= PipelineAttr::kMostStages ||
        int64_t(placement.size()) > PipelineAttr::kMostStages) {
      placement.clear();
      return "linear, interleaved, v, ends, or the pipeline rank of each "
             "stage, for example 0,1,2,0";
    }
  return "";
}

int64_t PipelineChoice::numStages() const {
  if (stages > 0)
    return stages;
  if (!placement.empty())
    return int64_t(placement.size());
  if (!firstLayers.empty())
    return int64_t(firstLayers.size()) + 1;
  auto count = int64_t(widths.size());
  for (const StageRule &rule : rules)
    count = std::max(count, rule.stage + 1);
  return count;
}

int64_t PipelineChoice::numPipeRanks() const {
  int64_t count = numStages();
  if (count <= 1)
    return 1;
  if (!placement.empty())
    return *llvm::max_element(placement) + 1;
  if (!widths.empty())
    return int64_t(widths.size());
  if (style == PlacementStyle::ends)
    return count - 1;
  return !style || style == PlacementStyle::linear ? count : (count + 1) / 2;
}

void PipelineChoice::overrideWith(const PipelineChoice &other) {
  // Cuts and placements hold for one number of stages only.
  if ((other.stages > 0 || !other.placement.empty() ||
       !other.firstLayers.empty()) &&
      other.numStages() != numStages()) {
    stages = 0;
    firstLayers.clear();
    rules.clear();
    placement.clear();
    widths.clear();
  }
  if (other.style || !other.placement.empty()) {
    if (!placement.empty())
      stages = numStages();
    style = other.style;
    placement = other.placement;
  }
  for (auto field : {&PipelineChoice::stages, &PipelineChoice::warmup})
    if (other.*field != 0)
      this->*field = other.*field;
  if (!other.firstLayers.empty())
    firstLayers = other.firstLayers;
  if (!other.rules.empty())
    rules = other.rules;
  if (!other.widths.empty())
    widths = other.widths;
  if (other.order)
    order = other.order;
}

PipelineChoice PipelineChoice::of(Operation *module) {
  PipelineChoice choice;
  auto pipeline = PipelineAttr::of(module);
  if (!pipeline)
    return choice;
  choice.stages = pipeline.getNumStages();
  choice.placement = pipeline.getPlacement().asArrayRef();
  if (pipeline.getWidths())
    choice.widths = pipeline.getWidths().asArrayRef();
  choice.order = pipeline.getOrder();
  choice.warmup = pipeline.getWarmup();
  auto stringsOf = [&](StringRef name) {
    std::vector<std::string> strings;
    if (auto list = module->getAttrOfType<ArrayAttr>(name))
      for (Attribute each : list)
        if (auto text = dyn_cast<StringAttr>(each))
          strings.push_back(text.str());
    return strings;
  };
  choice.firstLayers = stringsOf(kFirstLayersAttr);
  for (const std::string &rule : stringsOf(kStageRulesAttr))
    choice.addRule(rule);
  return choice;
}

template <typename... Args>
static llvm::Error stageError(const char *format, const Args &...args) {
  return llvm::createStringError(llvm::formatv(format, args...).str());
}

/// Reports fields that disagree about the number of stages.
static llvm::Error checkStageCounts(const PipelineChoice &choice) {
  int64_t stages = choice.numStages();
  if (stages > PipelineAttr::kMostStages)
    return stageError("--pipeline: found {0} stages, expected at most {1}",
                      stages, PipelineAttr::kMostStages);
  for (const StageRule &rule : choice.rules)
    if (rule.stage >= stages)
      return stageError("--stage '{0}': the {1} stages are numbered from 0 to "
                        "{2}",
                        rule.str(), stages, stages - 1);
  if (size_t names = choice.firstLayers.size();
      names > 0 && int64_t(names) != stages - 1)
    return stageError("\"first_layers\" of the plan: found {0} layers, "
                      "expected one for each of the {1} stages after the first",
                      names, stages - 1);
  if (choice.placement.empty())
    return llvm::Error::success();
  if (int64_t(choice.placement.size()) != stages)
    return stageError("--pipeline-placement: found {0} entries, expected a "
                      "pipeline rank for each of the {1} stages",
                      choice.placement.size(), stages);
  std::set<int64_t> used(choice.placement.begin(), choice.placement.end());
  if (used.size() < 2 || int64_t(used.size()) != choice.numPipeRanks())
    return stageError("--pipeline-placement: found {0:$[,]}, expected the "
                      "pipeline ranks 0, 1 and so on, without a gap",
                      llvm::iterator_range(choice.placement));
  return llvm::Error::success();
}

/// Returns how many pipeline ranks share `ranks` ranks. Each has up to
/// `gridRanks` of them; either number may be 0 for unknown.
static llvm::Expected<int64_t>
countPipeRanks(const PipelineChoice &choice, int64_t ranks, int64_t gridRanks) {
  int64_t stages = choice.numStages(), count = choice.numPipeRanks();
  bool isLinear = choice.style == PlacementStyle::linear;
  if (choice.placement.empty() && choice.widths.empty() && ranks > 0) {
    if (ranks == 1)
      return stageError("--pipeline: {0} stages need at least 2 ranks; raise "
                        "--ranks, or leave out the stages",
                        stages);
    if (gridRanks >= ranks)
      return stageError(
          "--grid is the grid of one pipeline rank, and its {0} ranks leave "
          "none of --ranks {1} for another; leave --ranks out, or give {2}",
          gridRanks, ranks, count * gridRanks);
    if (!isLinear)
      count = gridRanks > 0 ? llvm::divideCeilSigned(ranks, gridRanks)
                            : std::min(count, ranks);
  }
  if (!choice.placement.empty())
    return count;
  if (count > stages)
    return stageError("--pipeline: {0} stages cannot occupy {1} pipeline "
                      "ranks; give more stages, or {2}",
                      stages, count,
                      choice.widths.empty() ? "a larger --grid or fewer --ranks"
                                            : "fewer --pipeline-widths");
  if (isLinear && count < stages)
    return stageError("--pipeline-placement linear needs a pipeline rank for "
                      "each of the {0} stages, found {1}",
                      stages, count);
  if (choice.style && !isLinear && (count < 2 || count == stages))
    return stageError("--pipeline-placement: this one puts several stages on a "
                      "pipeline rank, so {0} pipeline ranks need at least "
                      "--pipeline {1}",
                      std::max<int64_t>(count, 2),
                      std::max<int64_t>(count, 2) + 1);
  return count;
}

/// Appends `parts` numbers that sum to `total`, the larger ones first.
static void divideEvenly(int64_t total, int64_t parts,
                         std::vector<int64_t> &into) {
  for (int64_t i = 0; i < parts; ++i)
    into.push_back(total / parts + (i < total % parts));
}

llvm::Expected<int64_t> PipelineChoice::arrange(int64_t ranks,
                                                ArrayRef<int64_t> grid) {
  if (llvm::Error error = checkStageCounts(*this))
    return error;
  // A width counts along the first axis, so it stands for `inner` ranks.
  int64_t widest = grid.empty() ? 0 : grid.front(), inner = 1;
  for (int64_t size : grid.drop_front(grid.empty() ? 0 : 1))
    inner *= size;
  llvm::Expected<int64_t> count = countPipeRanks(*this, ranks, widest * inner);
  if (!count)
    return count;
  stages = numStages();
  if (placement.empty())
    placement = placeStages(style.value_or(PlacementStyle::interleaved), stages,
                            *count);
  style.reset();

  if (widths.empty() && ranks == 0) {
    widths.assign(*count, std::max<int64_t>(widest, 1));
  } else if (widths.empty()) {
    int64_t total = ranks / inner;
    if (grid.empty() && total < *count)
      return stageError("--ranks: found {0}, expected at least one for each of "
                        "the {1} pipeline ranks",
                        ranks, *count);
    if (!grid.empty() && (ranks % inner != 0 || total > *count * widest ||
                          total < widest + *count - 1))
      return stageError("{0} pipeline ranks with a grid of {1} ranks each have "
                        "{2} ranks, but --ranks says {3}; leave --ranks out, "
                        "or make them agree",
                        *count, widest * inner, *count * widest * inner, ranks);
    if (!grid.empty())
      widths = {widest};
    divideEvenly(total - widest, *count - int64_t(widths.size()), widths);
  }
  if (int64_t(widths.size()) != *count || *llvm::min_element(widths) < 1 ||
      *llvm::max_element(widths) > kMaxRanks)
    return stageError("--pipeline-widths: found {0:$[,]}, expected a positive "
                      "width for each of the {1} pipeline ranks",
                      llvm::iterator_range(widths), *count);
  if (!grid.empty() && *llvm::max_element(widths) != widest)
    return stageError("--pipeline-widths: the largest of {0:$[,]} must be {1}, "
                      "the size of the first axis of the grid",
                      llvm::iterator_range(widths), widest);
  widest = *llvm::max_element(widths);
  int64_t all =
      inner * std::accumulate(widths.begin(), widths.end(), int64_t(0));
  if (all > kMaxRanks)
    return stageError("--pipeline: the stages have {0} ranks, expected at most "
                      "{1}",
                      all, kMaxRanks);
  if (ranks > 0 && all != ranks)
    return stageError("--pipeline-widths {0:$[,]} makes {1} ranks, but --ranks "
                      "says {2}; leave --ranks out, or make them agree",
                      llvm::iterator_range(widths), all, ranks);
  if (llvm::all_equal(widths))
    widths.clear();
  return widest * inner;
}

PipelineAttr PipelineChoice::toAttr(MLIRContext *context) const {
  return PipelineAttr::getChecked(
      [&] { return emitError(UnknownLoc::get(context)); }, context,
      DenseI64ArrayAttr::get(context, placement),
      order.value_or(PipelineOrder::one_f_one_b), warmup == 0 ? 1 : warmup,
      widths.empty() ? DenseI64ArrayAttr()
                     : DenseI64ArrayAttr::get(context, widths));
}

} // namespace partita::dist
