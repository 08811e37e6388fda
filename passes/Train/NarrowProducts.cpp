//===- NarrowProducts.cpp - Half precision for products -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Mixed precision as in Micikevicius et al., "Mixed Precision Training" (2018):
// what tensor cores multiply is rounded, and so are the activations that they
// produce, after they have been added up in f32.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/Float32Nodes.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Passes.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_NARROWPRODUCTS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

/// Marks the operations that stay in f32, for the length of the pass.
constexpr StringLiteral kStaysF32Attr = "nn.stays_f32";

bool staysF32(Operation *op) { return op->hasAttr(kStaysF32Attr); }

/// True if `op` multiplies integers by numbers and adds nothing up, as the
/// angles of rotary and sinusoidal embeddings are computed. In bf16, positions
/// above 256 would be rounded.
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

/// Marks the forward and backward operations of the nodes that stay in f32.
void markFloat32Nodes(ModuleOp module, Block &step) {
  auto nodeAt = [](Operation &op) {
    auto node = op.getLoc()->findInstanceOf<NameLoc>();
    return node ? node.getName().getValue() : StringRef();
  };
  llvm::StringSet<> nodes;
  if (auto listed = module->getAttrOfType<ArrayAttr>(kFloat32NodesAttr))
    for (Attribute name : listed)
      if (auto text = dyn_cast<StringAttr>(name))
        nodes.insert(text.getValue());
  Operation *loss = step.getTerminator()->getOperand(0).getDefiningOp();
  for (Operation &op : step)
    if (loss && op.isBeforeInBlock(loss) && scalesPositions(op))
      nodes.insert(nodeAt(op));
  for (Operation &op : step)
    // Adapters and the nodes of subgraphs are called NODE/NAME.
    for (StringRef name = nodeAt(op); !name.empty();
         name = name.contains('/') ? name.rsplit('/').first : "")
      if (nodes.contains(name))
        op.setAttr(kStaysF32Attr, UnitAttr::get(op.getContext()));
}

/// Whether tensor cores compute `op`.
bool isProduct(Operation &op) {
  if (!isa<MatmulOp, ConvOp, ConvInputGradOp, ConvFilterGradOp>(op) ||
      staysF32(&op))
    return false;
  // A product with a constant interpolates: its factors are weights of a mean,
  // which would not add up to 1 any more.
  return llvm::none_of(op.getOperands().take_front(2), [](Value operand) {
    return isa_and_nonnull<ConstantOp>(operand.getDefiningOp());
  });
}

/// Whether `op` is as good in 16 bits as in f32.
bool isMovement(Operation *op) {
  return isa<ReshapeOp, TransposeOp, SliceOp, ConcatOp, RotaryOp>(op);
}

/// Whether all readers of `value` can take 16 bits without a launch that casts.
bool isReadInHalves(Value value) {
  return llvm::all_of(value.getUses(), [](OpOperand &use) {
    Operation *user = use.getOwner();
    if (staysF32(user))
      return false;
    if (isMovement(user))
      return isReadInHalves(user->getResult(0));
    if (isa<LayerNormGradOp>(user))
      return use.getOperandNumber() == 0;
    return isProduct(*user) ||
           isa<PointwiseOpInterface, AttentionOp, AttentionGradOp, ReduceOp,
               VarianceOp, NormalizeOp, NormalizeSumsOp, NormalizeGradOp>(user);
  });
}

/// The result of a matmul after what its library call can do on the way.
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

/// The copies of one step's values in a shorter type.
class ShortCopies {
public:
  ShortCopies(Block &step, FloatType type)
      : loss(step.getTerminator()->getOperand(0).getDefiningOp()), type(type) {}

  /// Gives a product short factors; it still adds up, and results, in f32.
  /// False where it has others than f32 already.
  bool narrow(Operation &product) {
    auto factors = product.getOpOperands().take_front(2);
    if (llvm::any_of(factors, [](OpOperand &factor) {
          return !tensorType(factor.get()).getElementType().isF32();
        }))
      return false;
    for (OpOperand &factor : factors)
      factor.set(copyOf(factor.get(), &product));
    // The result's type of the gradients of a convolution is stated.
    if (auto matmul = dyn_cast<MatmulOp>(product))
      matmul.setWide(true);
    else if (auto conv = dyn_cast<ConvOp>(product))
      conv.setWide(true);
    return true;
  }

