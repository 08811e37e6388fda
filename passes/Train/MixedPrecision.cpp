//===- MixedPrecision.cpp - 16-bit operands for matmuls -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The pass partita-narrow-products gives matmuls, convolutions and attention
// 16-bit operands, so that they can run on tensor cores. It follows
// Micikevicius et al., "Mixed Precision Training" (2018): products are added up
// in f32, and weights, their gradients and the optimizer state stay in f32. The
// pass runs after the gradients are built, and rewrites forward and backward
// pass alike.
//
//   factor    One of the two operands that a matmul or convolution multiplies.
//   copy      The 16-bit version of an f32 value. Its users share one copy.
//   half      The 16-bit type, bf16 or fp16. A *downcast* converts to it, and
//             an *upcast* back to f32.
//   movement  An operation that rearranges elements, such as a transpose.
//   adapter   The pair of small matmuls that LoRA adds beside a layer.
//
// For example, two layers before a softmax become, with shapes left out:
//
//   %x16 = nn.cast %x  : f32 -> bf16
//   %a16 = nn.cast %w1 : f32 -> bf16
//   %h   = nn.matmul %x16, %a16 {wide}     // `wide`: the result is f32
//   %h16 = nn.cast %h  : f32 -> bf16
//   %b16 = nn.cast %w2 : f32 -> bf16
//   %y   = nn.matmul %h16, %b16 {wide}
//   %p   = nn.softmax %y                   // reads f32
//
// The pass also decides which activations are stored only in 16 bits, which
// halves their memory and traffic. All users of %h can read 16 bits, so they
// all get %h16, through an upcast if they need f32. The cast directly follows
// the matmul, so that the two can be fused. A softmax is no such user, so the
// logits %y stay in f32.
//
// With the type tf32 no tensor changes, and operations only get the attribute
// `tf32`. The file has predicates first, and Downcaster::downcastTo then lists
// the steps of the rewrite.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Adapters.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/Partita/LayerName.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Simplify/Rewrites.h"
#include "passes/Train/Passes.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_MIXEDPRECISION
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

/// True if `op` is an outer product with integers, which is how the angles of
/// rotary and sinusoidal embeddings are computed. It must stay in f32, since
/// bf16 would round positions above 256.
bool scalesPositions(Operation &op) {
  auto matmul = dyn_cast<MatmulOp>(op);
  if (!matmul || shapeOf(matmul.getA()).size() < 2 ||
      shapeOf(matmul.getA()).end()[matmul.getTransposeA() ? -2 : -1] != 1)
    return false;
  return llvm::any_of(op.getOperands().take_front(2), [](Value factor) {
    while (isa_and_nonnull<ReshapeOp, TransposeOp, BroadcastOp, SliceOp>(
        factor.getDefiningOp()))
      factor = factor.getDefiningOp()->getOperand(0);
    auto cast = factor.getDefiningOp<CastOp>();
    return isa_and_nonnull<IotaOp>(factor.getDefiningOp()) ||
           (cast && tensorType(cast.getX()).getElementType().isIntOrIndex());
  });
}

/// Returns the operations that must stay in f32. These are the forward and
/// backward operations of the model's nodes that `nn.float32_nodes` lists, or
/// that scale positions.
DenseSet<Operation *> float32Operations(func::FuncOp step) {
  auto nodeAt = [](Operation &op) { return LayerName::of(op.getLoc()).node; };
  llvm::StringSet<> nodes;
  if (auto listed =
          step->getParentOp()->getAttrOfType<ArrayAttr>(kFloat32NodesAttr))
    for (Attribute name : listed)
      if (auto text = dyn_cast<StringAttr>(name))
        nodes.insert(text.getValue());
  for (Operation &op : step.front())
    if (isForward(&op) && scalesPositions(op))
      nodes.insert(nodeAt(op));
  DenseSet<Operation *> found;
  for (Operation &op : step.front())
    // Adapters and the nodes of subgraphs are called NODE/NAME, and stay in f32
    // if NODE does.
    for (StringRef name = nodeAt(op); !name.empty();
         name = name.contains('/') ? name.rsplit('/').first : "")
      if (nodes.contains(name))
        found.insert(&op);
  return found;
}

bool isF32(Value value) { return tensorType(value).getElementType().isF32(); }

/// True if `op` is a movement. It is as accurate in 16 bits as in f32.
bool isMovement(Operation *op) {
  return isa<ReshapeOp, TransposeOp, SliceOp, ConcatOp, RemapOp, RotaryOp>(op);
}

