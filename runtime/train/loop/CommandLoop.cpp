//===- CommandLoop.cpp - Steps that a script asks for ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/loop/CommandLoop.h"

#include "base/Replicas.h"
#include "step/Snapshot.h"
#include "train/loop/CommandLink.h"
#include "train/state/Variables.h"

#include <nlohmann/json.hpp>

using namespace partita;

namespace {

/// Reads the samples of one input from the slot, where the script has put them
/// in the input's element type.
class SlotSource final : public SampleSource {
public:
  SlotSource(const Tensor &input, std::int64_t rows, CommandLink &link,
             std::int64_t offset)
      : dims(sampleDims(input.dims)), rows(rows),
        width(std::int64_t(sizeOf(input.type))),
        rowBytes(elementsOf(dims) * width),
        data(link.at(offset, rows * rowBytes)) {}

  std::int64_t samples() const override { return rows; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    const Tile part = sampleTile(tile);
    for (const std::int64_t id : ids) {
      forRuns(dims, part,
              [&](std::int64_t whole, std::int64_t local, std::int64_t count) {
                std::memcpy(out + local * width,
                            data + id * rowBytes + whole * width,
                            count * width);
              });
      out += part.elements() * width;
    }
  }

private:
  const Dims dims;
  const std::int64_t rows, width, rowBytes;
  const std::byte *const data;
};

class CommandLoop {
public:
  explicit CommandLoop(RankContext &run);
  void serve();

private:
  Json greeting() const;
  void write(const Json &tensors);
  /// Takes one step. Returns which assumption the batch has broken, or "".
  std::string step(const Json &order);
  void read(const Json &tensors);
  /// Returns the tensor of a scalar result of the last step, such as "step
  /// loss" or a metric, or null if `name` is no such result. Rank 0 has its
  /// value.
  const Tensor *figureOf(const std::string &name) const;

  RankContext &run;
  const Program &program;
  /// The variables by the names that the script uses. A 4-bit weight has two
  /// under one name: its codes and its scales.
  std::multimap<std::string, const Variable *> variables;
  std::optional<CommandLink> link;
  std::optional<Snapshot> snapshot;
};

} // namespace

static DType typeCalled(const std::string &name) {
  for (int type = 0; type <= int(DType::f128); ++type)
    if (name == nameOf(DType(type)))
      return DType(type);
  throw Error("--commands: '" + name + "' is no type");
}

CommandLoop::CommandLoop(RankContext &run) : run(run), program(run.program) {
  for (const Variable &variable : program.variables)
    if (isWritable(variable))
      variables.emplace(nameInFiles(variable), &variable);
}

Json CommandLoop::greeting() const {
  Json tensors = Json::array(), fixed = Json::array(), entries = Json::array();
  for (const auto &[name, variable] : variables)
    tensors.push_back({{"name", name},
                       {"type", nameOf(variable->tensor.type)},
                       {"dims", savedDims(program, variable->tensor)},
                       {"changes", isChanging(*variable)},
                       {"is_sent", isSentByScript(*variable)}});
  for (std::size_t index = 0; index < run.job.entries.size(); ++index) {
    const Program &entry = run.job.entries[index];
    Json inputs = Json::array(), scalars = Json::array();
    for (const Input &input : entry.inputs)
      inputs.push_back(
          {{"name", input.tensor.name},
           {"type", nameOf(input.tensor.type)},
           {"limit", input.limit},
           {"ignored", input.ignoreIndex ? Json(*input.ignoreIndex) : Json()}});
    for (const Variable &variable : entry.variables)
      if (variable.role == Role::metric)
        scalars.push_back(variable.tensor.name);
      else if (variable.isFolded)
        fixed.push_back(variable.tensor.name);
    for (const Variable &variable : entry.hostVariables)
      if (variable.isFolded)
        fixed.push_back(variable.tensor.name);
    for (const Variable &variable : run.job.entries.ownVariables(index))
      fixed.push_back(variable.tensor.name);
    for (const std::string &name : entry.lostBuffers)
      fixed.push_back(name);
    entries.push_back({{"inputs", inputs}, {"scalars", scalars}});
  }
  return {{"tensors", tensors},
          {"fixed", fixed},
          {"entries", entries},
          {"scales_loss", program.unscale.has_value()}};
}

