//===- FusePointwise.cpp - Point-wise chains as one loop ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Fuses chains of point-wise operations into single loops. Such operations are
// limited by memory bandwidth, and each would otherwise be a kernel launch that
// writes a whole tensor for the next one to read. A *loop* is an nn.fused: its
// body computes one element of each result from one element of each operand,
// much like an element-wise linalg.generic.
//
// The pass first *wraps* each point-wise operation and broadcast in a loop of
// its own, so that only loops have to be fused. It then visits the loops in
// order, and *joins* into each *consumer* the *producers* of its operands, for
// as long as `shouldJoin` agrees. For example, this:
//
//     %e = nn.exp %x
//     %n = nn.neg %e
//     %s = nn.softmax %e
//
// becomes one loop and the softmax. The softmax still needs %e, so that becomes
// a second result of the loop:
//
//     %n, %e = nn.fused(%x) {
//     ^bb0(%0: f32):
//       %1 = math.exp %0
//       %2 = arith.negf %1
//       nn.yield %2, %1
//     }
//     %s = nn.softmax %e
//
// The joined loop takes the consumer's position. If the softmax stood between
// the other two, it would need %e too early for that. The only way to join them
// would then be to move the consumer up to the producer, which the pass does
// only if it saves memory (`gainsByHoisting`).
//
// No arithmetic is duplicated: a producer is moved and never cloned, and one of
// a smaller shape is joined only if its body computes nothing.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Positions.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Fuse/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FUSEPOINTWISE
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// More operands than this make one loop slow and hard to read.
constexpr size_t kMaxOperands = 12;

/// The most point-wise operations in one loop; a longer chain is divided. The
/// time of a join is linear in the loop's length, and the time of the C++
/// compiler grows faster than that.
constexpr size_t kMaxJoined = 512;

bool isScalarConstant(Value value) {
  auto constant = value.getDefiningOp<ConstantOp>();
  return constant && constant.getValue().isSplat();
}

/// The element of a splat constant, as an arith.constant.
Value constantBody(OpBuilder &builder, Location loc, ConstantOp constant) {
  auto elements = cast<DenseElementsAttr>(constant.getValue());
  Type type = elements.getElementType();
  if (isa<FloatType>(type))
    return scalarLiteral(builder, loc, type,
                         elements.getSplatValue<APFloat>().convertToDouble());
  // A double would round a large integer.
  return builder.create<arith::ConstantOp>(
      loc, elements.getSplatValue<IntegerAttr>());
}

/// Creates an nn.fused that inherits the split of `like` and whether it is
/// recomputed, and moves the builder into its empty body.
FusedOp createLoop(OpBuilder &builder, Location loc, TypeRange types,
                   ValueRange inputs, Operation *like) {
  auto fused = builder.create<FusedOp>(loc, types, inputs);
  if (Attribute split = like->getAttr(spmd::kSplitAttr))
    fused->setAttr(spmd::kSplitAttr, split);
  inheritRecomputed(like, fused);
  Block *body = builder.createBlock(&fused.getBody());
  for (Value input : inputs)
    body->addArgument(tensorType(input).getElementType(), input.getLoc());
  return fused;
}

/// Returns the element of `input` in the body of `fused`.
Value elementOf(FusedOp fused, Value input) {
  auto inputs = fused.getInputs();
  return fused.getBody().getArgument(llvm::find(inputs, input) -
                                     inputs.begin());
}

/// Makes an nn.fused of one operation. Splat constants move into the body;
/// a broadcast passes its operand's element on.
FusedOp wrap(Operation *op) {
  PassBuilder builder(op);
  SmallVector<Value> inputs;
  for (Value operand : op->getOperands())
    if (!isScalarConstant(operand) && !llvm::is_contained(inputs, operand))
      inputs.push_back(operand);
  FusedOp fused =
      createLoop(builder, op->getLoc(), op->getResultTypes(), inputs, op);
  SmallVector<Value> scalars;
  for (Value operand : op->getOperands())
    scalars.push_back(isScalarConstant(operand)
                          ? constantBody(builder, op->getLoc(),
                                         operand.getDefiningOp<ConstantOp>())
                          : elementOf(fused, operand));
  Value result;
  if (auto constant = dyn_cast<ConstantOp>(op))
    result = constantBody(builder, op->getLoc(), constant);
  else if (auto pointwise = dyn_cast<PointwiseOpInterface>(op))
    result = pointwise.buildScalarBody(builder, op->getLoc(), scalars);
  else
    result = scalars[0];
  builder.create<YieldOp>(op->getLoc(), result);
  op->getResult(0).replaceAllUsesWith(fused.getResult(0));
  op->erase();
  return fused;
}

