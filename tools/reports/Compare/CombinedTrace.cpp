//===- CombinedTrace.cpp - Simulated and measured lanes side by side ------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Chrome trace events; kernels take the names of their launches.
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "passes/Analysis/Simulator/TraceEvents.h"
#include "tools/reports/Compare/Alignment.h"
#include "tools/reports/Compare/Comparison.h"
#include "llvm/ADT/STLExtras.h"
#include <map>

using namespace mlir;
using namespace partita::cost;
using llvm::StringRef;

namespace partita::compare {

namespace {

/// The lanes of a rank, in the order in which they are shown.
enum Lane : int64_t {
  computeLane,
  commLane,
  waitLane,
  commWaitLane,
  stepLane,
  copyLane
};
constexpr const char *kLanes[] = {"compute",
                                  "comm",
                                  "compute waits for comm",
                                  "comm waits for compute",
                                  "steps",
                                  "samples to the GPU"};

class Writer {
public:
  Writer(ModuleOp module, const std::vector<SimClass> &classes,
         const Simulation &simulation, const Trace &trace,
         llvm::raw_ostream &os)
      : classes(classes), simulation(simulation), trace(trace), events(os),
        classOf(size_t(trace.ranks)) {
    for (auto [c, classOp] : llvm::enumerate(module.getOps<spmd::ClassOp>()))
      for (int64_t rank : classOp.getRanks())
        if (rank < trace.ranks)
          classOf[size_t(rank)] = c;
  }

  void write() {
    for (int64_t rank = 0; rank < trace.ranks; ++rank) {
      name(2 * rank, "rank " + std::to_string(rank) + ", measured");
      name(2 * rank + 1, "rank " + std::to_string(rank) + " (class " +
                             classes[classOf[size_t(rank)]].name +
                             "), simulated");
      writeMeasured(rank);
      writeSimulated(rank);
    }
  }

private:
  void name(int64_t pid, StringRef text) {
    events.nameProcess(pid, text);
    for (auto [lane, title] : llvm::enumerate(kLanes))
      if (int64_t(lane) != copyLane || trace.device == "cuda")
        events.nameLane(pid, int64_t(lane), title);
  }

  static int64_t laneOf(const TraceSpan &span) {
    switch (span.kind) {
    case TraceSpan::Kind::step:
      return stepLane;
    case TraceSpan::Kind::wait:
      return waitLane;
    case TraceSpan::Kind::commWait:
      return commWaitLane;
    case TraceSpan::Kind::call:
      return commLane;
    case TraceSpan::Kind::copy:
      return copyLane;
    case TraceSpan::Kind::layer:
    case TraceSpan::Kind::kernel:
      return span.onComm ? commLane : computeLane;
    }
    return computeLane;
  }

  void writeMeasured(int64_t rank) {
    const SimClass &program = classes[classOf[size_t(rank)]];
    // Kernels that cannot be aligned keep the runtime's names.
    KernelActions actions;
    for (const TraceSpan &span : trace.spans[size_t(rank)])
      if (span.kind == TraceSpan::Kind::step)
        llvm::consumeError(alignStep(program, trace, rank, span.step, actions));
    for (const TraceSpan &span : trace.spans[size_t(rank)]) {
      // Layers hold their kernels, which are shown.
      if (span.kind == TraceSpan::Kind::layer && !actions.empty())
        continue;
      auto it = actions.find(&span);
      const SimAction *action =
          it == actions.end() ? nullptr : &program.step[it->second];
      events.addSpan(2 * rank, laneOf(span), action ? action->name : span.name,
                     span.begin, span.seconds(),
                     {action ? action->section : span.section,
                      action ? action->layer : span.layer, span.bytes,
                      "measured", span.step});
    }
  }

  /// The simulated step, at the begin of each measured one.
  void writeSimulated(int64_t rank) {
    for (const TraceSpan &step : trace.spans[size_t(rank)]) {
      if (step.kind != TraceSpan::Kind::step)
        continue;
      events.addSpan(2 * rank + 1, stepLane, step.name, step.begin,
                     simulation.stepSeconds,
                     {"", "", 0, "simulated", step.step});
      for (const SimSpan &span : simulation.spans)
        if (span.inClass == classOf[size_t(rank)] && !span.isMean &&
            !span.isCopy())
          events.addSpan(
              2 * rank + 1, int64_t(span.lane), span.name,
              step.begin + span.begin, span.end - span.begin,
              {span.section, span.layer, span.bytes, "simulated", step.step});
    }
  }

  const std::vector<SimClass> &classes;
  const Simulation &simulation;
  const Trace &trace;
  TraceEvents events;
  std::vector<size_t> classOf;
};

} // namespace

void printCombinedTrace(ModuleOp module, const std::vector<SimClass> &classes,
                        const Simulation &simulation, const Trace &trace,
                        llvm::raw_ostream &os) {
  Writer(module, classes, simulation, trace, os).write();
}

} // namespace partita::compare
