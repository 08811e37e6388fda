//===- TraceEvents.h - A timeline for Perfetto ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_TRACEEVENTS_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_TRACEEVENTS_H

#include "runtime/io/Json.h"
#include "llvm/Support/raw_ostream.h"

namespace partita::cost {

/// Prints Chrome's trace events one at a time, since a timeline may have
/// millions. The destructor ends the file.
class TraceEvents {
public:
  explicit TraceEvents(llvm::raw_ostream &os);
  TraceEvents(const TraceEvents &) = delete;
  TraceEvents &operator=(const TraceEvents &) = delete;
  ~TraceEvents();

  void nameProcess(int64_t process, std::string_view name);
  void nameLane(int64_t process, int64_t lane, std::string_view name);

  /// What is empty or 0 is left out.
  struct Details {
    std::string_view section, layer;
    double bytes = 0;
    std::string_view category = {};
    std::optional<int64_t> step = std::nullopt;
  };
  void addSpan(int64_t process, int64_t lane, std::string_view name,
               double begin, double seconds, const Details &details);

private:
  void addName(const char *kind, int64_t process, int64_t lane,
               std::string_view name);
  void add(const Json &event);

  llvm::raw_ostream &os;
  bool isFirst = true;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_TRACEEVENTS_H