/// The order of a block's operations, and where its variables are assigned.
class BlockOrder : public Positions {
public:
  explicit BlockOrder(Block &block) : Positions(block) {
    for (AssignOp assign : block.getOps<AssignOp>())
      assigns[assign.getVariable()].push_back(assign);
  }

  bool isAssignedBetween(StringRef variable, Operation *a, Operation *b) const {
    auto found = assigns.find(variable);
    if (found == assigns.end())
      return false;
    auto next = llvm::partition_point(
        found->second, [&](Operation *assign) { return isBefore(assign, a); });
    return next != found->second.end() && isBefore(*next, b);
  }

private:
  llvm::StringMap<SmallVector<Operation *, 1>> assigns;
};

/// Whether `producer` may be computed at the place of `consumer`: every other
/// user of its results stands after the consumer.
bool canMoveTo(FusedOp producer, FusedOp consumer,
               const BlockOrder &positions) {
  for (Operation *user : producer->getUsers())
    if (user != consumer && (user->getBlock() != consumer->getBlock() ||
                             positions.isBefore(user, consumer)))
      return false;
  // What the producer reads must not be written in between.
  for (Value input : producer.getInputs())
    if (auto read = input.getDefiningOp<ReadOp>();
        read &&
        positions.isAssignedBetween(read.getVariable(), producer, consumer))
      return false;
  return true;
}

/// Whether `consumer` can move up to just after `producer`, and that saves
/// memory: its results must be smaller than those results of the producer that
/// only it reads. For example:
///
///     %t, %e = nn.fused(%x)    // the producer; both results are f32
///     %s = nn.softmax %e       // keeps the producer from moving down
///     %h = nn.fused(%t)        // the consumer, a cast to bf16
///
/// If the cast moves up and is joined, the loop writes %h instead of %t, which
/// is twice as large. Under mixed precision, the two gradients of a gated MLP
/// share one loop in this way.
bool gainsByHoisting(FusedOp producer, FusedOp consumer,
                     const BlockOrder &positions) {
  int64_t gain = 0;
  for (Value input : consumer.getInputs()) {
    Operation *source = input.getDefiningOp();
    if (source && positions.isBefore(producer, source))
      return false;
    if (source != producer)
      continue;
    // Within one loop, a product and a sum may become a fused multiply-add,
    // which rounds differently. Recomputation can prevent the hoisting, so
    // turning it on would then change the results.
    Operation *yield = producer.getBody().front().getTerminator();
    if (yield->getOperand(cast<OpResult>(input).getResultNumber())
            .getDefiningOp<arith::MulFOp>())
      return false;
    if (input.hasOneUse())
      gain += byteSize(tensorType(input));
  }
  for (Value result : consumer.getOutputs())
    gain -= byteSize(tensorType(result));
  return gain > 0;
}

ArrayRef<int64_t> shapeOfFused(FusedOp op) {
  return shapeOf(op.getOutputs()[0]);
}

/// Joins `producer` into `consumer`. Results of the producer that others use
/// become results of the joined operation.
FusedOp join(FusedOp producer, FusedOp consumer) {
  PassBuilder builder(consumer);
  SmallVector<Value> inputs(producer.getInputs());
  for (Value input : consumer.getInputs())
    if (input.getDefiningOp() != producer && !llvm::is_contained(inputs, input))
      inputs.push_back(input);
  SmallVector<Type> types(consumer.getResultTypes());
  SmallVector<Value> kept;
  for (Value result : producer.getOutputs())
    if (llvm::any_of(result.getUsers(),
                     [&](Operation *user) { return user != consumer; })) {
      kept.push_back(result);
      types.push_back(result.getType());
    }
  auto loc = builder.getFusedLoc({producer.getLoc(), consumer.getLoc()});
  FusedOp fused = createLoop(builder, loc, types, inputs, consumer);
  // The scalar operations are moved, which is much faster than cloning them.
  Block &joined = fused.getBody().front();
  DenseMap<Value, Value> scalars;
  for (FusedOp from : {producer, consumer}) {
    Block &body = from.getBody().front();
    for (auto [argument, input] :
         llvm::zip(body.getArguments(), from.getInputs()))
      argument.replaceAllUsesWith(input.getDefiningOp() == producer
                                      ? scalars.at(input)
                                      : elementOf(fused, input));
    for (auto [result, element] :
         llvm::zip(from.getOutputs(), body.back().getOperands()))
      scalars[result] = element;
    joined.getOperations().splice(joined.end(), body.getOperations(),
                                  body.begin(), body.back().getIterator());
  }
  SmallVector<Value> outputs(consumer.getOutputs());
  outputs.append(kept);
  builder.create<YieldOp>(loc, llvm::map_to_vector(outputs, [&](Value output) {
                            return scalars.at(output);
                          }));
  for (auto [old, now] : llvm::zip(outputs, fused.getOutputs()))
    old.replaceAllUsesExcept(now, consumer);
  consumer.erase();
  producer.erase();
  return fused;
}

