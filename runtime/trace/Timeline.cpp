//===- Timeline.cpp - What happened when on a rank ------------ -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Timeline.h.
//
//===----------------------------------------------------------------------===//

#include "trace/Timeline.h"

#include "base/ServerGroups.h"
#include "io/Json.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <map>

using namespace partita;

//===----------------------------------------------------------------------===//
// Packing
//===----------------------------------------------------------------------===//

// A line of JSON for the rank and one for each span: only one span at a time
// is held as a tree.

template <typename T> static auto fieldsOfRank(T &of) {
  return std::tie(of.rank, of.server, of.plannedBytes, of.arenaBytes,
                  of.clockError, of.dropped);
}

template <typename T> static auto fieldsOfSpan(T &of) {
  return std::tie(of.kind, of.onComm, of.name, of.layer, of.section, of.step,
                  of.begin, of.end, of.callKind, of.index, of.bytes, of.stage,
                  of.microBatch);
}

std::vector<std::byte> Timeline::pack() const {
  std::string text = dumpJson(fieldsOfRank(*this)) + '\n';
  for (const Span &span : spans)
    text += dumpJson(fieldsOfSpan(span)) + '\n';
  auto *bytes = reinterpret_cast<const std::byte *>(text.data());
  return {bytes, bytes + text.size()};
}

Timeline Timeline::unpack(const std::vector<std::byte> &bytes, double shift) {
  std::string_view text(reinterpret_cast<const char *>(bytes.data()),
                        bytes.size());
  auto readLine = [&](auto &...fields) {
    std::size_t end = text.find('\n'), next = 0;
    Json line;
    if (end == text.npos || parseJson(text.substr(0, end), line))
      throw Error("the trace of a rank arrived incomplete");
    (line.at(next++).get_to(fields), ...);
    text.remove_prefix(end + 1);
  };
  Timeline timeline;
  std::apply(readLine, fieldsOfRank(timeline));
  while (!text.empty()) {
    Span &span = timeline.spans.emplace_back();
    std::apply(readLine, fieldsOfSpan(span));
    span.begin += shift;
    span.end += shift;
  }
  return timeline;
}

//===----------------------------------------------------------------------===//
// Overlap
//===----------------------------------------------------------------------===//

namespace {
struct Interval {
  double begin, end;
};
} // namespace

/// The times at which the compute stream waits, in order and apart.
static std::vector<Interval> waitsOf(const std::vector<Span> &spans) {
  std::vector<Interval> waits, apart;
  for (const Span &span : spans)
    if (span.kind == Span::Kind::wait && span.end > span.begin)
      waits.push_back({span.begin, span.end});
  std::sort(
      waits.begin(), waits.end(),
      [](const Interval &a, const Interval &b) { return a.begin < b.begin; });
  for (const Interval &wait : waits) {
    if (!apart.empty() && wait.begin <= apart.back().end)
      apart.back().end = std::max(apart.back().end, wait.end);
    else
      apart.push_back(wait);
  }
  return apart;
}

/// Seconds of [begin, end) that lie in one of the intervals.
static double common(double begin, double end,
                     const std::vector<Interval> &intervals) {
  double seconds = 0;
  auto first = std::lower_bound(intervals.begin(), intervals.end(), begin,
                                [](const Interval &interval, double time) {
                                  return interval.end < time;
                                });
  for (auto it = first; it != intervals.end() && it->begin < end; ++it)
    seconds +=
        std::max(0.0, std::min(end, it->end) - std::max(begin, it->begin));
  return seconds;
}

/// The row that a call belongs to: its layer, or the first part of its label.
static std::string rowOf(const Span &call) {
  if (!call.layer.empty())
    return call.layer;
  return call.name.substr(0, call.name.find(':'));
}

static void add(LayerOverlap &row, const LayerOverlap &more) {
  row.calls += more.calls;
  row.bytes += more.bytes;
  row.total += more.total;
  row.exposed += more.exposed;
}

std::vector<LayerOverlap> partita::overlapOf(const std::vector<Span> &spans) {
  std::vector<Interval> waits = waitsOf(spans);
  std::vector<LayerOverlap> rows;
  for (const Span &span : spans)
    if (span.kind == Span::Kind::call && !span.layer.starts_with('('))
      rows.push_back({rowOf(span), 1, span.bytes, span.end - span.begin,
                      common(span.begin, span.end, waits)});
  return sumOverlaps({rows});
}

std::vector<LayerOverlap>
partita::sumOverlaps(const std::vector<std::vector<LayerOverlap>> &ranks) {
  std::vector<LayerOverlap> rows;
  std::map<std::string, std::size_t> places;
  for (const std::vector<LayerOverlap> &rank : ranks)
    for (const LayerOverlap &row : rank) {
      auto [it, isNew] = places.emplace(row.layer, rows.size());
      if (isNew)
        rows.push_back({row.layer});
      add(rows[it->second], row);
    }
  return rows;
}

LayerOverlap partita::totalOf(const std::vector<LayerOverlap> &layers) {
  LayerOverlap sum{"all"};
  for (const LayerOverlap &row : layers)
    add(sum, row);
  return sum;
}

std::string partita::printable(std::string text, std::size_t most) {
  if (text.size() > most)
    text = text.substr(0, most - 3) + "...";
  for (char &c : text)
    if (c < ' ' || c > '~')
      c = '?';
  return text;
}

