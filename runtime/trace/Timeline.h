//===- Timeline.h - What happened when on a rank -------------- -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Spans of time with names, how communication and computation overlap in them,
// and their file. Plain data: nothing here knows streams or ranks that run.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TRACE_TIMELINE_H
#define PARTITA_TRACE_TIMELINE_H

#include "partita/types.h"

#include <string>
#include <vector>

namespace partita {

/// Something that took time on a rank.
struct Span {
  enum class Kind {
    layer,    ///< the compute stream works for a layer
    kernel,   ///< one kernel, on either stream
    call,     ///< a collective, from its begin to its end
    wait,     ///< the compute stream waits for the comm stream
    commWait, ///< the comm stream waits for the compute stream
    step,     ///< a training step, with what the runtime does around it
    copy,     ///< samples travel to a GPU
    stage,    ///< a pass of a pipeline's stage over a micro-batch
    upload,   ///< a GPU copies from the host arena
    download  ///< a GPU copies to the host arena
  };

  Kind kind = Kind::kernel;
  /// Whether it took place on the comm stream.
  bool onComm = false;
  /// Of a call its label.
  std::string name;
  std::string layer;
  /// "forward", "loss", "backward" or "update".
  std::string section;
  std::int64_t step = 0;
  /// Seconds, on a clock that all spans of a file share.
  double begin = 0;
  double end = 0;

  // Of a call only.
  std::string callKind;
  /// Place in the phase's list of communications; -1 for none.
  int index = -1;

  /// Bytes that this rank has sent in a call, or got in a copy.
  std::int64_t bytes = 0;

  /// In a pipeline, the pass that has issued it; -1 for none.
  int stage = -1;
  std::int64_t microBatch = -1;
};

/// The spans of one rank.
struct Timeline {
  std::int64_t rank = 0;
  /// Its number among the servers; -1 for others.
  std::int64_t server = -1;
  /// Bytes of its arena: by the program's tables, and as its device has them.
  std::int64_t plannedBytes = 0;
  std::int64_t arenaBytes = 0;
  /// How far the times of its device may be off, in nanoseconds.
  std::int64_t clockError = 0;
  std::vector<Span> spans;
  /// Spans that were left out because there were too many.
  std::int64_t dropped = 0;

  /// As bytes, for sending, and back, with times moved by `shift` seconds.
  std::vector<std::byte> pack() const;
  static Timeline unpack(const std::vector<std::byte> &bytes, double shift);
};

/// How the communication of one layer is hidden behind computation.
struct LayerOverlap {
  std::string layer;
  std::int64_t calls = 0;
  std::int64_t bytes = 0;
  /// Seconds in calls, the wait for later ranks included.
  double total = 0;
  /// Those of them in which the compute stream waited.
  double exposed = 0;

  /// The share of the communication that computation hides; 1 without any.
  double hidden() const { return total > 0 ? 1 - exposed / total : 1; }
};

/// The layers that communicate, in the order of their first call. A second of
/// a call is exposed when the compute stream spends it waiting, whatever for:
/// as the comm stream does one call after the other, that is what holds the
/// computation up then. Waits may overlap each other. Calls with a layer of "("
/// and so on are the runtime's own and left out.
std::vector<LayerOverlap> overlapOf(const std::vector<Span> &spans);

/// The sum over layers and ranks, and per layer the sum over ranks, in the
/// order in which layers first appear.
std::vector<LayerOverlap>
sumOverlaps(const std::vector<std::vector<LayerOverlap>> &ranks);
LayerOverlap totalOf(const std::vector<LayerOverlap> &layers);

/// Names of models may hold anything; messages and terminals get printable
/// ASCII, cut to `most` characters.
std::string printable(std::string text, std::size_t most);

/// A table for people: a row per layer and the sum, per rank and step.
std::string overlapTable(const std::vector<LayerOverlap> &layers, int ranks,
                         std::int64_t steps);

/// What a trace says of the run beside its spans.
struct TraceFacts {
  std::string program;
  /// See Program::scheduleHash.
  std::string schedule;
  /// "cpu" or "cuda".
  std::string device;
  std::int64_t threads = 1;
  /// Whether the ranks were threads of one process.
  bool oneProcess = true;
  std::int64_t batch = 0;
};

/// The version of the trace's own members.
constexpr int kTraceVersion = 1;

/// The spans as a file in the Trace Event Format, JSON object form, complete
/// events ("X"): a process per rank, and in it a thread for each stream, for
/// each stream's waits, for the steps and, on GPUs, for samples that travel.
/// `otherData` holds the facts. Format:
/// "Trace Event Format", Nicholas Duca and Dominic Sinnerbrink, Google, 2016.
/// Perfetto and chrome://tracing open it.
std::string traceJson(const std::vector<Timeline> &ranks,
                      const TraceFacts &facts);

} // namespace partita

#endif // PARTITA_TRACE_TIMELINE_H
