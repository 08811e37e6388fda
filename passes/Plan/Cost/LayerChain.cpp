//===- LayerChain.cpp - The chain of a trained step -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/LayerChain.h"
#include "dialects/Dist/Interfaces/Downcasts.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/Pass.h"
#include "passes/Plan/Apply/NamedStages.h"
#include "passes/Plan/Cost/SampleCosts.h"
#include "llvm/ADT/MapVector.h"

using namespace mlir;

namespace partita::stages {

struct LayerChain::Details {
  explicit Details(func::FuncOp step)
      : fine(step), batch(std::max<int64_t>(nn::batchOf(step).value_or(1), 1)),
        costs(batch) {}

  StepLayers fine;
  int64_t batch;
  /// By fine layer.
  SampleCosts costs;
  std::vector<int> layerOfFine;
};

/// Returns the gradients of parameters, and the terms that they are sums of.
static DenseSet<Value> findWeightGradients(func::FuncOp step) {
  DenseSet<Value> gradients;
  for (Operation &op : llvm::reverse(step.front()))
    if (nn::isUpdate(&op) || (passesTermsOn(&op) && !nn::isForward(&op) &&
                              gradients.contains(op.getResult(0))))
      gradients.insert(op.operand_begin(), op.operand_end());
  return gradients;
}

namespace {

/// Measures the finest layers.
class FineFigures {
public:
  FineFigures(const StepLayers &fine, int64_t batch, SampleCosts &costs)
      : layers(fine.size() + 1), fine(fine), batch(batch),
        axes(findSampleAxes(fine.getStep(), batch)),
        weightGradients(findWeightGradients(fine.getStep())) {
    Block &body = fine.getStep().front();
    for (auto loss : body.getOps<nn::CrossEntropyGradOp>())
      logits = nn::tensorType(loss->getOperand(0)).getNumElements();
    for (Operation &op : llvm::reverse(body)) {
      int layer = place(&op);
      if (layer < 0)
        continue;
      addCost(&op, layer, costs);
      for (Value result : op.getResults())
        addBytes(result, layer);
    }
    for (size_t i = 1; i < layers.size(); ++i) {
      layers[i].forwardBytes += layers[i - 1].forwardBytes;
      layers[i].backwardBytes += layers[i - 1].backwardBytes;
    }
    layers.pop_back();
    // Sums of whole bytes are exact, so that equal cuts compare equal.
    for (ChainLayer &layer : layers)
      for (double *bytes : {&layer.forwardBytes, &layer.backwardBytes,
                            &layer.savedBytes, &layer.workingBytes})
        *bytes /= double(batch);
  }

  std::vector<ChainLayer> layers;

private:
  int layerOf(Operation *op) const {
    auto found = computedBy.find(op);
    return found == computedBy.end() ? fine.layerOf(op) : found->second;
  }

  /// An operation without a stage counts for the first layer that uses it.
  int place(Operation *op) {
    if (fine.layerOf(op) >= 0)
      return fine.layerOf(op);
    int first = fine.size();
    for (Operation *user : op->getUsers())
      if (layerOf(user) >= 0)
        first = std::min(first, layerOf(user));
    return first == fine.size() ? -1 : computedBy[op] = first;
  }

  void addCost(Operation *op, int layer, SampleCosts &costs) const {
    // Casts are folded into their neighbours, or into the update.
    if (isa<nn::CastOp>(op))
      return;
    bool isOfWeight = llvm::all_of(op->getResults(), [&](Value result) {
      return weightGradients.contains(result);
    });
    costs.add(op, layer,
              nn::isForward(op) ? &LayerSeconds::forward
              : isOfWeight      ? &LayerSeconds::weightGradient
                                : &LayerSeconds::inputGradient,
              axes);
  }

  /// Returns the first layer whose backward pass reads `value` or a reshape of
  /// it, or the number of layers.
  int firstSaving(Value value) const {
    int first = fine.size();
    for (Operation *user : value.getUsers())
      if (nn::isForward(user) && isa<nn::ReshapeOp>(user))
        first = std::min(first, firstSaving(user->getResult(0)));
      // The loss is computed chunk by chunk, and keeps no logits.
      else if (!nn::isForward(user) && layerOf(user) >= 0 &&
               !isa<nn::CrossEntropyGradOp>(user))
        first = std::min(first, layerOf(user));
    return first;
  }

