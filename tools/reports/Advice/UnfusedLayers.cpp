//===- UnfusedLayers.cpp - Layers that are still small operations ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The patterns that fuse layers must be exact. These are loose instead, because
// they are to find what those have missed.
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Advice/UnfusedLayers.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/IR/SymbolTable.h"
#include "llvm/ADT/MapVector.h"

using namespace mlir;

namespace partita::advice {

namespace {

/// Activations, norms and masks multiply a value fewer times between two
/// weights.
constexpr int kShortestRecurrence = 16;
/// What happens so often to one weight or in one node is a loop.
constexpr size_t kFewestRepeats = 4;
/// The search for an attention or a head gives up after so many operations.
constexpr size_t kMostLayerOps = 96;

int64_t elementsIn(Value value) {
  return nn::tensorType(value).getNumElements();
}

bool multipliesFloats(Operation *op) {
  return isa<nn::MulOp, nn::MatmulOp, nn::ConvOp>(op) &&
         isa<FloatType>(nn::tensorType(op->getResult(0)).getElementType());
}

class LayerFinder {
public:
  explicit LayerFinder(Block &step) {
    for (Operation &op : step)
      if (nn::isForward(&op) && op.getNumResults() > 0)
        trace(&op);
  }

  std::vector<UnfusedLayer> find() && {
    llvm::MapVector<int, SmallVector<Operation *>> stretches;
    for (auto [op, origin] : activations)
      stretches[origin.newest].push_back(op);
    // Recurrences come first, since their chunks look like attention.
    for (const auto &stretch : stretches)
      findRecurrence(stretch.second);
    for (Operation *op : llvm::make_first_range(activations))
      if (isa<nn::CrossEntropyOp>(op))
        findHead(op);
      else if (multipliesActivations(op) && !taken.contains(op))
        findAttention(op);
    return std::move(layers);
  }

private:
  using Kind = UnfusedLayer::Kind;

  struct Origin {
    /// The newest weight or fused sequence layer that an operation depends on.
    /// They are numbered by their first use.
    int newest = 0;
    /// The longest chain of multiplications since then.
    int depth = 0;
  };

  bool isActivation(Value value) const {
    return !value.getDefiningOp() ||
           activations.contains(value.getDefiningOp());
  }
  Operation *weightReadBy(Operation *op) const {
    for (Value operand : op->getOperands())
      if (Operation *weight = weights.lookup(operand))
        return weight;
    return nullptr;
  }
  bool multipliesActivations(Operation *op) const {
    auto matmul = dyn_cast<nn::MatmulOp>(op);
    return matmul && isActivation(matmul.getA()) && isActivation(matmul.getB());
  }

  void trace(Operation *op) {
    Operation *weight = weightReadBy(op);
    if (auto read = dyn_cast<nn::ReadOp>(op))
      if (auto variable = symbols.lookupNearestSymbolFrom<nn::VariableOp>(
              op, read.getVariableAttr());
          variable && variable.getRole() != nn::Role::constant)
        weight = variable;
    if (llvm::none_of(op->getOperands(),
                      [&](Value each) { return isActivation(each); })) {
      weights[op->getResult(0)] = weight;
      return;
    }
    if (isa<nn::AttentionOp, nn::LinearAttentionOp, nn::RecurrentOp>(op))
      weight = op;
    Origin origin;
    if (weight)
      origin.newest =
          numbers.try_emplace(weight, numbers.size() + 1).first->second;
    for (Value operand : op->getOperands())
      if (Origin its = activations.lookup(operand.getDefiningOp());
          std::tie(its.newest, its.depth) >
          std::tie(origin.newest, origin.depth))
        origin = its;
    origin.depth += multipliesFloats(op) ? 1 : 0;
    activations[op] = origin;
  }

  void add(UnfusedLayer layer) {
    taken.insert(layer.ops.begin(), layer.ops.end());
    layers.push_back(std::move(layer));
  }

  /// Whether `op` is the exponential of a cumulative sum, or of differences of
  /// such sums, as is the decay of a state within a chunk.
  static bool isDecay(Operation *op) {
    if (!isa<nn::ExpOp>(op))
      return false;
    llvm::SetVector<Operation *> sources;
    sources.insert(op);
    for (size_t i = 0; i < sources.size(); ++i)
      for (Value operand : sources[i]->getOperands()) {
        Operation *source = operand.getDefiningOp();
        if (isa_and_nonnull<nn::CumSumOp>(source))
          return true;
        if (isa_and_nonnull<nn::SubOp, nn::NegOp, nn::SelectOp, nn::ReshapeOp,
                            nn::SliceOp, nn::TransposeOp, nn::BroadcastOp,
                            nn::CastOp>(source))
          sources.insert(source);
      }
    return false;
  }