std::string partita::overlapTable(const std::vector<LayerOverlap> &layers,
                                  int ranks, std::int64_t steps) {
  constexpr std::size_t kWidest = 40;
  std::size_t width = 5;
  for (const LayerOverlap &row : layers)
    width = std::max(width, printable(row.layer, kWidest).size());
  std::string text = "communication per rank and step, mean of " +
                     std::to_string(ranks) + (ranks == 1 ? " rank" : " ranks") +
                     " and " + std::to_string(steps) +
                     (steps == 1 ? " step" : " steps") + ", measured\n";
  char line[320];
  std::snprintf(line, sizeof(line), "  %-*s %11s %12s %11s %11s %9s\n",
                int(width), "layer", "collectives", "bytes", "total ms",
                "exposed ms", "hidden %");
  text += line;
  double share =
      1.0 / (double(ranks) * double(std::max<std::int64_t>(steps, 1)));
  auto row = [&](const LayerOverlap &layer) {
    std::snprintf(line, sizeof(line),
                  "  %-*s %11.4g %12.0f %11.3f %11.3f %9.1f\n", int(width),
                  printable(layer.layer, kWidest).c_str(),
                  double(layer.calls) * share, double(layer.bytes) * share,
                  1e3 * layer.total * share, 1e3 * layer.exposed * share,
                  100 * layer.hidden());
    text += line;
  };
  for (const LayerOverlap &layer : layers)
    row(layer);
  row(totalOf(layers));
  std::snprintf(line, sizeof(line),
                "overlap efficiency  %.1f %% of the communication time is "
                "hidden behind computation, measured\n",
                100 * totalOf(layers).hidden());
  return text + line;
}

//===----------------------------------------------------------------------===//
// The file
//===----------------------------------------------------------------------===//

/// The threads of a rank's process in the file.
static constexpr const char *kTracks[] = {"compute",
                                          "comm",
                                          "compute waits for comm",
                                          "comm waits for compute",
                                          "steps",
                                          "samples to the GPU",
                                          "uploads",
                                          "downloads"};
/// The tracks from this one on are for copies, and named only if they have any.
static constexpr int kFirstCopyTrack = 5;

/// Category and track, in the order of Span::Kind.
static constexpr std::pair<const char *, int> kSpanKinds[] = {
    {"layer", 0}, {"kernel", 0}, {"communication", 1}, {"wait", 2},
    {"wait", 3},  {"step", 4},   {"copy", 5},          {"stage", 4},
    {"copy", 6},  {"copy", 7}};

static Json eventOf(const Span &span, std::int64_t rank, double origin) {
  auto [category, track] = kSpanKinds[int(span.kind)];
  Json args = {{"step", span.step}};
  if (!span.section.empty())
    args["phase"] = span.section;
  if (!span.layer.empty())
    args["layer"] = span.layer;
  if (span.stage >= 0)
    args.update({{"stage", span.stage}, {"micro_batch", span.microBatch}});
  if (span.kind == Span::Kind::call)
    args.update({{"kind", span.callKind}, {"call", span.index}});
  if (span.kind == Span::Kind::call || track >= kFirstCopyTrack)
    args["bytes"] = span.bytes;
  return {{"ph", "X"},
          {"name", span.name},
          {"cat", category},
          {"pid", rank},
          {"tid", track == 0 && span.onComm ? 1 : track},
          {"ts", std::round(1e9 * (span.begin - origin)) / 1e3},
          {"dur", std::round(1e9 * (span.end - span.begin)) / 1e3},
          {"args", std::move(args)}};
}

std::string partita::traceJson(const std::vector<Timeline> &ranks,
                               const TraceFacts &facts) {
  Json other = {{"program", facts.program},
                {"version", kTraceVersion},
                {"schedule", facts.schedule},
                {"device", facts.device},
                {"ranks", ranks.size()},
                {"ranks_are", facts.oneProcess ? "threads" : "processes"},
                {"threads_per_rank", facts.threads},
                {"batch", facts.batch}};
  // Times count from the first span: doubles keep nanoseconds then.
  double origin = INFINITY;
  for (const Timeline &rank : ranks) {
    other["planned_arena_bytes"] += rank.plannedBytes;
    other["arena_bytes"] += rank.arenaBytes;
    other["clock_error_ns"] += rank.clockError;
    other["dropped_spans"] += rank.dropped;
    for (const Span &span : rank.spans)
      origin = std::min(origin, span.begin);
  }

  // There may be millions of events, too many for one tree.
  std::string text = R"({"displayTimeUnit":"ms","otherData":)" +
                     dumpJson(other) + R"(,"traceEvents":[)";
  auto append = [&](const Json &event) {
    text += (text.back() == '[' ? "\n" : ",\n") + dumpJson(event);
  };
  for (const Timeline &rank : ranks) {
    auto name = [&](const char *what, std::size_t track,
                    const std::string &as) {
      append({{"ph", "M"},
              {"name", what},
              {"pid", rank.rank},
              {"tid", track},
              {"args", {{"name", as}}}});
    };
    name("process_name", 0, rankName(rank.rank, rank.server));
    for (int track = 0; track < int(std::size(kTracks)); ++track)
      if (track < kFirstCopyTrack ||
          std::any_of(
              rank.spans.begin(), rank.spans.end(),
              [&](const Span &span) {
                return kSpanKinds[int(span.kind)].second == track;
              }))
        name("thread_name", track, kTracks[track]);
    for (const Span &span : rank.spans)
      append(eventOf(span, rank.rank, origin));
  }
  return text + "\n]}\n";
}