void CommandLoop::write(const Json &tensors) {
  run.steps->finishStreams();
  RankLog::Doing doing(run.log, Activity::files);
  bool hasWeights = false;
  for (const Json &each : tensors) {
    const auto [first, last] = variables.equal_range(each.at(0));
    if (first == last)
      throw Error("--commands: cannot write " + dumpJson(each.at(0)));
    ArrayView array{typeCalled(each.at(2)),
                    savedDims(program, first->second->tensor)};
    array.bytes = elementsOf(array.dims) * sizeOf(array.type);
    array.data = link->at(each.at(1), std::int64_t(array.bytes));
    for (auto place = first; place != last; ++place) {
      const Variable &variable = *place->second;
      hasWeights |= isSentByScript(variable);
      writeVariable(program, variable, array, run.rank);
    }
  }
  if (hasWeights) {
    RankLog::Doing computing(run.log, Activity::computing);
    run.steps->refresh();
  }
}

std::string CommandLoop::step(const Json &order) {
  Rank &rank = run.rank;
  DataSet batch;
  batch.name = "the arguments";
  batch.entry = order.at("entry");
  if (batch.entry >= run.job.entries.size())
    throw Error("--commands: there is no entry " + std::to_string(batch.entry));
  const Program &entry = run.job.entries[batch.entry];
  batch.samples = entry.globalBatch;
  for (const Input &input : entry.inputs)
    batch.sources.push_back(std::make_unique<SlotSource>(
        input.tensor, batch.samples, *link,
        order.at("inputs").at(batch.sources.size())));
  rank.scheduleRow = order.at("schedule");
  rank.stepIndex = order.at("number");
  // The script sends each parameter group's count of earlier updates as
  // "prior_updates.N" in the schedule, and the optimizer adds that to this
  // index.
  rank.updateIndex = 1;
  run.log.beginStep(rank.stepIndex);
  run.steps->takeStepOn(batch);
  run.log.stepDone(++run.state.step);
  run.log.beginStep(0);
  run.job.faults.noteStep(run.world.rank);
  if (!rank.violationNote)
    return "";
  run.steps->finishStreams();
  std::string broken;
  if (const auto note = run.assumptions.read(); note != Violation::kNoNote)
    broken = run.assumptions.describe(
        entry, Violation::decode(note), batch,
        [](std::int64_t place) { return place; },
        "in call " + std::to_string(rank.stepIndex));
  run.assumptions.reset();
  RankLog::Doing doing(run.log, Activity::ranks);
  return agreeOnText(run.world, broken);
}

const Tensor *CommandLoop::figureOf(const std::string &name) const {
  const Program &entry = run.current();
  if (name == "step loss")
    return &entry.loss;
  if (name == "step gradient norm" && entry.gradientNorm)
    return &*entry.gradientNorm;
  if (name == "step unscale" && entry.unscale)
    return &*entry.unscale;
  if (variables.count(name) == 0)
    for (const Variable &variable : entry.variables)
      if (variable.role == Role::metric && variable.tensor.name == name)
        return &variable.tensor;
  return nullptr;
}

void CommandLoop::read(const Json &tensors) {
  for (const Json &each : tensors) {
    const std::string name = each.at(0);
    std::int64_t offset = each.at(1);
    auto put = [&](const void *data, std::size_t bytes) {
      std::memcpy(link->at(offset, std::int64_t(bytes)), data, bytes);
      offset += std::int64_t(bytes);
    };
    if (const Tensor *figure = figureOf(name)) {
      if (run.isFirst()) {
        const float number = run.numberOf(*figure);
        put(&number, sizeof(number));
      }
      continue;
    }
    const auto found = variables.find(name);
    if (found == variables.end() || !isChanging(*found->second))
      throw Error("--commands: cannot read '" + name + "'");
    run.steps->finishStreams();
    RankLog::Doing doing(run.log, Activity::files);
    snapshot->gather(found->second->tensor, run.world, put);
  }
}

void CommandLoop::serve() {
  // The snapshot copies nothing. It serves to gather variables, since it knows
  // which ranks hold the optimizer state. Those may be parameter servers.
  snapshot.emplace(program, run.rank, run.steps->emitted().ownedShards(),
                   Keeping::first, run.world);
  snapshot->leaveInPlace();
  link.emplace(run, greeting());
  for (Json command; !(command = link->receive()).is_null();) {
    Json answer = Json::object();
    if (command.contains("write"))
      write(command["write"]);
    if (command.contains("step"))
      if (std::string broken = step(command["step"]); !broken.empty())
        answer["error"] = broken;
    if (command.contains("read"))
      read(command["read"]);
    // Once the script has its answer it may overwrite the slot, so all ranks
    // must have finished reading it.
    RankLog::Doing doing(run.log, Activity::ranks);
    run.world.barrier();
    link->reply(answer);
  }
  run.steps->finishStreams();
}

void partita::runCommandLoop(RankContext &run) { CommandLoop(run).serve(); }
