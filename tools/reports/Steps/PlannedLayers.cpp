//===- PlannedLayers.cpp - the layers of a planned model ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/PlannedLayers.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Experts.h"
#include "passes/Plan/Apply/NormGroups.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "passes/Plan/Request/PlanWriter.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/ADT/StringSwitch.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;

namespace partita::sweep {

namespace {

bool isMainOperation(Operation *op) {
  // A look-up in a vector, as of class weights, is no embedding.
  if (auto gather = dyn_cast<nn::GatherOp>(op))
    return nn::shapeOf(gather.getTable()).size() > 1;
  return plan::restoresSignal(op) || plan::isLocalNorm(op) ||
         isa<nn::ConvOp, nn::ConvInputGradOp, nn::MatmulOp, nn::AttentionOp,
             nn::LinearAttentionOp, nn::RoutedMatmulOp>(op);
}

/// Returns what a dimension runs over, or "" if the operation does not know.
StringRef wordFor(const nn::IterationDim &dim, Operation *op) {
  switch (dim.role) {
  case nn::DimRole::batch:
    return isa<nn::RoutedMatmulOp>(op) ? "tokens" : "samples";
  case nn::DimRole::domain:
    return llvm::StringSwitch<StringRef>(dim.name)
        .Case("d", "depth")
        .Case("h", "height")
        .Case("w", "width")
        .Default("positions");
  case nn::DimRole::model:
    if (isa<nn::AttentionOp, nn::LinearAttentionOp>(op))
      return "heads";
    return llvm::StringSwitch<StringRef>(dim.name)
        .Case("co", "out channels")
        .Case("ci", "in channels")
        .Case("c", "channels")
        .Case("g", "groups")
        .Case("n", "out features")
        .Case("k", "in features")
        .Case("v", "vocabulary")
        .Case(nn::kExpertDim, "experts")
        .StartsWith("b", "heads")
        .Default("features");
  case nn::DimRole::none:
    break;
  }
  return "";
}

std::string shapeText(Value value) {
  return llvm::formatv("{0:$[x]}", llvm::iterator_range(nn::shapeOf(value)));
}

class LayerReader {
public:
  explicit LayerReader(ModuleOp planned)
      : planned(planned), symbols(planned), applied(plan::planOf(planned)),
        named(plan::layersOf(planned)) {
    for (const plan::Layer &layer : llvm::make_second_range(named))
      for (const plan::LayerOp &each : layer.ops)
        spaces[each.op] = &each.space;
  }

  std::vector<PlannedLayer> read() {
    auto step = planned.lookupSymbol<func::FuncOp>("step");
    if (!step)
      return {};
    for (BlockArgument argument : step.getArguments())
      addInput(step, argument);
    for (Operation &op : step.front().without_terminator())
      if (nn::isForward(&op))
        visit(&op);
    addParameters();
    return std::move(layers);
  }

private:
  /// The layers and parameters from which a value of the forward pass comes.
  struct Flow {
    /// The nearest layers that are not minor. A weight has none.
    SmallVector<size_t, 2> sources;
    /// The parameters that it is made of, until a layer has used it.
    SmallVector<StringRef, 1> parameters;
    /// A word for each dimension of the value, such as "samples", or "".
    SmallVector<StringRef> words;
  };

  int64_t ranksAlong(ArrayRef<std::string> axes) const {
    int64_t ranks = 1;
    for (const auto &[axis, size] : applied.grid.axes)
      if (llvm::is_contained(axes, axis))
        ranks *= size;
    return ranks;
  }

  void addInput(func::FuncOp step, BlockArgument argument) {
    flows[argument].sources = {layers.size()};
    if (!nn::tensorType(argument).getElementType().isF32())
      indexInputs.insert(layers.size());
    PlannedLayer &input = layers.emplace_back();
    auto name = step.getArgAttrOfType<StringAttr>(argument.getArgNumber(),
                                                  nn::kNameAttr);
    input.name = name ? name.str() : "input";
    input.kind = PlannedLayer::Kind::input;
    input.shape = shapeText(argument);
  }

  Flow flowInto(Operation *op) const {
    Flow flow;
    for (Value operand : op->getOperands())
      if (auto known = flows.find(operand); known != flows.end()) {
        appendNew(flow.sources, known->second.sources);
        appendNew(flow.parameters, known->second.parameters);
      }
    // Masks, positions and labels reach many layers, and would hide the model's
    // structure.
    auto isIndex = [&](size_t source) { return indexInputs.contains(source); };
    if (!llvm::all_of(flow.sources, isIndex))
      llvm::erase_if(flow.sources, isIndex);
    return flow;
  }

  template <typename To, typename From>
  static void appendNew(To &to, const From &from) {
    for (const auto &each : from)
      if (!llvm::is_contained(to, each))
        to.emplace_back(each);
  }

  /// A point-wise operation does not know what its dimensions are, and takes
  /// the words of its operands.
  SmallVector<StringRef> wordsOf(Operation *op,
                                 const nn::IterationSpace &space) const {
    SmallVector<StringRef> words(space.dims.size());
    if (!isMainOperation(op))
      for (auto [operand, map] : llvm::zip(op->getOperands(), space.operands))
        if (auto known = flows.find(operand); known != flows.end())
          for (auto [word, dim] : llvm::zip(known->second.words, map))
            if (dim.dim >= 0 && words[dim.dim].empty())
              words[dim.dim] = word;
    for (auto [word, dim] : llvm::zip(words, space.dims))
      if (word.empty())
        word = wordFor(dim, op);
    return words;
  }

