//===- StepTimeline.cpp - steps as timelines ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/StepTimeline.h"
#include "tools/reports/Compare/Alignment.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

using namespace partita::report;
using llvm::formatv;
using partita::compare::TraceSpan;
using partita::cost::SimSpan;

namespace partita::sweep {

namespace {

constexpr const char *kSpanCategories[] = {
    "forward", "loss", "backward", "update", "communication", "waiting"};
constexpr size_t kCommunicating = 4, kWaiting = 5;

/// Returns a timeline without lanes, and the number of classes to draw.
std::pair<Timeline, size_t> beginTimeline(std::string title, std::string note,
                                          size_t classes) {
  constexpr size_t kMostClasses = 6;
  Timeline timeline{std::move(title), std::move(note)};
  timeline.categories = {std::begin(kSpanCategories),
                         std::end(kSpanCategories)};
  if (classes > kMostClasses)
    timeline.note +=
        formatv(" The first {0} of {1} classes.", kMostClasses, classes);
  return {timeline, std::min(classes, kMostClasses)};
}

/// Appends lanes in the order of SimSpan::Lane, and returns the first.
size_t addLanes(Timeline &timeline, const std::string &group, bool hasCopies) {
  size_t first = timeline.lanes.size();
  for (const char *name : {"computing", "communicating", "waiting"})
    timeline.lanes.push_back({group, name});
  if (hasCopies)
    for (const char *name : {"uploading", "downloading"})
      timeline.lanes.push_back({group, name});
  return first;
}

void drawSpan(Timeline &timeline, size_t firstLane, const SimSpan &span) {
  Span drawn;
  drawn.lane = firstLane + size_t(span.lane);
  drawn.begin = span.isTransfer ? span.met : span.begin;
  drawn.end = span.end;
  bool waits = span.lane == SimSpan::Lane::wait;
  bool sends = span.bytes > 0 || span.isTransfer;
  auto section = llvm::find(timeline.categories, span.section);
  if (waits || sends)
    drawn.category = waits ? kWaiting : kCommunicating;
  else if (section != timeline.categories.end())
    drawn.category = size_t(section - timeline.categories.begin());
  bool isLaunch = !sends && !waits && !span.layer.empty();
  // People know their layers, and not the kernels.
  drawn.name = isLaunch ? span.layer : span.name;
  std::vector<std::string> detail;
  if (isLaunch)
    detail.push_back(span.name);
  else if (!span.layer.empty() && span.layer != span.name)
    detail.push_back(span.layer);
  if (!span.section.empty())
    detail.push_back(span.section);
  if (span.bytes > 0)
    detail.push_back(formatBytes(span.bytes));
  drawn.detail = llvm::join(detail, ", ");
  timeline.spans.push_back(std::move(drawn));
}

void addSimulated(Timeline &timeline, const std::string &group,
                  const cost::Simulation &simulation, size_t inClass) {
  size_t first =
      addLanes(timeline, group, simulation.copies[inClass].bytes() > 0);
  for (const SimSpan &span : simulation.spans)
    if (span.inClass == inClass && !span.isMean)
      drawSpan(timeline, first, span);
}

/// `begin` is the time on the trace's clock that becomes 0.
void addMeasured(Timeline &timeline, const std::string &group,
                 const cost::SimClass &program, const compare::Trace &trace,
                 int64_t step, double begin) {
  size_t first = addLanes(timeline, group, /*hasCopies=*/false);
  int64_t rank = program.members.front();
  // Kernels that cannot be aligned keep the runtime's names.
  compare::KernelActions actions;
  llvm::consumeError(alignStep(program, trace, rank, step, actions));
  using Kind = TraceSpan::Kind;
  for (Kind kind : {Kind::kernel, Kind::call, Kind::wait})
    for (const TraceSpan *measured : trace.select(rank, step, kind)) {
      SimSpan span;
      span.lane = kind == Kind::wait ? SimSpan::Lane::wait
                  : kind == Kind::call || measured->onComm
                      ? SimSpan::Lane::comm
                      : SimSpan::Lane::compute;
      span.begin = span.met = measured->begin - begin;
      span.end = measured->end - begin;
      span.bytes = measured->bytes;
      span.isTransfer = kind == Kind::call;
      auto takeNames = [&](const auto &from) {
        span.name = from.name;
        span.layer = from.layer;
        span.section = from.section;
      };
      if (auto action = actions.find(measured); action != actions.end())
        takeNames(program.step[action->second]);
      else
        takeNames(*measured);
      drawSpan(timeline, first, span);
    }
}

} // namespace

Timeline simulatedTimeline(const std::vector<cost::SimClass> &classes,
                           const cost::Simulation &simulation) {
  auto [timeline, shown] = beginTimeline(
      "One step",
      "Ranks of a class run the same program. Work beyond the end "
      "of the step overlaps the next step.",
      classes.size());
  timeline.origin = Origin::simulated;
  if (simulation.period > 1)
    timeline.note +=
        formatv(" Steps differ; this is the mean of {0}.", simulation.period);
  for (size_t i = 0; i < shown; ++i)
    addSimulated(timeline,
                 formatv("class {0}, {1} rank{2}", classes[i].name,
                         classes[i].ranks, classes[i].ranks == 1 ? "" : "s"),
                 simulation, i);
  timeline.mark = simulation.stepSeconds;
  timeline.markName = "end of the step";
  return timeline;
}

Timeline comparedTimeline(const std::vector<cost::SimClass> &classes,
                          const cost::Simulation &simulation,
                          const compare::Trace &trace, int64_t step) {
  auto [timeline, shown] = beginTimeline(
      "Measured and simulated step",
      formatv("Step {0} took a typical time. One rank stands for all that run "
              "the same program.",
              step),
      classes.size());
  timeline.origin = Origin::measured;
  if (trace.device == "cuda")
    timeline.note += " On GPUs, measured kernels have the times at which the "
                     "host launched them.";
  auto stepOf = [&](int64_t rank) {
    auto spans = trace.select(rank, step, TraceSpan::Kind::step);
    return spans.empty() ? TraceSpan() : *spans.front();
  };
  for (size_t i = 0; i < shown; ++i) {
    int64_t rank = classes[i].members.front();
    addMeasured(timeline,
                formatv("rank {0}, measured: {1}", rank,
                        formatSeconds(stepOf(rank).seconds())),
                classes[i], trace, step, stepOf(0).begin);
    addSimulated(timeline,
                 formatv("rank {0}, simulated: {1}", rank,
                         formatSeconds(simulation.stepSeconds)),
                 simulation, i);
  }
  timeline.mark = stepOf(0).seconds();
  timeline.markName = "end of the measured step";
  return timeline;
}

} // namespace partita::sweep