  /// Stores `value` in 16 bits.
  void round(Value value) {
    SmallVector<OpOperand *> uses(llvm::make_pointer_range(value.getUses()));
    Value back = widened(copyOf(value, nullptr));
    copies.erase(value);
    for (OpOperand *use : uses)
      use->set(back);
  }

  /// Gives attention short tensors, except for its mask and statistics.
  void narrowAttention(Operation *op) {
    bool isGrad = isa<AttentionGradOp>(op);
    for (OpOperand &operand : op->getOpOperands().take_front(isGrad ? 6 : 3))
      if (!isGrad || operand.getOperandNumber() != 2)
        operand.set(copyOf(operand.get(), op));
    for (Value result : op->getResults().drop_back(isGrad ? 0 : 1))
      shorten(result);
  }

  /// Lets `op` move short elements if that is what its operands were made of.
  void moveShort(Operation *op) {
    auto operands = op->getOpOperands().drop_back(isa<RotaryOp>(op) ? 2 : 0);
    if (!llvm::all_of(operands,
                      [&](OpOperand &each) { return shortOrigin(each.get()); }))
      return;
    for (OpOperand &operand : operands)
      operand.set(shortOrigin(operand.get()));
    shorten(op->getResult(0));
  }

  /// The backward pass reads the short copy of an activation anyway where a
  /// product does. Point-wise operations there, as the gradient of a ReLU, then
  /// read it, too, if that lets the long one go.
  void shareWithBackwardPass() {
    if (!loss)
      return;
    for (auto [value, copy] : copies) {
      Operation *producer = value.getDefiningOp();
      if (!producer || isa<ReadOp>(producer) ||
          !producer->isBeforeInBlock(loss))
        continue;
      SmallVector<OpOperand *> uses;
      bool canGo = llvm::any_of(
          copy.getUsers(), [&](Operation *user) { return isBackward(user); });
      for (OpOperand &use : value.getUses()) {
        if (!isBackward(use.getOwner()))
          continue;
        canGo &= isa<PointwiseOpInterface>(use.getOwner()) &&
                 !staysF32(use.getOwner());
        uses.push_back(&use);
      }
      if (canGo && !uses.empty())
        replace(uses, copy, value.getType());
    }
  }

  /// The gradient of a bias sums the copy that the other gradients read.
  void shareWithSums() {
    for (auto [value, copy] : copies) {
      // CSE may have made one sum of the biases of layers in f32 and 16 bits.
      if (llvm::any_of(value.getUsers(), staysF32))
        continue;
      for (OpOperand &use : llvm::make_early_inc_range(value.getUses()))
        if (isa<ReduceOp>(use.getOwner()) && isBackward(use.getOwner()) &&
            value.getDefiningOp() && isBackward(value.getDefiningOp()))
          replace(&use, copy, value.getType());
    }
  }

private:
  bool isBackward(Operation *op) const {
    return loss && loss->isBeforeInBlock(op);
  }

  /// What `value` was cast from, if that is short.
  Value shortOrigin(Value value) const {
    auto cast = value.getDefiningOp<CastOp>();
    return cast && tensorType(value).getElementType().isF32() &&
                   tensorType(cast.getX()).getElementType() == type
               ? cast.getX()
               : Value();
  }

  static CastOp widened(Value value) {
    OpBuilder builder(value.getContext());
    builder.setInsertionPointAfterValue(value);
    return builder.create<CastOp>(
        value.getLoc(), tensorType(value).clone(builder.getF32Type()), value);
  }

  void shorten(Value result) {
    result.setType(tensorType(result).clone(type));
    CastOp back = widened(result);
    result.replaceAllUsesExcept(back, back);
  }

  /// The copy of `value`, made behind it, where fusion joins it with what makes
  /// the value. Parameters and inputs are copied where they are first needed:
  /// they may still be on their way when the step begins.
  Value copyOf(Value value, Operation *user) {
    if (Value known =
            shortOrigin(value) ? shortOrigin(value) : copies.lookup(value))
      return known;
    auto isComputed = [](Value x) {
      return x.getDefiningOp() && !x.getDefiningOp<ReadOp>();
    };
    Operation *neighbour = isComputed(value) ? value.getDefiningOp() : user;
    OpBuilder builder(neighbour);
    if (isComputed(value))
      builder.setInsertionPointAfter(neighbour);
    RankedTensorType copy = tensorType(value).clone(type);
    Value made;
    // No loop is fused across a reshape.
    if (auto reshape = value.getDefiningOp<ReshapeOp>();
        reshape && isComputed(reshape.getX()))
      made = builder.create<ReshapeOp>(reshape.getLoc(), copy,
                                       copyOf(reshape.getX(), user));
    else
      made = builder.create<CastOp>(neighbour->getLoc(), copy, value);
    return copies[value] = made;
  }

