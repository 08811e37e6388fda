//===- Trace.cpp - What a run has recorded --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// On LLVM's JSON parser, which calls itself for each level of nesting: the
// depth is looked at first.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Compare/Trace.h"
#include "passes/Analysis/Cost/JsonDepth.h"
#include "llvm/ADT/StringSwitch.h"
#include "llvm/ADT/Twine.h"
#include "llvm/Support/Error.h"
#include "llvm/Support/JSON.h"
#include <cmath>

namespace partita::compare {

namespace {

using llvm::StringRef;
using llvm::Twine;
namespace json = llvm::json;

constexpr size_t kLargestFile = size_t(1) << 30;
constexpr int kDeepest = 16;
constexpr int64_t kVersion = 1, kMostRanks = 1 << 20;

class Reader {
public:
  Reader(StringRef name, std::string &error) : error(error) {
    trace.name = name.str();
  }

  std::optional<Trace> read(const json::Value &root) {
    const json::Object *object = root.getAsObject();
    const json::Object *facts =
        object ? object->getObject("otherData") : nullptr;
    const json::Array *events =
        object ? object->getArray("traceEvents") : nullptr;
    if (!facts || !events) {
      fail("has no 'otherData' and 'traceEvents'; expected what a program "
           "writes with --trace");
      return std::nullopt;
    }
    readFacts(*facts);
    for (const json::Value &event : *events) {
      if (!error.empty())
        return std::nullopt;
      readEvent(event);
    }
    if (!error.empty())
      return std::nullopt;
    return std::move(trace);
  }

private:
  void fail(const Twine &what) {
    if (error.empty())
      error = (trace.name + ": " + what).str();
  }

  std::string text(const json::Object &object, StringRef key) {
    if (std::optional<StringRef> value = object.getString(key))
      return value->str();
    fail("has no text '" + key + "' in 'otherData'");
    return "";
  }

  int64_t number(const json::Object &object, StringRef key, int64_t low,
                 int64_t high) {
    std::optional<int64_t> value = object.getInteger(key);
    if (value && *value >= low && *value <= high)
      return *value;
    fail("'" + key + "' in 'otherData' is " +
         (value ? Twine(*value) : Twine("missing")) + ", expected " +
         Twine(low) + " to " + Twine(high));
    return low;
  }

  std::vector<int64_t> numbers(const json::Object &object, StringRef key) {
    std::vector<int64_t> values;
    if (const json::Array *list = object.getArray(key))
      for (const json::Value &value : *list)
        if (std::optional<int64_t> number = value.getAsInteger())
          values.push_back(*number);
    if (int64_t(values.size()) != trace.ranks)
      fail("'" + key + "' in 'otherData' has " + Twine(values.size()) +
           " numbers, expected one for each of " + Twine(trace.ranks) +
           " ranks");
    return values;
  }

  void readFacts(const json::Object &facts) {
    std::optional<int64_t> version = facts.getInteger("version");
    if (!version || *version != kVersion)
      return fail((version ? "is of version " + Twine(*version)
                           : Twine("names no version")) +
                  ", expected a trace of version " + Twine(kVersion) +
                  "; compile the program again with this Partita and run it "
                  "with --trace");
    trace.program = text(facts, "program");
    trace.schedule = text(facts, "schedule");
    trace.device = text(facts, "device");
    trace.ranksAre = text(facts, "ranks_are");
    trace.ranks = number(facts, "ranks", 1, kMostRanks);
    trace.threads = number(facts, "threads_per_rank", 1, kMostRanks);
    trace.batch = number(facts, "batch", 1, int64_t(1) << 40);
    trace.plannedBytes = numbers(facts, "planned_arena_bytes");
    trace.arenaBytes = numbers(facts, "arena_bytes");
    trace.droppedSpans = numbers(facts, "dropped_spans");
    trace.spans.resize(size_t(trace.ranks));
  }

  /// Names of processes and threads have no times and are left out.
  void readEvent(const json::Value &value) {
    const json::Object *event = value.getAsObject();
    if (!event)
      return fail("holds an event that is no object");
    if (event->getString("ph").value_or("") != "X")
      return;
    TraceSpan span;
    StringRef category = event->getString("cat").value_or("");
    int64_t track = event->getInteger("tid").value_or(0);
    constexpr int64_t kCommTrack = 1, kCommWaitTrack = 3;
    span.onComm = track == kCommTrack || track == kCommWaitTrack;
    if (category == "wait")
      span.kind =
          span.onComm ? TraceSpan::Kind::commWait : TraceSpan::Kind::wait;
    else
      span.kind = llvm::StringSwitch<TraceSpan::Kind>(category)
                      .Case("step", TraceSpan::Kind::step)
                      .Case("layer", TraceSpan::Kind::layer)
                      .Case("communication", TraceSpan::Kind::call)
                      .Case("copy", TraceSpan::Kind::copy)
                      .Default(TraceSpan::Kind::kernel);
    span.name = event->getString("name").value_or("").str();
    std::optional<double> begin = event->getNumber("ts"),
                          length = event->getNumber("dur");
    const json::Object *args = event->getObject("args");
    std::optional<int64_t> step =
        args ? args->getInteger("step") : std::nullopt;
    span.rank = event->getInteger("pid").value_or(-1);
    bool isSound = begin && length && std::isfinite(*begin) &&
                   std::isfinite(*length) && *length >= 0 && step;
    if (!isSound || span.rank < 0 || span.rank >= trace.ranks)
      return fail("holds an event '" + StringRef(span.name).take_front(80) +
                  "' without its rank, step, 'ts' and 'dur'");
    span.step = *step;
    span.begin = *begin / 1e6;
    span.end = (*begin + *length) / 1e6;
    span.layer = args->getString("layer").value_or("").str();
    span.section = args->getString("phase").value_or("").str();
    span.callKind = args->getString("kind").value_or("").str();
    span.call = args->getInteger("call").value_or(-1);
    span.bytes = args->getNumber("bytes").value_or(0);
    trace.spans[size_t(span.rank)].push_back(std::move(span));
  }

  std::string &error;
  Trace trace;
};

} // namespace

std::optional<Trace> readTrace(StringRef text, StringRef name,
                               std::string &error) {
  error.clear();
  if (text.size() > kLargestFile)
    error = (name + ": has " + Twine(text.size()) +
             " bytes, expected a trace of at most 1 GiB; use a smaller "
             "--trace-steps")
                .str();
  else if (cost::nestsDeeperThan(text, kDeepest))
    error = (name + ": lists lie in each other more than " + Twine(kDeepest) +
             " deep, expected what a program writes with --trace")
                .str();
  if (!error.empty())
    return std::nullopt;
  llvm::Expected<json::Value> root = json::parse(text);
  if (!root) {
    error = (name + ": this is no JSON: " + llvm::toString(root.takeError()) +
             "; a run that was stopped may have left a part of a file")
                .str();
    return std::nullopt;
  }
  return Reader(name, error).read(*root);
}

} // namespace partita::compare