/// Returns the operands whose elements a movement moves. The last two operands
/// of a remap or a rotary embedding are tables, which keep their types.
MutableArrayRef<OpOperand> movedOperands(Operation *op) {
  return op->getOpOperands().drop_back(isa<RemapOp, RotaryOp>(op) ? 2 : 0);
}

/// True for a recurrent layer or its gradient. Only its first operand, by which
/// it multiplies in each time step, is downcast. Its states stay in f32.
bool isRecurrent(Operation *op) {
  return isa<RecurrentOp, RecurrentGradOp>(op);
}

bool isLinearAttention(Operation *op) {
  return isa<LinearAttentionOp, LinearAttentionGradOp>(op);
}

/// True if `op` is a linear attention or a causal convolution, or a gradient of
/// one, and `value` is an operand or result with the tokens' features. Only
/// these are downcast, while gates, states and filters stay in f32.
bool holdsTokenFeatures(Operation *op, Value value) {
  if (isLinearAttention(op))
    return shapeOf(value).size() == 4;
  if (auto conv = dyn_cast<CausalConvOp>(op))
    return value == conv.getX() || value == conv.getY();
  auto grad = dyn_cast<CausalConvFilterGradOp>(op);
  return grad && (value == grad.getX() || value == grad.getDy());
}

/// If `y` is the result of a matmul, returns the value after the bias and ReLU
/// that its library call can apply as an epilogue. Without a bias, returns `y`.
Value afterEpilogue(Value y) {
  auto soleUser = [](Value value) {
    return value.hasOneUse() ? *value.user_begin() : nullptr;
  };
  auto add = dyn_cast_or_null<AddOp>(soleUser(y));
  if (!add || !y.getDefiningOp<MatmulOp>() ||
      std::min(shapeOf(add.getA()).size(), shapeOf(add.getB()).size()) != 1)
    return y;
  auto relu = dyn_cast_or_null<ReluOp>(soleUser(add));
  return relu ? relu.getY() : add.getY();
}

/// If the only user of `term` adds a layer's matmul and its adapter's, or the
/// input gradients of the two, returns that add. Otherwise returns null.
AddOp adapterSumOf(Value term) {
  auto sum = term.hasOneUse() ? dyn_cast<AddOp>(*term.user_begin()) : AddOp();
  auto adapter = sum ? sum.getB().getDefiningOp<MatmulOp>() : MatmulOp();
  if (!adapter || !isOfAdapter(adapter))
    return {};
  Operation *layer = sum.getA().getDefiningOp();
  return isa_and_nonnull<MatmulOp>(layer) ||
                 (isa_and_nonnull<AddOp>(layer) && isForward(sum))
             ? sum
             : AddOp();
}

/// True if `value` is the sum over each token's experts in a mixture of
/// experts, or adds several such sums, as those of a layer, its bias and its
/// adapter.
bool isSumOverExperts(Value value) {
  if (auto sum = value.getDefiningOp<AddOp>())
    return llvm::all_of(sum->getOperands(), isSumOverExperts);
  auto routed = value.getDefiningOp<RoutedMatmulOp>();
  return routed && routed.combines();
}

/// True if the only user of `value` adds it to another sum over experts.
bool isTermOfExperts(Value value) {
  return value.hasOneUse() && isa<AddOp>(*value.user_begin()) &&
         isSumOverExperts(value.user_begin()->getResult(0));
}

/// Turns (layer + adapter) + bias into (layer + bias) + adapter, so that each
/// of the two matmuls can be fused with one add.
void addBiasesFirst(func::FuncOp step) {
  for (MatmulOp layer : llvm::to_vector(step.getOps<MatmulOp>())) {
    AddOp sum = adapterSumOf(layer);
    if (!sum || sum.getA() != layer || !sum->hasOneUse())
      continue;
    auto biased = dyn_cast<AddOp>(*sum->user_begin());
    if (!biased || biased.getType() != sum.getType() ||
        std::min(shapeOf(biased.getA()).size(),
                 shapeOf(biased.getB()).size()) != 1)
      continue;
    biased->replaceUsesOfWith(sum, layer);
    biased.replaceAllUsesWith(sum.getY());
    sum.getAMutable().assign(biased);
    sum->moveAfter(biased);
  }
}

