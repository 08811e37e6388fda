//===- TraceEvents.cpp - A timeline for Perfetto --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/TraceEvents.h"
#include <nlohmann/json.hpp>

namespace partita::cost {

TraceEvents::TraceEvents(llvm::raw_ostream &os) : os(os) {
  os << R"({"displayTimeUnit":"ms","traceEvents":[)";
}

TraceEvents::~TraceEvents() { os << "]}\n"; }

void TraceEvents::add(const Json &event) {
  os << (std::exchange(isFirst, false) ? "" : ",") << dumpJson(event);
}

void TraceEvents::addName(const char *kind, int64_t process, int64_t lane,
                          std::string_view name) {
  add({{"ph", "M"},
       {"name", kind},
       {"pid", process},
       {"tid", lane},
       {"args", {{"name", name}}}});
}

void TraceEvents::nameProcess(int64_t process, std::string_view name) {
  addName("process_name", process, 0, name);
}

void TraceEvents::nameLane(int64_t process, int64_t lane,
                           std::string_view name) {
  addName("thread_name", process, lane, name);
}

void TraceEvents::addSpan(int64_t process, int64_t lane, std::string_view name,
                          double begin, double seconds,
                          const Details &details) {
  Json event = {{"ph", "X"}, {"name", name}};
  if (!details.category.empty())
    event["cat"] = details.category;
  event["pid"] = process;
  event["tid"] = lane;
  event["ts"] = 1e6 * begin;
  event["dur"] = 1e6 * seconds;
  Json &args = event["args"] = Json::object();
  if (details.step)
    args["step"] = *details.step;
  if (!details.section.empty())
    args["phase"] = details.section;
  if (!details.layer.empty())
    args["layer"] = details.layer;
  if (details.bytes > 0)
    args["bytes"] = int64_t(details.bytes);
  add(event);
}

} // namespace partita::cost