  void addBytes(Value value, int layer) {
    Operation *op = value.getDefiningOp();
    bool hasStage = fine.layerOf(op) >= 0;
    if ((!hasStage && !axes.contains(value)) ||
        (!nn::isForward(op) && !axes.contains(value) &&
         weightGradients.contains(value)))
      return;
    auto bytes = double(nn::byteSize(nn::tensorType(value)));
    int first = layer, last = layer;
    for (Operation *user : value.getUsers())
      if (hasStage && fine.layerOf(user) >= 0 && !fine.isCopy(user) &&
          !fine.isCopy(op)) {
        first = std::min(first, fine.layerOf(user));
        last = std::max(last, fine.layerOf(user));
      }
    if (!nn::isForward(op)) {
      layers[first + 1].backwardBytes += bytes;
      layers[layer + 1].backwardBytes -= bytes;
      // A gradient lives beside the one that it is computed from.
      if (nn::tensorType(value).getNumElements() != logits)
        layers[layer].workingBytes =
            std::max(layers[layer].workingBytes, 2 * bytes);
      return;
    }
    layers[layer + 1].forwardBytes += bytes;
    layers[last + 1].forwardBytes -= bytes;
    if (!isa<nn::ReshapeOp>(op))
      layers[firstSaving(value)].savedBytes += bytes;
  }