  static void replace(ArrayRef<OpOperand *> uses, Value copy, Type type) {
    Operation *first = uses.front()->getOwner();
    for (OpOperand *use : uses)
      if (use->getOwner()->isBeforeInBlock(first))
        first = use->getOwner();
    OpBuilder builder(first);
    Value back = builder.create<CastOp>(first->getLoc(), type, copy);
    for (OpOperand *use : uses)
      use->set(back);
  }

  Operation *loss;
  FloatType type;
  llvm::MapVector<Value, Value> copies;
};

/// The activations and their gradients that products make.
DenseSet<Value> roundedResults(func::FuncOp step) {
  DenseSet<Value> rounded;
  BatchFactors batches(step);
  Operation *loss = step.front().getTerminator()->getOperand(0).getDefiningOp();
  for (Operation &op : step.front()) {
    // Between convolutions no f32 copy is kept for a residual connection or a
    // batch norm.
    Value image;
    if (isa<ConvOp>(op) && op.getOperand(0).getDefiningOp<ReluOp>())
      image = op.getOperand(0);
    if (isa<NormalizeGradOp>(op) &&
        op.getOperand(0).getDefiningOp<PointwiseOpInterface>())
      image = op.getOperand(0);
    if (image && tensorType(image).getElementType().isF32() &&
        isReadInHalves(image))
      rounded.insert(image);
    if (!isProduct(op) || !batches.of(op.getResult(0)) ||
        !tensorType(op.getOperand(0)).getElementType().isF32())
      continue;
    Value y = afterEpilogue(op.getResult(0));
    // Gradients may be partial sums, which are added before they are reduced.
    bool isTerm = isa<MatmulOp>(op) && loss && loss->isBeforeInBlock(&op) &&
                  llvm::any_of(y.getUsers(), llvm::IsaPred<AddOp>);
    if (!isTerm && isReadInHalves(y))
      rounded.insert(y);
  }
  return rounded;
}

struct NarrowProductsPass
    : partita::impl::NarrowProductsBase<NarrowProductsPass> {
  using NarrowProductsBase::NarrowProductsBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    const std::string &name = type;
    FloatType shortType;
    if (name == "bf16")
      shortType = FloatType::getBF16(&getContext());
    else if (name == "fp16")
      shortType = FloatType::getF16(&getContext());
    bool isKnown = shortType || name == "tf32";
    if (!isKnown || !step || step.getNumResults() != 1) {
      module.emitError() << (isKnown
                                 ? "has no function @step with a loss"
                                 : "unknown type '" + name +
                                       "' of factors; use bf16, fp16 or tf32");
      return signalPassFailure();
    }
    markFloat32Nodes(module, step.front());
    if (shortType)
      shorten(step, shortType);
    else
      allowTf32(step);
    for (Operation &op : step.front())
      op.removeAttr(kStaysF32Attr);
    module->setAttr("partita.precision", StringAttr::get(&getContext(), name));
  }

private:
  void allowTf32(func::FuncOp step) {
    for (Operation &op : step.front())
      if (isProduct(op) &&
          tensorType(op.getOperand(0)).getElementType().isF32()) {
        op.setAttr("tf32", UnitAttr::get(&getContext()));
        ++numProducts;
      }
  }

  void shorten(func::FuncOp step, FloatType shortType) {
    ShortCopies copies(step.front(), shortType);
    DenseSet<Value> rounded = roundedResults(step);
    for (Operation *op :
         llvm::to_vector(llvm::make_pointer_range(step.front()))) {
      if (staysF32(op))
        continue;
      if (isProduct(*op))
        numProducts += copies.narrow(*op);
      else if (isa<AttentionOp, AttentionGradOp>(op))
        copies.narrowAttention(op);
      else if (isMovement(op))
        copies.moveShort(op);
      if (op->getNumResults() == 1 && rounded.contains(op->getResult(0)))
        copies.round(op->getResult(0));
    }
    copies.shareWithBackwardPass();
    copies.shareWithSums();
    for (Operation &op :
         llvm::make_early_inc_range(llvm::reverse(step.front())))
      if (isa<CastOp, ReshapeOp>(op) && op.use_empty())
        op.erase();
  }
};

} // namespace
