//===- LayerFigures.cpp - a simulated step by layers ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/LayerFigures.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "tools/reports/Steps/RankProgram.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;

namespace partita::sweep {

namespace {

std::vector<PlannedLayer> layersOfLaunches(ArrayRef<RankProgram> programs) {
  std::vector<PlannedLayer> layers;
  llvm::StringSet<> seen;
  for (const RankProgram &program : programs)
    for (Operation *op : program.actions) {
      auto launch = dyn_cast<spmd::LaunchOp>(op);
      if (!launch || launch.getSection() != spmd::Section::forward ||
          !launch.getKernel().starts_with("nn."))
        continue;
      SmallVector<StringRef> names = spmd::nodeNames(launch.getLoc());
      if (names.empty() || !seen.insert(names.front()).second)
        continue;
      PlannedLayer &layer = layers.emplace_back();
      layer.name = names.front();
      layer.kind = PlannedLayer::Kind::main;
      layer.signature = layer.op = launch.getKernel().split('.').second;
    }
  return layers;
}

class StepDivider {
public:
  explicit StepDivider(StepByLayers &made) : made(made) {
    made.figures.resize(made.layers.size());
    for (auto [index, layer] : llvm::enumerate(made.layers))
      if (layer.kind != PlannedLayer::Kind::input)
        owners[layer.name] = index;
    for (auto [index, layer] : llvm::enumerate(made.layers))
      for (const std::string &parameter : layer.parameters)
        owners.try_emplace(parameter, index);
  }

  void addRank(const RankProgram &program, size_t inClass,
               const cost::Simulation &simulation) {
    using Lane = cost::SimSpan::Lane;
    buckets = program.membersOfBuckets();
    findOperands(program);
    // The waits for copies, and what is left of all waits once the work of the
    // comm stream has explained its part.
    std::vector<const cost::SimSpan *> copies;
    double unexplained = 0;
    for (const cost::SimSpan &span : simulation.spans) {
      if (span.inClass != inClass || span.times == 0 || span.isCopy())
        continue;
      const cost::SimAction &action = program.simulated.step[span.action];
      if (span.lane != Lane::wait) {
        unexplained -= double(span.times) * span.exposed;
        addSpan(span, action, program.operationOf(span));
      } else if (action.stream == cost::SimStream::compute) {
        unexplained += span.total();
        if (action.awaitsCopy)
          copies.push_back(&span);
      }
    }
    // A collective that runs during such a wait has been charged for it.
    double share = std::clamp(
        unexplained / std::max(simulation.copies[inClass].exposed, 1e-15), 0.0,
        1.0);
    for (const cost::SimSpan *span : copies) {
      LayerFigures figures;
      figures.exposed = share * span->total();
      charge(launchHeldUpBy(program, span->action), figures);
      made.hostWaits += figures.exposed;
    }
  }

  void addMemory(const cost::MemoryCurve &curve) {
    double sharded = 0, parameters = 0;
    for (const cost::MemoryHolder &holder : curve.atPeak)
      if (std::optional<size_t> layer = layerOfBuffer(holder.name))
        made.figures[*layer].memory += holder.bytes;
      else if (llvm::is_contained({"parameter", "gradient", "optimizer state"},
                                  holder.purpose))
        sharded += holder.bytes;
    // A shard of ZeRO runs through the parameters of many layers.
    auto bytesOf = [](const PlannedLayer &layer) {
      return layer.sync.empty() ? 0 : layer.parameterBytes;
    };
    for (const PlannedLayer &layer : made.layers)
      parameters += bytesOf(layer);
    for (auto [layer, figures] : llvm::zip(made.layers, made.figures))
      figures.memory += sharded * bytesOf(layer) / std::max(parameters, 1.0);
    made.others.memory = std::max(0.0, curve.arena - made.total().memory);
  }

private:
  void addSpan(const cost::SimSpan &span, const cost::SimAction &action,
               Operation *op) {
    double exposed = double(span.times) * span.exposed;
    LayerFigures figures;
    if (span.lane == cost::SimSpan::Lane::compute) {
      bool isForward = span.section == "forward" || span.section == "loss";
      (isForward ? figures.forward : figures.backward) = span.total();
    } else if (action.kind == cost::SimAction::Kind::launch) {
      figures.backward = exposed;
    } else if (op && !span.isTransfer) {
      (action.traffic == cost::SimTraffic::activations ? figures.activations
                                                       : figures.gradients) =
          span.total();
      figures.exposed = exposed;
      if (action.traffic == cost::SimTraffic::activations)
        addReshard(span, cast<spmd::CommunicateOp>(op));
    }
    charge(op, figures);
  }

  /// Returns the next launch of the compute stream. The last wait of a step is
  /// for the results of the one before it.
  static Operation *launchHeldUpBy(const RankProgram &program, size_t wait) {
    auto computes = [](Operation *op) {
      auto launch = dyn_cast<spmd::LaunchOp>(op);
      return launch && launch.getStream() == spmd::Stream::compute;
    };
    ArrayRef<Operation *> all = program.actions;
    ArrayRef<Operation *> later = all.drop_front(std::min(wait, all.size()));
    if (const auto *next = llvm::find_if(later, computes); next != later.end())
      return *next;
    auto last = std::find_if(all.rbegin(), all.rend(), computes);
    return last == all.rend() ? nullptr : *last;
  }