/// True if `op` only moves whole heads, runs of their features, or the channels
/// of images.
bool movesFeatures(Operation *op) {
  if (auto transpose = dyn_cast_or_null<TransposeOp>(op))
    return transpose.getPermutation().size() > 2 &&
           transpose.getPermutation().back() + 1 ==
               transpose.getType().getRank();
  if (auto concat = dyn_cast_or_null<ConcatOp>(op))
    return concat.getAxis() + 1 == shapeOf(concat).size() ||
           (concat.getAxis() == 1 && shapeOf(concat).size() > 3);
  return isa_and_nonnull<ReshapeOp, RemapOp, RotaryOp>(op);
}

/// Rewrites one step, and keeps the 16-bit copies of its values.
class Downcaster {
public:
  explicit Downcaster(func::FuncOp step)
      : step(step), inFloat32(float32Operations(step)) {}

  /// Lets tensor cores round f32 operands. Returns how many operations may.
  unsigned allowTf32() {
    unsigned count = 0;
    for (Operation &op : step.front())
      if ((usesTensorCores(&op) ||
           ((isRecurrent(&op) || isLinearAttention(&op)) && !staysF32(&op))) &&
          isF32(op.getOperand(0))) {
        op.setAttr("tf32", UnitAttr::get(op.getContext()));
        ++count;
      }
    return count;
  }

  /// Returns how many matmuls and convolutions got operands of `half`.
  unsigned downcastTo(FloatType half) {
    type = half;
    unsigned count = 0;
    addBiasesFirst(step);
    DenseSet<Value> rounded = roundedResults();
    DenseSet<Operation *> lookUps = embeddingLookUps();
    for (Operation *op :
         llvm::to_vector(llvm::make_pointer_range(step.front()))) {
      if (staysF32(op))
        continue;
      if (usesTensorCores(op))
        count += downcastFactors(op);
      else if (isa<AttentionOp, AttentionGradOp>(op))
        downcastAttention(op);
      else if (isLinearAttention(op) ||
               isa<CausalConvOp, CausalConvFilterGradOp>(op))
        downcastTokenFeatures(op);
      else if (isRecurrent(op))
        op->setOperand(0, copyOf(op->getOperand(0), op));
      else if (isMovement(op))
        downcastMovement(op);
      else if (lookUps.contains(op))
        downcastLookUp(cast<GatherOp>(op));
      if (op->getNumResults() == 1 && rounded.contains(op->getResult(0)))
        round(op->getResult(0));
    }
    shareWithBackwardPass();
    shareWithSums();
    eraseUnusedCopies();
    hoistDowncasts();
    eraseUnusedCopies();
    return count;
  }

private:
  void eraseUnusedCopies() {
    copies.clear();
    for (Operation &op :
         llvm::make_early_inc_range(llvm::reverse(step.front())))
      if (isa<CastOp, ReshapeOp>(op) && op.use_empty())
        op.erase();
  }

  bool staysF32(Operation *op) const { return inFloat32.contains(op); }

  bool usesTensorCores(Operation *op) const {
    if (!isa<MatmulOp, ConvOp, ConvInputGradOp, ConvFilterGradOp,
             RoutedMatmulOp, RoutedMatmulGradOp>(op) ||
        staysF32(op))
      return false;
    // In a mixture of experts, a bias is added by a routed matmul whose first
    // factor is all ones, which are exact in any type.
    if (isa<RoutedMatmulOp, RoutedMatmulGradOp>(op) &&
        splatValue(op->getOperand(0)) == 1.0 && !splatValue(op->getOperand(1)))
      return true;
    // A matmul with a constant is taken to be an interpolation. The constant
    // holds the weights of a mean, which would no longer add up to 1 in 16
    // bits.
    return llvm::none_of(op->getOperands().take_front(2), [](Value operand) {
      return isa_and_nonnull<ConstantOp>(operand.getDefiningOp());
    });
  }

  /// True if all users of `value` can read it in 16 bits, without a separate
  /// kernel for the upcast.
  bool isReadIn16Bits(Value value) const {
    return llvm::all_of(value.getUses(), [&](OpOperand &use) {
      Operation *user = use.getOwner();
      if (staysF32(user))
        return false;
      if (isMovement(user))
        return isReadIn16Bits(user->getResult(0));
      if (isa<LayerNormOp, LayerNormGradOp>(user))
        return use.getOperandNumber() <= unsigned(isa<LayerNormGradOp>(user));
      return usesTensorCores(user) || holdsTokenFeatures(user, value) ||
             isa<PointwiseOpInterface, AttentionOp, AttentionGradOp, ReduceOp,
                 VarianceOp, NormalizeOp, NormalizeSumsOp, NormalizeGradOp,
                 GroupMeanOp, GroupNormSumsOp>(user);
    });
  }

