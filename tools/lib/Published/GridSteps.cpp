//===- GridSteps.cpp - Steps on grids of processes ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Layer by layer, forward and backward.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/GridSteps.h"

namespace partita::published {

using cost::GridLayer;
using cost::GridUse;
using cost::SimAction;
using cost::SimStream;

double operationsOf(const GridLayer &layer) {
  if (!layer.isConvolution())
    return 2 * layer.weights;
  // Images are square: every weight is used for each pixel of the output.
  double height = layer.outputs / layer.outputRow;
  return 2 * layer.weights * height * height;
}

namespace {

class Program {
public:
  explicit Program(const GridShape &shape) : shape(shape) {
    program.name = "grid";
    program.ranks = shape.grid.ranks();
  }

  cost::SimClass build() {
    for (const GridLayer &layer : shape.layers)
      addForward(layer);
    for (size_t i = shape.layers.size(); i-- > 0;)
      addBackward(shape.layers[i], /*isFirst=*/i == 0);
    for (int64_t event : open)
      mark(SimAction::Kind::wait, SimStream::compute, event);
    return program;
  }

private:
  GridUse useOf(const GridLayer &layer) const {
    return layer.isConvolution() ? shape.convolutions : shape.others;
  }
  double samples() const { return shape.batch / double(shape.grid.pc); }
  const cost::AlphaBeta &word() const { return shape.word; }

  void launch(const GridLayer &layer, const char *what, double times) {
    SimAction action;
    action.seconds = times * operationsOf(layer) * shape.batch /
                     double(shape.grid.ranks()) / shape.operationsPerSecond;
    action.name = what;
    action.layer = layer.name;
    program.step.push_back(std::move(action));
  }

  void mark(SimAction::Kind kind, SimStream stream, int64_t event) {
    SimAction action;
    action.kind = kind;
    action.stream = stream;
    action.event = event;
    action.name = "wait";
    program.step.push_back(std::move(action));
  }

  /// A collective; `isNeeded` where what follows waits for it.
  void call(const GridLayer &layer, const char *what, double seconds,
            bool isNeeded) {
    if (seconds <= 0)
      return;
    int64_t made = events++, ended = events++;
    mark(SimAction::Kind::record, SimStream::compute, made);
    mark(SimAction::Kind::wait, SimStream::comm, made);
    SimAction action;
    action.kind = SimAction::Kind::call;
    action.stream = SimStream::comm;
    action.seconds = seconds;
    action.bytes = 1;
    action.communicator = "grid";
    action.name = what;
    action.layer = layer.name;
    program.step.push_back(std::move(action));
    mark(SimAction::Kind::record, SimStream::comm, ended);
    if (isNeeded)
      mark(SimAction::Kind::wait, SimStream::compute, ended);
    else
      open.push_back(ended);
  }

  /// Rows that a kernel reaches beside a strip, for each sample.
  double halo(double row, int64_t kernel) const {
    int64_t rows = kernel / 2;
    if (shape.grid.pr < 2 || rows == 0)
      return 0;
    return word().message(samples() * row * double(rows));
  }

  void addForward(const GridLayer &layer) {
    if (useOf(layer) == GridUse::domain)
      call(layer, "halo", halo(layer.inputRow, layer.kernelHeight), true);
    launch(layer, "forward", 1);
    if (useOf(layer) == GridUse::model)
      call(layer, "outputs",
           cost::allGather(samples() * layer.outputs, shape.grid.pr, word()),
           true);
  }

  void addBackward(const GridLayer &layer, bool isFirst) {
    GridUse use = useOf(layer);
    if (use == GridUse::domain)
      call(layer, "halo", halo(layer.outputRow, layer.kernelWidth), true);
    launch(layer, "backward", isFirst ? 1 : 2);
    if (use == GridUse::model && !isFirst)
      call(layer, "gradients of inputs",
           cost::allReduce(samples() * layer.inputs, shape.grid.pr, word()),
           true);
    double parts = use == GridUse::model ? double(shape.grid.pr) : 1;
    int64_t ranks = use == GridUse::model ? shape.grid.pc : shape.grid.ranks();
    call(layer, "gradients of weights",
         cost::allReduce(layer.weights / parts, ranks, word()),
         !shape.isOverlapped);
  }

  const GridShape &shape;
  cost::SimClass program;
  int64_t events = 0;
  /// Calls that nothing has waited for.
  std::vector<int64_t> open;
};

} // namespace

cost::SimClass gridStep(const GridShape &shape) {
  return Program(shape).build();
}

double simulatedSeconds(const GridShape &shape) {
  return cost::simulate({gridStep(shape)}).stepSeconds;
}

cost::Grid bestSimulatedGrid(GridShape shape, int64_t ranks) {
  cost::Grid best;
  double least = -1;
  for (int64_t pr = 1; pr <= ranks; ++pr) {
    shape.grid = {pr, ranks / pr};
    if (ranks % pr != 0 || double(shape.grid.pc) > shape.batch)
      continue;
    double seconds = simulatedSeconds(shape);
    if (least < 0 || seconds < least) {
      best = shape.grid;
      least = seconds;
    }
  }
  return best;
}

} // namespace partita::published