  void charge(Operation *op, const LayerFigures &figures) {
    if (!op)
      return made.others.add(figures);
    spmd::BucketAttr bucket = spmd::bucketOf(op);
    auto members = bucket ? buckets.find(bucket.getNumber()) : buckets.end();
    if (members == buckets.end())
      return ownerOf(spmd::nodeNames(op->getLoc())).add(figures);
    // The extra byte gives shares to a bucket whose shard is empty.
    double bytes = 0;
    for (const BucketMember &member : members->second)
      bytes += member.bytes + 1;
    for (const BucketMember &member : members->second)
      ownerOf(member.parameter).add(figures, (member.bytes + 1) / bytes);
  }

  /// A collective often works on a staging buffer, into which a launch has
  /// packed its operand.
  void findOperands(const RankProgram &program) {
    llvm::DenseMap<Value, Value> packed;
    for (Operation *op : program.actions)
      if (auto launch = dyn_cast<spmd::LaunchOp>(op);
          launch && launch.getKernel() == spmd::LaunchOp::kPack) {
        packed[launch.getOutputs().front()] = launch.getInputs().front();
      } else if (auto call = dyn_cast<spmd::CommunicateOp>(op)) {
        Value operand = packed.lookup(call.getBuffer());
        operand = operand ? operand : call.getBuffer();
        if (auto buffer = operand.getDefiningOp<spmd::BufferOp>())
          operands[op] = buffer.getName();
      }
  }

  void addReshard(const cost::SimSpan &span, spmd::CommunicateOp call) {
    auto layer = owners.find(spmd::locationName(call.getLoc()));
    if (layer == owners.end())
      return;
    // A reduction stands at the layer that has made its operand, and any other
    // collective at the layer that reads its result.
    bool reduces = llvm::is_contained(
        {spmd::Collective::all_reduce, spmd::Collective::reduce_scatter},
        call.getKind());
    StringRef operand = operands.lookup(call);
    made.reshards.push_back(
        {layer->second, layerOfBuffer(operand), stringifyEnum(call.getKind()),
         span.section != "backward", reduces == operand.ends_with(".grad"),
         double(span.times) * span.bytes});
  }

  /// `names` are those of layers or of parameters.
  LayerFigures &ownerOf(ArrayRef<StringRef> names) {
    LayerFigures *first = nullptr;
    for (StringRef name : names) {
      auto known = owners.find(name);
      if (known == owners.end())
        continue;
      if (made.layers[known->second].kind == PlannedLayer::Kind::main)
        return made.figures[known->second];
      first = first ? first : &made.figures[known->second];
    }
    return first ? *first : made.others;
  }

  /// A buffer has the name of a layer or a parameter, and suffixes such as
  /// ".grad".
  std::optional<size_t> layerOfBuffer(StringRef name) const {
    while (!owners.contains(name) && name.contains('.'))
      name = name.rsplit('.').first;
    auto known = owners.find(name);
    return known == owners.end() ? std::nullopt : std::optional(known->second);
  }

  StepByLayers &made;
  /// The index of a layer, by its name and by those of its parameters.
  llvm::StringMap<size_t> owners;
  std::map<int64_t, std::vector<BucketMember>> buckets;
  /// For each collective, the name of the buffer whose values it sends.
  llvm::DenseMap<Operation *, StringRef> operands;
};

/// A stage with one replica reduces nothing, whatever method its parameters
/// have.
void dropUnusedMethods(StepByLayers &made, ArrayRef<RankProgram> programs) {
  if (programs.front().simulated.outer)
    return;
  llvm::DenseSet<int64_t> reducing;
  for (auto [layer, figures] : llvm::zip(made.layers, made.figures))
    if (figures.gradients > 0)
      reducing.insert(layer.stage);
  for (auto [layer, figures] : llvm::zip(made.layers, made.figures))
    if (!reducing.contains(layer.stage) && figures.activations == 0)
      layer.sync.clear();
}

} // namespace

void LayerFigures::add(const LayerFigures &other, double share) {
  for (auto figure : {&LayerFigures::forward, &LayerFigures::backward,
                      &LayerFigures::activations, &LayerFigures::gradients,
                      &LayerFigures::exposed, &LayerFigures::memory})
    this->*figure += share * other.*figure;
}

LayerFigures StepByLayers::total() const {
  LayerFigures sum = others;
  sum.add(betweenStages);
  for (const LayerFigures &each : figures)
    sum.add(each);
  return sum;
}

StepByLayers divideByLayers(std::vector<PlannedLayer> layers,
                            ModuleOp scheduled,
                            const std::vector<cost::SimClass> &classes,
                            const cost::Simulation &simulation,
                            const cost::MemoryCurve &memory) {
  StepByLayers made;
  made.stepSeconds = simulation.stepSeconds;
  made.isFunction = nn::compilesToFunction(scheduled);
  std::vector<size_t> leaders = cost::leadingClassesOf(classes);
  std::vector<RankProgram> programs;
  programs.reserve(leaders.size());
  for (size_t leader : leaders) {
    programs.emplace_back(scheduled, classes[leader]);
    made.ranks.push_back(classes[leader].members.front());
  }
  made.layers = layers.empty() ? layersOfLaunches(programs) : std::move(layers);
  StepDivider divider(made);
  for (auto [program, leader] : llvm::zip(programs, leaders))
    if (program.step)
      divider.addRank(program, leader, simulation);
  if (made.hasMemory()) {
    divider.addMemory(memory);
  } else if (!programs.empty()) {
    LayerFigures sum = made.total();
    made.betweenStages.exposed =
        std::max(0.0, double(leaders.size()) * made.stepSeconds -
                          sum.compute() - sum.exposed);
    dropUnusedMethods(made, programs);
  }
  return made;
}

} // namespace partita::sweep