  /// Returns the activations and their gradients that are stored in 16 bits.
  DenseSet<Value> roundedResults() const {
    DenseSet<Value> rounded;
    BatchFactors batches(step);
    for (Operation &op : func::FuncOp(step).front()) {
      // Store the images between convolutions in 16 bits, so that no f32 tensor
      // is kept just for a residual connection or a batch norm.
      Value image;
      if (isa<ConvOp>(op) && op.getOperand(0).getDefiningOp<ReluOp>())
        image = op.getOperand(0);
      if (isa<NormalizeGradOp, GroupNormSumsOp>(op) &&
          op.getOperand(0).getDefiningOp<PointwiseOpInterface>())
        image = op.getOperand(0);
      if (image && isF32(image) && isReadIn16Bits(image))
        rounded.insert(image);
      // The adapter or bias of experts is added by a point-wise loop, and the
      // sum is then sliced. Store that sum in 16 bits too.
      if (auto sum = dyn_cast<AddOp>(op);
          sum && isForward(sum) && !staysF32(sum) && isF32(sum) &&
          simplify::withoutReshapes(sum.getB())
              .getDefiningOp<RoutedMatmulOp>() &&
          !isTermOfExperts(sum) && isReadIn16Bits(sum))
        rounded.insert(sum);
      if (!usesTensorCores(&op) || !batches.of(op.getResult(0)) ||
          !isF32(op.getOperand(0)))
        continue;
      Value y = afterEpilogue(op.getResult(0));
      // With an adapter, one of the two matmuls accumulates onto the 16-bit
      // result of the other. That addend is the adapter's result, or the
      // layer's if the layer has a bias.
      Value addend = y;
      if (AddOp sum = adapterSumOf(y)) {
        addend = sum.getA().getDefiningOp<AddOp>() ? sum.getA() : sum.getB();
        y = sum;
      }
      // A term of a gradient or of a sum over experts stays in f32. Such terms
      // may be partial sums, which are added to each other before they are
      // reduced over ranks.
      bool isTerm = (isa<MatmulOp, RoutedMatmulOp>(op) && !isForward(&op) &&
                     llvm::any_of(y.getUsers(), llvm::IsaPred<AddOp>)) ||
                    isTermOfExperts(y);
      if (!isTerm && isReadIn16Bits(y)) {
        rounded.insert(addend);
        rounded.insert(y);
      }
    }
    return rounded;
  }

  /// Returns the embedding look-ups: gathers of rows from a trained f32 matrix,
  /// by indices that depend on the samples.
  DenseSet<Operation *> embeddingLookUps() const {
    DenseSet<Operation *> found;
    BatchFactors batches(step);
    SymbolTable symbols(step->getParentOp());
    for (auto gather : func::FuncOp(step).getOps<GatherOp>())
      if (auto read = gather.getTable().getDefiningOp<ReadOp>();
          read && isF32(read) && shapeOf(read).size() == 2 &&
          gather.getAxis() == 0 && batches.of(gather) &&
          symbols.lookup<VariableOp>(read.getVariable()).getRole() ==
              Role::parameter)
        found.insert(gather);
    return found;
  }

  /// Makes a look-up read the 16-bit copy of its table. The step's layers then
  /// need no f32 table, which ZeRO would have to gather in addition to the copy
  /// that a tied output layer reads.
  void downcastLookUp(GatherOp gather) {
    gather.getTableMutable().assign(copyOf(gather.getTable(), gather));
    downcastResult(gather.getY());
  }

  /// Gives `op` 16-bit factors; its sums and its result stay f32. Returns false
  /// if a factor has another type than f32 already.
  bool downcastFactors(Operation *op) {
    if (!llvm::all_of(op->getOperands().take_front(2), isF32))
      return false;
    for (OpOperand &factor : op->getOpOperands().take_front(2))
      factor.set(copyOf(factor.get(), op));
    // The gradients of a convolution state their result type themselves.
    if (auto matmul = dyn_cast<MatmulOp>(op))
      matmul.setWide(true);
    else if (auto conv = dyn_cast<ConvOp>(op))
      conv.setWide(true);
    return true;
  }

  /// Stores `value` in 16 bits: all its users now read an upcast of its copy.
  void round(Value value) {
    SmallVector<OpOperand *> uses(llvm::make_pointer_range(value.getUses()));
    Value back = upcast(copyOf(value, nullptr));
    copies.erase(value);
    for (OpOperand *use : uses)
      use->set(back);
  }

