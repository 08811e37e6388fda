//===- Trace.cpp - the trace of a run -------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Compare/Trace.h"
#include "runtime/io/Json.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringSwitch.h"
#include "llvm/Support/FormatVariadic.h"
#include <cmath>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

using llvm::formatv;
using llvm::StringRef;

namespace partita::compare {

static std::string textOf(const Json &object, const char *key) {
  return stringOrEmpty(memberOf(object, key));
}

static double numberOf(const Json &object, const char *key, double otherwise) {
  const Json &value = memberOf(object, key);
  return value.is_number() ? value.get<double>() : otherwise;
}

/// This and the functions below return what is wrong, or "".
static std::string readFacts(const Json &facts, Trace &trace) {
  constexpr int64_t kVersion = 1, kMostRanks = 1 << 20;
  std::optional<int64_t> version = integerOf(memberOf(facts, "version"));
  if (version != kVersion)
    return formatv("{0}, expected a trace of version {1}; compile the program "
                   "again with this Partita and run it with --trace",
                   version ? "is of version " + std::to_string(*version)
                           : "names no version",
                   kVersion);
  for (auto [key, text] : {std::pair("program", &trace.program),
                           {"schedule", &trace.schedule},
                           {"device", &trace.device},
                           {"ranks_are", &trace.ranksAre}}) {
    if (!memberOf(facts, key).is_string())
      return formatv("has no text '{0}' in 'otherData'", key);
    *text = textOf(facts, key);
  }
  for (auto [key, count, most] :
       {std::tuple("ranks", &trace.ranks, kMostRanks),
        {"threads_per_rank", &trace.threads, kMostRanks},
        {"batch", &trace.batch, int64_t(1) << 40}}) {
    std::optional<int64_t> value = integerOf(memberOf(facts, key));
    if (!value || *value < 1 || *value > most)
      return formatv("'{0}' in 'otherData' is {1}, expected 1 to {2}", key,
                     value ? std::to_string(*value) : "missing", most);
    *count = *value;
  }
  for (auto [key, list] :
       {std::pair("planned_arena_bytes", &trace.plannedBytes),
        {"arena_bytes", &trace.arenaBytes},
        {"dropped_spans", &trace.droppedSpans}}) {
    if (const Json &values = memberOf(facts, key); values.is_array())
      for (const Json &value : values)
        if (std::optional<int64_t> number = integerOf(value))
          list->push_back(*number);
    if (int64_t(list->size()) != trace.ranks)
      return formatv("'{0}' in 'otherData' has {1} numbers, expected one for "
                     "each of {2} ranks",
                     key, list->size(), trace.ranks);
  }
  trace.spans.resize(size_t(trace.ranks));
  return "";
}

static std::string readEvent(const Json &event, Trace &trace) {
  using Kind = TraceSpan::Kind;
  constexpr int64_t kCommTrack = 1, kCommWaitTrack = 3;
  if (!event.is_object())
    return "holds an event that is no object";
  // Names of processes and threads have no times.
  // The span of a stage only frames those of its layers.
  if (textOf(event, "ph") != "X" || textOf(event, "cat") == "stage")
    return "";
  const Json &args = memberOf(event, "args");
  std::optional<int64_t> track = integerOf(memberOf(event, "tid")),
                         step = integerOf(memberOf(args, "step"));
  TraceSpan span;
  span.onComm = track == kCommTrack || track == kCommWaitTrack;
  span.kind = llvm::StringSwitch<Kind>(textOf(event, "cat"))
                  .Case("wait", span.onComm ? Kind::commWait : Kind::wait)
                  .Case("step", Kind::step)
                  .Case("layer", Kind::layer)
                  .Case("communication", Kind::call)
                  .Case("copy", Kind::copy)
                  .Default(Kind::kernel);
  span.name = textOf(event, "name");
  span.rank = integerOf(memberOf(event, "pid")).value_or(-1);
  double begin = numberOf(event, "ts", NAN),
         length = numberOf(event, "dur", -1);
  if (!step || !std::isfinite(begin + length) || length < 0 || span.rank < 0 ||
      span.rank >= trace.ranks)
    return "holds an event '" + span.name.substr(0, 80) +
           "' without its rank, step, 'ts' and 'dur'";
  span.step = *step;
  span.begin = begin / 1e6;
  span.end = (begin + length) / 1e6;
  span.layer = textOf(args, "layer");
  span.section = textOf(args, "phase");
  span.call = integerOf(memberOf(args, "call")).value_or(-1);
  span.bytes = numberOf(args, "bytes", 0);
  trace.spans[size_t(span.rank)].push_back(std::move(span));
  return "";
}

static std::string readText(StringRef text, Trace &trace) {
  constexpr JsonLimits kLimits{/*depth=*/16, /*bytes=*/size_t(1) << 30};
  if (text.size() > kLimits.bytes)
    return formatv("has {0} bytes, expected a trace of at most 1 GiB; use a "
                   "smaller --trace-steps",
                   text.size());
  Json root;
  if (std::optional<JsonError> wrong = parseJson(text, root, kLimits))
    return "at " + wrong->str() +
           "; a run that was killed may have left an incomplete file";
  const Json &facts = memberOf(root, "otherData"),
             &events = memberOf(root, "traceEvents");
  if (!facts.is_object() || !events.is_array())
    return "has no 'otherData' and 'traceEvents'; expected what a program "
           "writes with --trace";
  std::string error = readFacts(facts, trace);
  for (size_t i = 0; error.empty() && i < events.size(); ++i)
    error = readEvent(events[i], trace);
  return error;
}

/// An evaluation numbers its batches from 1, so its spans may have the numbers
/// of training steps. Its kernels lie outside those steps, though. The
/// communication of a step may outlast it, but ends before an evaluation.
static void dropEvaluations(std::vector<TraceSpan> &spans) {
  std::map<int64_t, std::pair<double, double>> steps;
  for (const TraceSpan &span : spans)
    if (span.kind == TraceSpan::Kind::step)
      steps[span.step] = {span.begin, span.end};
  std::set<double> evaluating = {HUGE_VAL};
  for (const TraceSpan &span : spans)
    if (span.kind == TraceSpan::Kind::kernel && !span.onComm)
      if (auto own = steps.find(span.step); own == steps.end() ||
                                            span.end < own->second.first ||
                                            span.begin > own->second.second)
        evaluating.insert(span.begin);
  llvm::erase_if(spans, [&](const TraceSpan &span) {
    auto own = steps.find(span.step);
    return own != steps.end() &&
           (span.end < own->second.first ||
            span.begin >= *evaluating.lower_bound(own->second.second));
  });
}

llvm::Expected<Trace> readTrace(StringRef text, StringRef name) {
  Trace trace;
  trace.name = name;
  if (std::string error = readText(text, trace); !error.empty())
    return llvm::createStringError(name + ": " + error);
  llvm::for_each(trace.spans, dropEvaluations);
  return trace;
}

std::vector<const TraceSpan *> Trace::select(int64_t rank, int64_t step,
                                             TraceSpan::Kind kind) const {
  std::vector<const TraceSpan *> found;
  for (const TraceSpan &span : spans[size_t(rank)])
    if (span.step == step && span.kind == kind)
      found.push_back(&span);
  llvm::stable_sort(found,
                    [](auto *a, auto *b) { return a->begin < b->begin; });
  return found;
}

} // namespace partita::compare