  const StepLayers &fine;
  int64_t batch, logits = -1;
  DenseMap<Value, SampleAxis> axes;
  DenseSet<Value> weightGradients;
  DenseMap<Operation *, int> computedBy;
};

} // namespace

static double widthOf(const ChainLayer &layer) {
  return layer.forwardBytes + layer.backwardBytes;
}

/// Returns the matrix, filter or table that a fine layer multiplies or looks
/// up; null if it has none.
static nn::VariableOp largeWeightOf(const StepLayers &fine, int layer) {
  Operation *op = fine.headOf(layer);
  if (isa<nn::MatmulOp, nn::ConvOp, nn::ConvInputGradOp, nn::GatherOp,
          nn::RecurrentOp, nn::RoutedMatmulOp>(op))
    for (nn::VariableOp variable : fine.getSources().variablesOf(op))
      if (isParameter(variable))
        return variable;
  return nullptr;
}

/// Returns 0, and the last of the narrowest cuts between each two weights.
static std::vector<int> cutsBetweenWeights(const StepLayers &fine,
                                           ArrayRef<ChainLayer> figures) {
  std::vector<int> cuts = {0};
  nn::VariableOp previous;
  int narrowest = -1;
  for (int layer = 0; layer < fine.size(); ++layer) {
    if (previous && !fine.stateAcross(layer) &&
        (narrowest < 0 ||
         widthOf(figures[layer]) <= widthOf(figures[narrowest])))
      narrowest = layer;
    nn::VariableOp weight = largeWeightOf(fine, layer);
    if (!weight)
      continue;
    if (weight != previous && narrowest >= 0)
      cuts.push_back(narrowest);
    previous = weight;
    narrowest = -1;
  }
  return cuts;
}

/// Removes the cuts that are widest for the work around them.
static void thinOut(std::vector<int> &cuts, int most,
                    ArrayRef<ChainLayer> figures,
                    ArrayRef<LayerSeconds> seconds) {
  std::vector<double> before = {0};
  for (const LayerSeconds &layer : seconds)
    before.push_back(before.back() + layer.total() + 1e-15);
  cuts.push_back(int(figures.size()));
  while (int(cuts.size()) > std::max(most, 1) + 1) {
    size_t worst = 1;
    double worstRatio = -1;
    for (size_t i = 1; i + 1 < cuts.size(); ++i)
      if (double ratio = (1 + widthOf(figures[cuts[i]])) /
                         (before[cuts[i + 1]] - before[cuts[i - 1]]);
          ratio > worstRatio) {
        worst = i;
        worstRatio = ratio;
      }
    cuts.erase(cuts.begin() + ptrdiff_t(worst));
  }
  cuts.pop_back();
}

static std::vector<ChainWeight> weightsOf(const StepLayers &fine,
                                          ArrayRef<int> layerOfFine) {
  llvm::MapVector<StringRef, ChainWeight> weights;
  for (auto variable :
       fine.getStep()->getParentOfType<ModuleOp>().getOps<nn::VariableOp>()) {
    if (fine.usersOf(variable).empty())
      continue;
    ChainWeight &weight = weights[variable.getSymName()];
    weight.valueBytes = double(nn::byteSize(variable.getTensorType()));
    for (int user : fine.usersOf(variable))
      if (weight.layers.empty() || weight.layers.back() != layerOfFine[user])
        weight.layers.push_back(layerOfFine[user]);
  }
  DenseSet<StringRef> copied;
  for (Operation &op : fine.getStep().front()) {
    if (nn::ReadOp read = dist::weightCastBy(&op))
      copied.insert(read.getVariable());
    auto updated = nn::isUpdate(&op) ? weights.find(nn::updatedVariable(&op))
                                     : weights.end();
    if (updated == weights.end())
      continue;
    ChainWeight &weight = updated->second;
    weight.gradientBytes = weight.valueBytes;
    weight.stateBytes =
        weight.valueBytes * double(nn::updatedStates(&op).size());
    if (copied.contains(updated->first))
      weight.valueBytes *= 1.5;
  }
  auto all = llvm::make_second_range(weights);
  return {all.begin(), all.end()};
}

LayerChain::LayerChain(func::FuncOp step, int least, int most) {
  auto made = std::make_shared<Details>(step);
  details = made;
  const StepLayers &fine = made->fine;
  if (fine.size() == 0)
    return;
  std::vector<ChainLayer> figures =
      FineFigures(fine, made->batch, made->costs).layers;
  std::vector<int> cuts = cutsBetweenWeights(fine, figures);
  if (int(cuts.size()) < least) {
    cuts.clear();
    for (int layer = 0; layer < fine.size(); ++layer)
      if (!fine.stateAcross(layer))
        cuts.push_back(layer);
  }
  if (most = std::max(most, least); int(cuts.size()) > most)
    thinOut(cuts, most, figures,
            made->costs.secondsOf(
                fine.size(), made->batch,
                cost::nominalMachine(1, cost::DeviceType::cpu).groups[0].kind,
                {}));
  for (int index = 0; index < fine.size(); ++index) {
    const ChainLayer &figure = figures[index];
    if (layers.size() < cuts.size() && cuts[layers.size()] == index)
      layers.push_back(
          {fine.nameOf(index), figure.forwardBytes, figure.backwardBytes});
    ChainLayer &layer = layers.back();
    layer.savedBytes += figure.savedBytes;
    layer.workingBytes = std::max(layer.workingBytes, figure.workingBytes);
    made->layerOfFine.push_back(int(layers.size()) - 1);
  }
  weights = weightsOf(fine, made->layerOfFine);
}

std::vector<LayerSeconds> LayerChain::secondsOn(const cost::DeviceGroup &group,
                                                int64_t samples,
                                                cost::Load load) const {
  std::vector<LayerSeconds> fine =
      details->costs.secondsOf(details->fine.size(), samples, group.kind, load);
  double total = 0;
  for (const LayerSeconds &each : fine)
    total += each.total();
  double scale =
      group.profile.points.empty() || total <= 0
          ? 1
          : cost::measuredSeconds(group.profile, double(samples)) / total;
  std::vector<LayerSeconds> seconds(layers.size());
  for (auto [each, layer] : llvm::zip(fine, details->layerOfFine))
    for (auto pass : {&LayerSeconds::forward, &LayerSeconds::inputGradient,
                      &LayerSeconds::weightGradient})
      seconds[layer].*pass += scale * each.*pass;
  return seconds;
}

int LayerChain::layerOf(Operation *op) const {
  int fine = details->fine.layerOf(op);
  return fine < 0 ? -1 : details->layerOfFine[fine];
}

std::vector<std::string> LayerChain::namesOf(ArrayRef<int> firstLayers) const {
  std::vector<std::string> names;
  for (int layer : firstLayers)
    if (layer > 0)
      names.push_back(layers[layer].name);
  return names;
}

std::vector<int>
LayerChain::firstLayersOf(const dist::PipelineChoice &choice) const {
  if (!choice.hasStages() || int64_t(layers.size()) < choice.numStages() ||
      (choice.firstLayers.empty() && !namesEveryStage(choice)))
    return {};
  auto stages = stagesOfLayers(details->fine, choice);
  if (failed(stages))
    return {};
  std::vector<int> first = {0};
  for (int64_t stage = 1; stage < choice.numStages(); ++stage)
    first.push_back(std::clamp(
        details->layerOfFine[llvm::find(*stages, stage) - stages->begin()],
        first.back() + 1,
        int(layers.size()) - int(choice.numStages() - stage)));
  return first;
}

const StepLayers &LayerChain::getStepLayers() const { return details->fine; }

} // namespace partita::stages
