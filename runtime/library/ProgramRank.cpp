//===- ProgramRank.cpp - One rank of a training program -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/ProgramRank.h"

#include "base/Averages.h"
#include "base/Replicas.h"
#include "library/Errors.h"
#include "step/Agreement.h"
#include "step/LabelRules.h"
#include "step/Shards.h"

#include <cmath>

namespace partita::library {

void ProgramRank::load(const WeightSource &source) {
  written.emplace(program, *rank);
  guard.emplace(program, *rank);
  loadVariables(program, source.open(program), *rank, share.threads,
                /*showsProgress=*/false);
}

void ProgramRank::start(const PartitaOptions &options) {
  rank->seed = options.seed;
  rank->scheduleRow["lr"] = program.hyper.lr;
  // It copies nothing, and only knows which ranks have the current state.
  snapshot.emplace(program, *rank, emitted->ownedShards(), Keeping::first,
                   *world);
  snapshot->leaveInPlace();
  if (hasAverages(program))
    average.emplace(program, *rank, emitted->ownedShards(), *world);
}

void ProgramRank::write(const ListedTensor &variable, const ArrayView &array) {
  for (const Variable &each : program.variables)
    if (isWritable(each) && nameInFiles(each) == variable.name)
      writeVariable(program, each, array, *rank);
  isStale = true;
}

void ProgramRank::refresh() {
  if (!std::exchange(isStale, false))
    return;
  packed.reset();
  issue("refresh", [this] { emitted->refresh(); });
  finishStreams();
}

void ProgramRank::set(const std::string &name, double value) {
  const bool isCount = name == "steps" || name == "updates";
  if (!isCount && name != "lr" &&
      !std::ranges::contains(program.scheduleColumns, name)) {
    std::string names = "steps, updates, lr";
    for (const std::string &column : program.scheduleColumns)
      names += column == "lr" ? "" : ", " + column;
    throw BadCall("cannot set '" + name + "', expected one of " + names);
  }
  if (!std::isfinite(value) || value < 0 ||
      (isCount && (value != std::floor(value) || value > 0x1p53)))
    throw BadCall("found " + viewOf(std::vector{value}).textAt(0) + " for '" +
                  name + "', expected a " + (isCount ? "whole" : "finite") +
                  " number of 0 or more");
  if (isCount)
    (name == "steps" ? steps : updates) = std::int64_t(value);
  else
    rank->scheduleRow[name] = value;
}

double ProgramRank::get(const std::string &name) const {
  std::map<std::string, double> known = rank->scheduleRow;
  known["steps"] = double(steps);
  known["updates"] = double(updates);
  if (hasStepped && program.gradientNorm)
    known["gradient_norm"] = figures.gradientNorm;
  if (hasStepped && program.lossScale)
    known["loss_scale"] = figures.lossScale;
  if (auto found = known.find(name); found != known.end())
    return found->second;
  std::string names;
  for (const auto &each : known)
    names += (names.empty() ? "" : ", ") + each.first;
  throw BadCall("there is no number '" + name + "' now, only " + names);
}

void ProgramRank::readFigures() {
  auto read = [this](const std::optional<Tensor> &tensor, float &number) {
    if (tensor && index == 0)
      number = readNumber(program, *tensor, *rank);
  };
  read(program.loss, figures.loss);
  read(program.gradientNorm, figures.gradientNorm);
  read(program.lossScale, figures.lossScale);
  read(program.unscale, figures.unscale);
  world->broadcast(&figures, sizeof(figures), /*root=*/0);
}

std::string ProgramRank::findFault() {
  const std::string when = "at step " + std::to_string(steps);
  std::string fault = takeViolation(when);
  const std::optional<BadGradient> bad = guard->first();
  if (bad)
    guard->reset();
  if (!fault.empty() || (!bad && std::isfinite(figures.loss)))
    return fault;
  return (std::isfinite(figures.loss)
              ? "the update or gradient of '" + bad->tensor + "'"
              : "the loss") +
         " is not finite " + when +
         ", and other weights may have been updated; try a smaller lr, or "
         "compile with --clip-norm";
}

void ProgramRank::step(float *loss) {
  refresh();
  packed.reset();
  if (const Input *labels = ignorableLabels(program)) {
    double weight = written->weighLabels();
    world->sum(&weight, 1);
    const Dims &dims = labels->tensor.dims;
    const std::int64_t count = elementsOf(dims) / dims[0] * program.globalBatch;
    rank->labelWeight = labelWeightFor(weight / double(count));
  }
  rank->lr = static_cast<float>(rank->scheduleRow["lr"]);
  rank->stepIndex = ++steps;
  rank->updateIndex = updates + 1;
  written->loadWholeBatches();
  if (!program.accumulation)
    rank->loadBatch(0);
  issue("step", [this] { emitted->step(); });
  finishStreams();
  hasStepped = true;
  readFigures();
  if (loss)
    *loss = figures.loss;
  updates += figures.unscale != 0;
  if (std::string fault = agreeOnText(*world, findFault()); !fault.empty())
    throw BadValues(fault);
}

Range ProgramRank::countedOf(const Tensor &prediction,
                             std::int64_t first) const {
  const std::int64_t batch = program.inputBatch();
  return {0, std::min(batch, program.globalBatch - first) *
                 (elementsOf(prediction.dims) / batch)};
}

void ProgramRank::predict() {
  if (average) {
    average->replaceParameters([] {});
    isStale = true;
  }
  refresh();
  if (!packed)
    packed.emplace(program, *rank);
  // New memory would cost a page fault for each 4 KiB of the results.
  for (auto &[tensor, parts] : std::exchange(predicted, {}))
    if (tensor->hostBuffer >= 0)
      rank->hostBuffers[tensor->hostBuffer] = std::move(parts.front());
  for (std::int64_t first = 0; first < program.globalBatch;
       first += program.inputBatch()) {
    written->loadForPrediction(first);
    const EvaluatedBatch place(program, *rank, first);
    const PackedWeights::Use use(*packed);
    issue("predict", [this] { emitted->predict(); });
    finishStreams();
    for (const Tensor &each : program.predictions)
      predicted[&each].push_back(
          takePrediction(program, each, countedOf(each, first), *rank));
  }
  if (average) {
    average->restoreParameters();
    isStale = true;
  }
  if (std::string fault = agreeOnText(*world, takeViolation("in eval mode"));
      !fault.empty())
    throw BadValues(fault);
}

void ProgramRank::requireReadable(const ListedTensor &tensor) const {
  if (tensor.kind == PARTITA_OUTPUT && predicted.empty())
    throw BadCall(tensor.inWords() +
                  " has no values yet; call partita_predict first");
  if (tensor.variable && !tensor.variable->source.empty())
    throw BadCall(
        tensor.inWords() +
        " is kept in 4 bits and never changes; read it from the weights file");
}

void ProgramRank::readPrediction(const Tensor &tensor, std::byte *whole) {
  std::int64_t first = 0;
  for (const std::vector<std::byte> &part : predicted.at(&tensor)) {
    const Range counted = countedOf(tensor, first);
    if (hasSiblings || world->size == 1)
      placePart(program, tensor, counted, index, part, whole);
    else
      std::ranges::copy(gatherParts(program, tensor, counted, part, *world),
                        whole);
    whole += counted.size() * sizeOf(tensor.type);
    first += program.inputBatch();
  }
}

void ProgramRank::read(const ListedTensor &tensor, std::span<std::byte> whole) {
  std::byte *end = whole.data();
  auto append = [&](const void *data, std::size_t bytes) {
    end = std::copy_n(static_cast<const std::byte *>(data), bytes, end);
  };
  if (tensor.kind == PARTITA_OUTPUT)
    readPrediction(tensor.tensor, whole.data());
  else if (isChanging(*tensor.variable))
    snapshot->gather(tensor.tensor, *world, append);
  else
    gatherChunks(program, tensor.tensor, *world, *rank,
                 [&](std::vector<std::byte> &chunk) {
                   append(chunk.data(), chunk.size());
                 });
  if (!hasSiblings)
    world->broadcast(whole.data(), whole.size(), /*root=*/0);
}

} // namespace partita::library