  void visit(Operation *op) {
    if (auto read = dyn_cast<nn::ReadOp>(op)) {
      auto variable = symbols.lookup<nn::VariableOp>(read.getVariable());
      if (variable &&
          llvm::is_contained({nn::Role::parameter, nn::Role::frozen},
                             variable.getRole()))
        flows[read].parameters = {variable.getSymName()};
      return;
    }
    Flow flow = flowInto(op);
    const nn::IterationSpace *space = spaces.lookup(op);
    SmallVector<StringRef> words;
    if (space) {
      words = wordsOf(op, *space);
      addToLayer(op, *space, words, flow);
    }
    for (auto [i, result] : llvm::enumerate(op->getResults())) {
      Flow &made = flows[result] = flow;
      if (!space || i >= space->results.size())
        continue;
      for (const nn::DimMap &dim : space->results[i])
        made.words.push_back(dim.dim < 0 ? "" : words[dim.dim]);
    }
  }

  /// Turns `flow` from that of the operands into that of the results.
  void addToLayer(Operation *op, const nn::IterationSpace &space,
                  ArrayRef<StringRef> words, Flow &flow) {
    using Kind = PlannedLayer::Kind;
    std::string name = plan::layerName(op->getLoc());
    auto [place, isNew] = places.try_emplace(name, layers.size());
    if (isNew)
      layers.emplace_back().name = name;
    const size_t index = place->second;
    PlannedLayer &layer = layers[index];
    bool joins =
        flow.sources.size() > 1 && llvm::any_of(flow.sources, [&](size_t each) {
          return layers[each].kind != Kind::input;
        });
    Kind kind = isMainOperation(op) ? Kind::main
                : joins             ? Kind::join
                                    : Kind::minor;
    if (isNew || kind < layer.kind) {
      layer.kind = kind;
      describe(layer, op, space, words);
    }
    if (kind == Kind::minor && flow.sources.empty())
      return;
    appendNew(layer.parameters, std::exchange(flow.parameters, {}));
    appendNew(layer.sources, flow.sources);
    llvm::erase(layer.sources, index);
    if (layer.kind != Kind::minor)
      flow.sources = {index};
  }

  void describe(PlannedLayer &layer, Operation *op,
                const nn::IterationSpace &space,
                ArrayRef<StringRef> words) const {
    // In the forward pass, this gradient is a transposed convolution.
    layer.signature = layer.op = isa<nn::ConvInputGradOp>(op)
                                     ? "conv_transpose"
                                     : op->getName().stripDialect().str();
    layer.shape = op->getNumResults() > 0 ? shapeText(op->getResult(0)) : "";
    layer.stage = dist::stageOf(op).value_or(0);
    for (Value operand : op->getOperands())
      layer.signature += " " + shapeText(operand);
    int64_t allRanks = applied.grid.numRanks();
    if (allRanks == 1)
      return;
    plan::SplitItems items;
    if (auto split = op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr))
      items = plan::itemsOf(split);
    std::vector<std::string> parts;
    for (plan::SplitItem &item : items) {
      item.sizes.clear();
      int dim = space.find(item.what);
      std::string word = dim < 0 || words[dim].empty()
                             ? "dimension " + item.what
                             : words[dim].str();
      if (int64_t ranks = ranksAlong(item.axes); ranks > 1)
        parts.push_back(ranks == allRanks ? word
                                          : word + "/" + std::to_string(ranks));
    }
    layer.split = parts.empty() ? kReplicated.str() : llvm::join(parts, ", ");
    layer.pin = plan::printSplit(items);
  }

  void addParameters() {
    llvm::StringMap<std::string> methods;
    for (const plan::PlanParameter &each : applied.parameters)
      if (ranksAlong(each.axes) > 1 ||
          (each.axes.empty() && applied.grid.numRanks() > 1 &&
           dist::definitionOf(each.sync->method).shardsReplicas()))
        methods[each.name] = applied.gossip ? applied.gossip->method->name.str()
                                            : plan::syncText(*each.sync);
    llvm::StringSet<> counted;
    for (PlannedLayer &layer : layers) {
      std::pair<bool, int64_t> largest = {false, -1};
      for (const std::string &name : layer.parameters) {
        auto variable = symbols.lookup<nn::VariableOp>(name);
        int64_t elements = variable.getTensorType().getNumElements();
        if (counted.insert(name).second)
          layer.parameterBytes += double(elements) * sizeof(float);
        std::pair size(variable.getRole() == nn::Role::parameter, elements);
        if (size > largest) {
          largest = size;
          layer.sync = methods.lookup(name);
        }
      }
    }
  }

  ModuleOp planned;
  SymbolTable symbols;
  const plan::Plan applied;
  const plan::Layers named;
  /// The operations that belong to a layer.
  llvm::DenseMap<Operation *, const nn::IterationSpace *> spaces;
  llvm::DenseMap<Value, Flow> flows;
  llvm::DenseSet<size_t> indexInputs;
  llvm::StringMap<size_t> places;
  std::vector<PlannedLayer> layers;
};

} // namespace

std::vector<PlannedLayer> plannedLayersOf(ModuleOp planned) {
  return LayerReader(planned).read();
}

} // namespace partita::sweep