  /// A recurrence goes on multiplying without meeting a new weight. So does a
  /// network that is applied twice, or a transformer with one shared block.
  bool isLoop(ArrayRef<Operation *> stretch) const {
    int depth = 0;
    size_t reads = 0;
    DenseSet<Operation *> distinct;
    for (Operation *op : stretch) {
      depth = std::max(depth, activations.lookup(op).depth);
      if (Operation *weight = weightReadBy(op)) {
        distinct.insert(weight);
        ++reads;
      }
    }
    return depth >= kShortestRecurrence &&
           (distinct.size() < kFewestRepeats ||
            reads >= kFewestRepeats * distinct.size()) &&
           llvm::count_if(stretch, llvm::IsaPred<nn::SoftmaxOp>) <=
               1 + llvm::count_if(
                       stretch,
                       llvm::IsaPred<nn::SliceOp, nn::GatherOp, nn::TanhOp>);
  }

  void findRecurrence(ArrayRef<Operation *> stretch) {
    UnfusedLayer layer{Kind::chunks, nullptr, {stretch.begin(), stretch.end()}};
    if (const auto *decay = llvm::find_if(stretch, isDecay);
        decay != stretch.end()) {
      layer.anchor = *decay;
    } else if (isLoop(stretch)) {
      auto products =
          llvm::to_vector(llvm::make_filter_range(stretch, multipliesFloats));
      layer.anchor = products[products.size() / 2];
      size_t repeats = llvm::count_if(products, [&](Operation *op) {
        return op->getLoc() == layer.anchor->getLoc();
      });
      layer.kind = repeats >= kFewestRepeats ? Kind::unrolledNode : Kind::steps;
    } else {
      return;
    }
    addPreparation(layer);
    add(std::move(layer));
  }

  /// Adds the operations without weights whose results only the layer reads.
  void addPreparation(UnfusedLayer &layer) const {
    auto isInside = [&](Operation *user) {
      return !nn::isForward(user) || layer.ops.contains(user);
    };
    for (Operation *op : llvm::reverse(llvm::make_first_range(activations)))
      if (!weightReadBy(op) && !numbers.contains(op) && !taken.contains(op) &&
          llvm::any_of(op->getUsers(), nn::isForward) &&
          llvm::all_of(op->getUsers(), isInside))
        layer.ops.insert(op);
  }

  /// Scores pass a nonlinearity, and reach another matmul of two activations.
  void findAttention(Operation *scores) {
    UnfusedLayer layer{Kind::attention, nullptr, {}};
    layer.ops.insert(scores);
    bool reachesValues = false;
    for (size_t i = 0; i < std::min(layer.ops.size(), kMostLayerOps); ++i) {
      Operation *op = layer.ops[i];
      if (isa<nn::SoftmaxOp>(op) ||
          (!layer.anchor && isa<nn::ExpOp, nn::SigmoidOp, nn::ReluOp>(op)))
        layer.anchor = op;
      if (i > 0 && multipliesActivations(op)) {
        reachesValues = true;
        continue;
      }
      for (Operation *user : op->getUsers())
        if (activations.contains(user) &&
            (multipliesActivations(user) ||
             (!isa<nn::MatmulOp, nn::ConvOp, nn::LayerNormOp>(user) &&
              2 * elementsIn(user->getResult(0)) >
                  elementsIn(scores->getResult(0)))))
          layer.ops.insert(user);
    }
    if (layer.anchor && reachesValues)
      add(std::move(layer));
  }

  void findHead(Operation *loss) {
    UnfusedLayer layer{Kind::head, nullptr, {}};
    layer.ops.insert(loss);
    for (size_t i = 0; i < std::min(layer.ops.size(), kMostLayerOps); ++i) {
      Operation *op = layer.ops[i];
      if (isa<nn::MatmulOp>(op) && !layer.anchor)
        layer.anchor = op;
      if (isa<nn::MatmulOp, nn::ConvOp>(op))
        continue;
      for (Value operand : op->getOperands())
        if (activations.contains(operand.getDefiningOp()) &&
            2 * elementsIn(operand) > elementsIn(loss->getOperand(0)))
          layer.ops.insert(operand.getDefiningOp());
    }
    if (layer.anchor)
      add(std::move(layer));
  }

  SymbolTableCollection symbols;
  /// The forward operations that depend on an input, in program order.
  llvm::MapVector<Operation *, Origin> activations;
  /// The variable that each other value is made from, if any.
  DenseMap<Value, Operation *> weights;
  DenseMap<Operation *, int> numbers;
  DenseSet<Operation *> taken;
  std::vector<UnfusedLayer> layers;
};

} // namespace

std::vector<UnfusedLayer> findUnfusedLayers(Block &step) {
  return LayerFinder(step).find();
}

} // namespace partita::advice