  /// Gives attention 16-bit tensors, except for its mask, its bias and the
  /// statistics of its softmax.
  void downcastAttention(Operation *op) {
    bool isGrad = isa<AttentionGradOp>(op);
    for (OpOperand &operand : op->getOpOperands().take_front(isGrad ? 6 : 3))
      if (!isGrad || operand.getOperandNumber() != 2)
        operand.set(copyOf(operand.get(), op));
    bool endsInF32 = !isGrad || cast<AttentionGradOp>(op).getTrainsBias();
    for (Value result : op->getResults().drop_back(endsInF32 ? 1 : 0))
      downcastResult(result);
  }

  void downcastTokenFeatures(Operation *op) {
    for (OpOperand &operand : op->getOpOperands())
      if (holdsTokenFeatures(op, operand.get()))
        operand.set(copyOf(operand.get(), op));
    for (Value result : op->getResults())
      if (holdsTokenFeatures(op, result))
        downcastResult(result);
  }

  /// Makes a movement work in 16 bits, if all its operands are upcasts anyway.
  void downcastMovement(Operation *op) {
    MutableArrayRef<OpOperand> operands = movedOperands(op);
    if (!llvm::all_of(operands, [&](OpOperand &each) {
          return beforeUpcast(each.get());
        }))
      return;
    for (OpOperand &operand : operands)
      operand.set(beforeUpcast(operand.get()));
    downcastResult(op->getResult(0));
  }

  /// Hoists the downcasts of activations above the movements that produce them.
  /// The heads of an attention are then downcast in the norm or point-wise loop
  /// that computes them.
  void hoistDowncasts() {
    BatchFactors batches(step);
    SmallVector<CastOp> casts;
    for (CastOp cast : step.getOps<CastOp>())
      if (cast.getType().getElementType() == type && isF32(cast.getX()) &&
          batches.of(cast.getX()))
        casts.push_back(cast);
    for (CastOp cast : casts)
      if (moveIn16Bits(cast.getX())) {
        cast.replaceAllUsesWith(cast.getX());
        cast.erase();
      }
  }

  /// If `value` has a single user and comes from an operation that only moves
  /// features, changes its type to 16 bits and returns true. The downcast moves
  /// to the operands of that operation, or further up.
  bool moveIn16Bits(Value value) {
    Operation *op = value.getDefiningOp();
    // A remap may read its source several times.
    Operation *reader = *value.user_begin();
    if (llvm::count(value.getUsers(), reader) !=
            std::distance(value.user_begin(), value.user_end()) ||
        !movesFeatures(op) || staysF32(op))
      return false;
    if (!isF32(value))
      return true;
    for (OpOperand &operand : movedOperands(op))
      if (!moveIn16Bits(operand.get()))
        operand.set(copyOf(operand.get(), op));
    value.setType(tensorType(value).clone(type));
    return true;
  }

  /// If a backward matmul reads the copy of an activation, point-wise gradients
  /// such as a ReLU's read it too, so that the f32 tensor need not be saved.
  void shareWithBackwardPass() {
    for (auto [value, copy] : copies) {
      if (!isComputed(value) || !isForward(value.getDefiningOp()))
        continue;
      SmallVector<OpOperand *> uses;
      bool canGo = !llvm::all_of(copy.getUsers(), isForward);
      for (OpOperand &use : value.getUses()) {
        if (isForward(use.getOwner()))
          continue;
        canGo &= isa<PointwiseOpInterface>(use.getOwner()) &&
                 !staysF32(use.getOwner());
        uses.push_back(&use);
      }
      if (canGo && !uses.empty())
        replace(uses, copy, value.getType());
    }
  }

  /// Makes the gradient of a bias sum the 16-bit copy of the output's gradient,
  /// which the layer's other gradients read anyway.
  void shareWithSums() {
    for (auto [value, copy] : copies) {
      // A gradient that a function is given may be summed before it is copied.
      // CSE may have merged the bias gradients of an f32 layer and a 16-bit
      // layer, so skip a value that has any user which stays in f32.
      if (passOf(value) == nn::Pass::forward || isa<BlockArgument>(value) ||
          llvm::any_of(value.getUsers(),
                       [&](Operation *user) { return staysF32(user); }))
        continue;
      for (OpOperand &use : llvm::make_early_inc_range(value.getUses()))
        if (isa<ReduceOp>(use.getOwner()))
          replace(&use, copy, value.getType());
    }
  }