/// Whether joining is allowed and worth it.
bool shouldJoin(FusedOp producer, FusedOp consumer,
                const BlockOrder &positions) {
  if (producer->getBlock() != consumer->getBlock() ||
      !(canMoveTo(producer, consumer, positions) ||
        gainsByHoisting(producer, consumer, positions)))
    return false;
  // A recomputed operation is kept out of the loops of gradients. These loops,
  // and so their rounding, are then the same with and without recomputation.
  if (isRecomputed(producer) && !isRecomputed(consumer))
    return false;
  // The passes of a function are separate calls.
  if (passOf(producer.getOperation()) != passOf(consumer.getOperation()) &&
      compilesToFunction(consumer))
    return false;
  size_t operands = producer.getInputs().size() + consumer.getInputs().size();
  if (operands > kMaxOperands)
    return false;
  if (shapeOfFused(producer) == shapeOfFused(consumer))
    return true;
  // A producer of a smaller shape would be evaluated again for each element of
  // the consumer. So it is joined only if its body is just the yield, as for a
  // broadcast. The joined loop cannot return its result, so that must have no
  // other user.
  bool isFree = llvm::hasSingleElement(producer.getBody().front());
  return isFree && producer->hasOneUse() && producer->getNumResults() == 1;
}

struct FusePointwisePass : partita::impl::FusePointwiseBase<FusePointwisePass> {
  void runOnOperation() override {
    if (failed(verifyFunctions(getOperation())))
      return signalPassFailure();
    for (auto function : getOperation().getOps<func::FuncOp>())
      run(function.front());
  }

private:
  void run(Block &block) {
    // For a function, `shouldJoin` relies on the marks that rewrites have left
    // out.
    if (compilesToFunction(block.getParentOp()))
      hoistIntoUsersPass(block);
    for (Operation &op : llvm::make_early_inc_range(block)) {
      // Loops inline a splat constant. Any other user needs it as a tensor,
      // which a loop without operands fills.
      bool isConstantForOthers =
          isa<ConstantOp>(op) && isScalarConstant(op.getResult(0)) &&
          llvm::any_of(op.getUsers(), [](Operation *user) {
            return !isa<PointwiseOpInterface, BroadcastOp, FusedOp>(user);
          });
      if (isa<PointwiseOpInterface, BroadcastOp>(op) || isConstantForOthers)
        wrap(&op);
    }
    for (Operation &op : llvm::make_early_inc_range(llvm::reverse(block)))
      if (isOpTriviallyDead(&op))
        op.erase();
    BlockOrder positions(block);
    // The number of point-wise operations in each loop.
    DenseMap<Operation *, size_t> lengths;
    // Consumers are visited in program order, so each producer has already
    // taken in its own producers.
    for (FusedOp consumer : llvm::to_vector(block.getOps<FusedOp>())) {
      lengths[consumer] = 1;
      bool changed = true;
      while (changed) {
        changed = false;
        for (Value input : consumer.getInputs()) {
          auto producer = input.getDefiningOp<FusedOp>();
          if (!producer)
            continue;
          size_t length = lengths.lookup(producer) + lengths.lookup(consumer);
          if (length > kMaxJoined || !shouldJoin(producer, consumer, positions))
            continue;
          if (!canMoveTo(producer, consumer, positions)) {
            consumer->moveAfter(producer);
            setPass(consumer, passOf(input));
          }
          consumer = join(producer, consumer);
          positions.notePlaced(consumer);
          lengths[consumer] = length;
          ++numFused;
          changed = true;
          break;
        }
      }
    }
    // A loop of the backward pass may have taken in the operation that computes
    // the loss. If the forward pass uses its result, it now belongs to that
    // pass.
    hoistIntoUsersPass(block);
  }
};

} // namespace