  /// Returns the 16-bit value that `value` was upcast from, or null.
  Value beforeUpcast(Value value) const {
    auto cast = value.getDefiningOp<CastOp>();
    return cast && isF32(value) &&
                   tensorType(cast.getX()).getElementType() == type
               ? cast.getX()
               : Value();
  }

  static bool isComputed(Value value) {
    return value.getDefiningOp() && !value.getDefiningOp<ReadOp>();
  }

  static CastOp upcast(Value value) {
    PassBuilder builder(&value.getParentBlock()->back(), passOf(value));
    builder.setInsertionPointAfterValue(value);
    return builder.create<CastOp>(
        value.getLoc(), tensorType(value).clone(builder.getF32Type()), value);
  }

  /// Changes the type of `result` to 16 bits, and gives its users an upcast.
  void downcastResult(Value result) {
    result.setType(tensorType(result).clone(type));
    CastOp back = upcast(result);
    result.replaceAllUsesExcept(back, back);
  }

  /// Returns the 16-bit copy of `value`, and creates it if there is none. The
  /// cast directly follows the producer, with which it will be fused.
  /// Parameters and inputs are cast just before their first `user`, since their
  /// transfer may not have ended when the step begins.
  Value copyOf(Value value, Operation *user) {
    if (Value known =
            beforeUpcast(value) ? beforeUpcast(value) : copies.lookup(value))
      return known;
    Operation *neighbour = isComputed(value) ? value.getDefiningOp() : user;
    PassBuilder builder(neighbour);
    if (isComputed(value))
      builder.setInsertionPointAfter(neighbour);
    RankedTensorType copy = tensorType(value).clone(type);
    Value made;
    // Fusion does not cross a reshape, so cast before the reshape.
    if (auto reshape = value.getDefiningOp<ReshapeOp>();
        reshape && isComputed(reshape.getX()))
      made = builder.create<ReshapeOp>(reshape.getLoc(), copy,
                                       copyOf(reshape.getX(), user));
    else
      made = builder.create<CastOp>(neighbour->getLoc(), copy, value);
    return copies[value] = made;
  }

  /// Makes all `uses` read one upcast of `copy`, placed before the first of
  /// them.
  static void replace(ArrayRef<OpOperand *> uses, Value copy, Type type) {
    Operation *first = uses.front()->getOwner();
    for (OpOperand *use : uses)
      if (use->getOwner()->isBeforeInBlock(first))
        first = use->getOwner();
    PassBuilder builder(first);
    Value back = builder.create<CastOp>(first->getLoc(), type, copy);
    for (OpOperand *use : uses)
      use->set(back);
  }

  func::FuncOp step;
  DenseSet<Operation *> inFloat32;
  FloatType type;
  /// Maps an f32 value to its 16-bit copy.
  llvm::MapVector<Value, Value> copies;
};

/// Marks 16-bit attention as `fast`. The attribute only matters to cuDNN, which
/// has no attention in f32.
void allowFastAttention(func::FuncOp function) {
  for (Operation &op : function.front())
    if (isa<AttentionOp, AttentionGradOp>(op) && !isF32(op.getOperand(0)))
      op.setAttr("fast", UnitAttr::get(op.getContext()));
}

struct MixedPrecisionPass
    : partita::impl::MixedPrecisionBase<MixedPrecisionPass> {
  using MixedPrecisionBase::MixedPrecisionBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    const std::string &name = type;
    FloatType half;
    if (name == "bf16")
      half = FloatType::getBF16(&getContext());
    else if (name == "fp16")
      half = FloatType::getF16(&getContext());
    bool isKnown = half || name == "tf32";
    if (!isKnown || !step ||
        (step.getNumResults() != 1 && !compilesToFunction(module))) {
      module.emitError() << (isKnown
                                 ? "has no function @step with a loss"
                                 : "unknown type '" + name +
                                       "' of factors; use bf16, fp16 or tf32");
      return signalPassFailure();
    }
    for (auto function : module.getOps<func::FuncOp>()) {
      bool evaluates =
          function.getName() == "eval" || function.getName() == "predict";
      if (function != step && !(evaluation && evaluates))
        continue;
      Downcaster downcaster(function);
      numMatmuls += half ? downcaster.downcastTo(half) : downcaster.allowTf32();
      if (fastAttention)
        allowFastAttention(function);
    }
    module->setAttr(kPrecisionAttr, StringAttr::get(&getContext(), name));
  }
};

} // namespace
