//===- ClassProgram.cpp - The function of one rank class ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// ClassProgram.h has the terms and an example. This file first builds the local
// copy of one operation, then the function, and then the moves. The section
// "Operations" joins these, and handles empty parts.
//
//===----------------------------------------------------------------------===//

#include "passes/Partition/ClassProgram.h"
#include "dialects/Dist/Interfaces/Downcasts.h"
#include "dialects/Dist/Interfaces/ShardingRules.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Experts.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

const std::vector<Move> &MovePaths::find(RankedTensorType type, LayoutAttr from,
                                         LayoutAttr to) {
  std::unique_ptr<std::vector<Move>> &path =
      paths[Key(type, std::pair(from, to))];
  if (!path) {
    int64_t bytes = (type.getElementTypeBitWidth() + 7) / 8;
    path = std::make_unique<std::vector<Move>>();
    if (!sameLayout(grid, from, to, type))
      *path = findMoves(toGrid(grid), sizesOf(type), bytes,
                        toLayout(grid, from), toLayout(grid, to));
  }
  return *path;
}

namespace {

bool isEmptyTensor(Type type) {
  return cast<RankedTensorType>(type).getNumElements() == 0;
}

/// Returns the identity of `combiner`, such as 0 for a sum.
Attribute neutralElement(Type type, nn::Combine combiner) {
  if (auto real = dyn_cast<FloatType>(type)) {
    const llvm::fltSemantics &semantics = real.getFloatSemantics();
    APFloat value = APFloat::getZero(semantics);
    if (combiner == nn::Combine::prod)
      value = APFloat::getOne(semantics);
    if (combiner == nn::Combine::max || combiner == nn::Combine::min)
      value = APFloat::getInf(semantics, combiner == nn::Combine::max);
    return FloatAttr::get(real, value);
  }
  unsigned width = type.getIntOrFloatBitWidth();
  APInt value(width, combiner == nn::Combine::prod ? 1 : 0);
  if (combiner == nn::Combine::max)
    value = APInt::getSignedMinValue(width);
  if (combiner == nn::Combine::min)
    value = APInt::getSignedMaxValue(width);
  return IntegerAttr::get(type, value);
}

Value makeSplat(OpBuilder &builder, Location loc, Type type,
                nn::Combine combiner) {
  auto tensor = cast<RankedTensorType>(type);
  auto value = DenseElementsAttr::get(
      tensor, neutralElement(tensor.getElementType(), combiner));
  return builder.create<nn::ConstantOp>(loc, value);
}

/// What `rank` computes of `op`.
nn::LocalPart partOf(Operation *op, const nn::IterationSpace &space,
                     const OpLayouts &needed, GridAttr grid, int64_t rank) {
  nn::LocalPart part;
  part.bounds =
      boundsOf(grid, space, op->getAttrOfType<SplitAttr>(kSplitAttr), rank);
  for (auto [operand, layout] : llvm::zip(op->getOperands(), needed.operands))
    part.operands.push_back(boxOf(grid, layout, nn::tensorType(operand), rank));
  for (auto [result, layout] : llvm::zip(op->getResults(), needed.computed))
    part.results.push_back(boxOf(grid, layout, nn::tensorType(result), rank));
  return part;
}

/// Records in `spmd.whole` what cannot be derived from the local `copy`: the
/// attributes of `op` that the copy has changed, and the global result types if
/// they cannot be inferred.
void noteWhole(Operation *op, Operation *copy) {
  MLIRContext *context = op->getContext();
  NamedAttrList whole;
  for (NamedAttribute attr : op->getAttrs())
    if (attr.getName() != kSplitAttr && attr.getName() != kDowncastAttr &&
        copy->getAttr(attr.getName()) != attr.getValue() &&
        !isa<nn::ConstantOp>(op))
      whole.set(attr.getName(), attr.getValue());
  if (!isa<InferTypeOpInterface>(op) || isa<nn::ConstantOp>(op)) {
    SmallVector<Attribute> types;
    for (Type type : op->getResultTypes())
      types.push_back(TypeAttr::get(type));
    whole.set("results", ArrayAttr::get(context, types));
  }
  if (!whole.empty())
    copy->setAttr(spmd::kWholeAttr, whole.getDictionary(context));
}

/// Returns the split of `op` with each redundant block size set to 1. A split
/// may require that shards consist of whole blocks of some size. That is
/// redundant if the blocks divide evenly among the ranks: 64 rows on 2 ranks
/// give shards of 32, with blocks of 8 as with blocks of 1. Such a size only
/// matters while a step may still be divided into micro-batches, and would make
/// equal programs print differently.
SplitAttr withoutIdleBlocks(Operation *op, GridAttr gridAttr) {
  auto split = op->getAttrOfType<SplitAttr>(kSplitAttr);
  if (llvm::all_of(split.getBlocks(), [](int64_t block) { return block == 1; }))
    return split;
  nn::IterationSpace space = cast<nn::PartitionableOp>(op).getIterationSpace();
  Grid grid = toGrid(gridAttr);
  Cuts cuts = cutsOf(gridAttr, space, split);
  for (auto [cut, dim] : llvm::zip(cuts, space.dims))
    if (dim.size % (cut.block * grid.partsOf(cut.axes)) == 0)
      cut.block = 1;
  return makeSplit(op->getContext(), gridAttr, space, cuts);
}

/// Returns a copy of `op` with the types and attributes of `rank`'s part. The
/// copy is not inserted into a block. Regions compute on scalars, so they are
/// cloned unchanged.
Operation *localCopy(Operation *op, const OpLayouts &needed, GridAttr grid,
                     int64_t rank, ValueRange operands, IRMapping &mapping) {
  Operation *copy = op->cloneWithoutRegions();
  copy->setOperands(operands);
  for (auto [from, to] : llvm::zip(op->getRegions(), copy->getRegions()))
    from.cloneInto(&to, mapping);
  for (auto [result, value, layout] :
       llvm::zip(copy->getResults(), op->getResults(), needed.computed))
    result.setType(localType(grid, layout, nn::tensorType(value), rank));
  copy->removeAttr(kDowncastAttr);
  if (!copy->removeAttr(kSplitAttr))
    return copy;
  copy->setAttr(spmd::kSplitAttr, withoutIdleBlocks(op, grid));
  if (auto constant = dyn_cast<nn::ConstantOp>(copy)) {
    // Only a splat needs resizing, since the iteration space of any other
    // constant allows no split. If a type does not fit, the constant's verifier
    // fails.
    auto value = dyn_cast<DenseElementsAttr>(constant.getValue());
    if (value && value.isSplat())
      constant.setValueAttr(value.resizeSplat(nn::tensorType(constant.getY())));
    noteWhole(op, copy);
    return copy;
  }
  auto partitionable = cast<nn::PartitionableOp>(op);
  // Some operations, such as masks, depend on the offset of their shard. The
  // offset differs among the ranks of a class, so the copy gets the layout,
  // from which each rank computes its own.
  if (Value placed = partitionable.getPlacedValue()) {
    LayoutAttr layout;
    for (auto [operand, want] : llvm::zip(op->getOperands(), needed.operands))
      if (operand == placed)
        layout = want;
    for (auto [result, made] : llvm::zip(op->getResults(), needed.computed))
      if (result == placed)
        layout = withoutPartial(made);
    copy->setAttr("layout", layout);
    noteWhole(op, copy);
    return copy;
  }
  nn::IterationSpace space = partitionable.getIterationSpace();
  cast<nn::PartitionableOp>(copy).localizeAttributes(
      op, partOf(op, space, needed, grid, rank));
  noteWhole(op, copy);
  return copy;
}

} // namespace

bool ClassProgram::hasLocalAttributes(Operation *op) {
  return op->hasAttr(kSplitAttr) && isa<nn::PartitionableOp>(op) &&
         !isa<nn::PointwiseOpInterface, nn::ConstantOp>(op);
}

DictionaryAttr ClassProgram::attributesOf(Operation *op,
                                          const ValueLayouts &layouts,
                                          GridAttr grid, int64_t rank) {
  // Block arguments stand in for the operands. Their types affect only one
  // attribute, the groups of a convolution, and ranks with different sizes are
  // in different classes already.
  const OpLayouts &needed = layouts.of(op);
  SmallVector<Value> operands;
  Block block;
  for (auto [operand, layout] : llvm::zip(op->getOperands(), needed.operands))
    operands.push_back(block.addArgument(
        localType(grid, layout, nn::tensorType(operand), rank), op->getLoc()));
  IRMapping mapping;
  Operation *copy = localCopy(op, needed, grid, rank, operands, mapping);
  DictionaryAttr attributes = copy->getAttrDictionary();
  copy->erase();
  return attributes;
}

Operation *ClassProgram::firstLike(Operation *op, const ValueLayouts &layouts,
                                   EqualOps &seen) {
  const OpLayouts &needed = layouts.of(op);
  return seen.firstLike(op,
                        EqualOps::factsOf(needed.operands, needed.computed));
}

RankedTensorType ClassProgram::local(Value value, LayoutAttr layout) {
  return localType(grid, layout, nn::tensorType(value), rank);
}

func::FuncOp ClassProgram::build(OpBuilder &builder, StringRef name,
                                 FlatSymbolRefAttr classSymbol) {
  SmallVector<Type> inputs, results;
  for (Value argument : function.getArguments())
    inputs.push_back(local(argument, layouts.of(argument)));
  Operation *terminator = function.front().getTerminator();
  ArrayRef<LayoutAttr> resultLayouts = layouts.of(terminator).operands;
  for (auto [value, layout] :
       llvm::zip_equal(terminator->getOperands(), resultLayouts))
    results.push_back(local(value, layout));
  auto copy = builder.create<func::FuncOp>(
      function.getLoc(), name, builder.getFunctionType(inputs, results));
  copy->setAttr(spmd::kClassAttr, classSymbol);
  if (Attribute known = function->getAttr(spmd::kPhaseAttr))
    copy->setAttr(spmd::kPhaseAttr, known);
  else if (auto phase = spmd::symbolizePhase(function.getName()))
    spmd::setPhase(copy, *phase);
  else
    copy->setAttr(spmd::kPhaseAttr, function.getSymNameAttr());
  Block *body = copy.addEntryBlock();
  for (auto [i, argument] : llvm::enumerate(function.getArguments())) {
    body->getArgument(i).setLoc(argument.getLoc());
    mapping.map(argument, body->getArgument(i));
    copy.setArgAttrs(i, function.getArgAttrDict(i));
    copy.setArgAttr(i, spmd::kGlobalAttr, TypeAttr::get(argument.getType()));
    copy.setArgAttr(i, kLayoutAttr, layouts.of(argument));
  }
  auto exit =
      OpBuilder::atBlockEnd(body).create<func::ReturnOp>(terminator->getLoc());
  nn::PassBuilder inner(exit);
  collectEager();
  prefetches = planWeightPrefetches(function, layouts);
  sentInBf16 = valuesSentInBf16(function);
  for (Value argument : function.getArguments()) {
    inner.pass = nn::passOf(argument);
    moveEagerly(inner, argument);
  }
  for (Operation &op : function.front().without_terminator()) {
    inner.pass = nn::passOf(&op);
    copyOp(inner, &op);
  }
  for (OpOperand &use : terminator->getOpOperands()) {
    inner.pass = nn::passOfUse(use);
    exit.getOperandsMutable().append(moved(inner, use));
  }
  for (auto [i, value] : llvm::enumerate(terminator->getOperands())) {
    copy.setResultAttrs(i, function.getResultAttrDict(i));
    copy.setResultAttr(i, spmd::kGlobalAttr, TypeAttr::get(value.getType()));
    copy.setResultAttr(i, kLayoutAttr, resultLayouts[i]);
  }
  // A move belongs to the pass of its first user. If an earlier pass shares it,
  // it must belong to that one.
  nn::hoistIntoUsersPass(*body);
  return copy;
}

//===----------------------------------------------------------------------===//
// Moves
//===----------------------------------------------------------------------===//

Value ClassProgram::moved(OpBuilder &builder, Value value, LayoutAttr want,
                          Location user) {
  LayoutAttr have = layouts.of(value);
  RankedTensorType type = nn::tensorType(value);
  Value x = mapping.lookup(value);
  const auto &path = paths.find(type, have, want);
  if (path.empty())
    return x;
  // The path starts at the canonical form of the layout.
  LayoutAttr at =
      toAttr(builder.getContext(), grid,
             simplify(toGrid(grid), toLayout(grid, have), sizesOf(type)));
  for (const Move &move : path) {
    LayoutAttr to = toAttr(builder.getContext(), grid, move.to);
    Value &known = moves[{value, to}];
    if (!known || mayComeLater(known)) {
      known = makeMove(builder, value, x, move, at, to, user);
      fragments[known] = fragment;
      // Mark the moves that send an f32 value in 16 bits. `sentInBf16` has the
      // values that `--comm-precision bf16` selects. `isScatteredInHalves` is
      // true of the results of linear layers with 16-bit operands, which are
      // reduce-scattered in that half precision. A halo is too small to pay for
      // casting the whole shard, and eager values must stay exact.
      bool scatters = move.kind == MoveKind::reduceScatter;
      if ((sentInBf16.contains(value) ||
           (scatters && isScatteredInHalves(value))) &&
          !eager.count(value) && move.kind != MoveKind::slice &&
          move.kind != MoveKind::haloExchange)
        known.getDefiningOp()->setAttr(kDowncastAttr, builder.getUnitAttr());
      // The inputs gathered so far are not the output layer's, since this
      // reduce-scatter follows them. The backward pass will gather them again.
      if (scatters && nn::passOf(value) == nn::Pass::forward)
        for (auto each : std::exchange(gathered, {}))
          transient.insert(each);
    }
    x = known;
    at = to;
  }
  return x;
}

Value ClassProgram::moved(OpBuilder &builder, OpOperand &use) {
  Operation *user = use.getOwner();
  StringRef parameter = nn::isUpdate(user) ? nn::updatedVariable(user) : "";
  if (StringAttr subject = nn::gradientSubjectOf(use))
    parameter = subject;
  if (nn::VariableOp variable = layouts.variable(parameter))
    sync = variable->getAttrOfType<SyncAttr>(kSyncAttr);
  // The reshard of a result is named after the layer that has computed it.
  bool isResult = user->hasTrait<OpTrait::IsTerminator>();
  Value result = moved(builder, use.get(),
                       layouts.of(user).operands[use.getOperandNumber()],
                       isResult ? use.get().getLoc() : user->getLoc());
  sync = SyncAttr();
  return result;
}

/// True if `reshard` was built in a fragment that may run after the current
/// one, so that it cannot be shared. A zero-bubble pipeline defers a stage's
/// weight gradients to a `weights` fragment, which waits only for that stage's
/// backward pass. It may thus run before the backward pass of an earlier stage,
/// and before the `weights` fragment of any other.
bool ClassProgram::mayComeLater(Value reshard) {
  spmd::BeginOp madeIn = fragments.lookup(reshard);
  if (!fragment || fragment.getKind() != spmd::FragmentKind::weights || !madeIn)
    return false;
  if (madeIn.getKind() == spmd::FragmentKind::backward)
    return madeIn.getStage() < fragment.getStage();
  return madeIn.getKind() == spmd::FragmentKind::weights && madeIn != fragment;
}

/// Makes a recomputed operation reshard its saved operands again, so that they
/// are not kept in two layouts until the backward pass. An operand that is a
/// partial sum is kept in its reduced form instead.
void ClassProgram::forgetReshards(Operation *recomputed) {
  for (auto [x, want] :
       llvm::zip(recomputed->getOperands(), layouts.of(recomputed).operands))
    if (layouts.of(x).getPartial().empty() && reread.insert({x, want}).second)
      for (const Move &move :
           paths.find(nn::tensorType(x), layouts.of(x), want)) {
        std::pair<Value, Attribute> key(x,
                                        toAttr(x.getContext(), grid, move.to));
        moves.erase(key);
        transient.erase(key);
      }
}

/// Under sequence parallelism only the shard of a linear layer's input is
/// saved, and the gradient of the weight gathers it again. The output layer
/// keeps what it has gathered, since its gradient follows at once.
///
/// Such an input has at least three dimensions, of which the last is not
/// sharded, and needs exactly one all-gather. For example:
///
///                      batch     position   feature
///     x has          [[data],    [tp],      []]
///     matmul needs   [[data],    [],        []]
void ClassProgram::gatherPositionsAgain(nn::MatmulOp matmul) {
  for (auto [x, want] : llvm::zip(matmul->getOperands(),
                                  layouts.of(matmul.getOperation()).operands)) {
    LayoutAttr have = layouts.of(x);
    if (have.getDims().size() < 3 || !have.getDims().back().empty() ||
        eager.count(x))
      continue;
    const std::vector<Move> &path = paths.find(nn::tensorType(x), have, want);
    if (path.size() != 1 || path.front().kind != MoveKind::allGather)
      continue;
    std::pair<Value, Attribute> key(
        x, toAttr(x.getContext(), grid, path.front().to));
    if (nn::isForward(matmul) && nn::shapeOf(matmul.getB()).size() == 2)
      gathered.insert(key);
    else if (!nn::isForward(matmul) && transient.erase(key))
      moves.erase(key);
  }
}

Value ClassProgram::makeMove(OpBuilder &builder, Value global, Value x,
                             const Move &move, LayoutAttr from, LayoutAttr to,
                             Location user) {
  SmallVector<Attribute> names;
  for (int axis : move.axes)
    names.push_back(grid.getAxes()[axis]);
  ArrayAttr axes = builder.getArrayAttr(names);
  Type type = local(global, to);
  TypeAttr whole = TypeAttr::get(global.getType());
  switch (move.kind) {
  case MoveKind::allReduce: {
    auto reduce = builder.create<spmd::AllReduceOp>(
        global.getLoc(),
        *spmd::symbolizeReduction(dist::nameOf(from.getPartialKind())), x,
        axes);
    if (sync)
      reduce->setAttr(kSyncAttr, sync);
    return reduce;
  }
  case MoveKind::slice:
    return builder.create<spmd::SliceOp>(user, type, x, from, to, whole,
                                         builder.getArrayAttr({}));
  case MoveKind::reduceScatter:
    return builder.create<spmd::ReduceScatterOp>(global.getLoc(), type, x, from,
                                                 to, whole, axes);
  case MoveKind::allGather:
    return builder.create<spmd::AllGatherOp>(user, type, x, from, to, whole,
                                             axes);
  case MoveKind::allToAll:
    return builder.create<spmd::AllToAllOp>(user, type, x, from, to, whole,
                                            axes);
  case MoveKind::haloExchange:
    return builder.create<spmd::HaloExchangeOp>(user, type, x, from, to, whole,
                                                axes);
  case MoveKind::exchange:
    return builder.create<spmd::ExchangeOp>(user, type, x, from, to, whole,
                                            axes);
  }
  llvm_unreachable("unknown move");
}

//===----------------------------------------------------------------------===//
// Operations
//===----------------------------------------------------------------------===//

void ClassProgram::copyOp(OpBuilder &builder, Operation *op) {
  const OpLayouts &needed = layouts.of(op);
  SmallVector<Value> operands;
  if (auto begin = dyn_cast<spmd::BeginOp>(op))
    fragment = begin;
  if (nn::isRecomputed(op))
    forgetReshards(op);
  else if (auto matmul = dyn_cast<nn::MatmulOp>(op))
    gatherPositionsAgain(matmul);
  for (OpOperand &use : op->getOpOperands())
    operands.push_back(moved(builder, use));
  for (OpOperand *use : prefetches.lookup(op))
    moved(builder, *use);
  Operation *first =
      op->hasAttr(kSplitAttr) ? firstLike(op, layouts, equalOps) : op;
  if (Operation *known = parts.lookup(first)) {
    Operation *copy = known->cloneWithoutRegions();
    copy->setLoc(op->getLoc());
    copy->setOperands(operands);
    return finish(builder, op, builder.insert(copy)->getResults());
  }
  SmallVector<Type> types;
  for (auto [result, layout] : llvm::zip(op->getResults(), needed.computed))
    types.push_back(local(result, layout));
  if (succeeded(replaceEmpty(builder, op, operands, types)))
    return;
  Operation *copy = localCopy(op, needed, grid, rank, operands, mapping);
  builder.insert(copy);
  parts[first] = copy;
  finish(builder, op, copy->getResults());
}

/// Maps the results of `op` to the values `computed`. Where a rank has computed
/// more than its own shard, a slice drops the rest.
void ClassProgram::finish(OpBuilder &builder, Operation *op,
                          ValueRange computed) {
  const OpLayouts &needed = layouts.of(op);
  for (auto [i, result] : llvm::enumerate(op->getResults())) {
    Value value = computed[i];
    if (!sameLayout(grid, needed.computed[i], needed.results[i],
                    nn::tensorType(result)))
      value = builder.create<spmd::SliceOp>(
          op->getLoc(), local(result, needed.results[i]), value,
          needed.computed[i], needed.results[i],
          TypeAttr::get(result.getType()), builder.getArrayAttr({}));
    mapping.map(result, value);
    moveEagerly(builder, result);
  }
}

void ClassProgram::collectEager() {
  for (Operation &op : function.front().without_terminator())
    if (op.hasAttr(kFactorsAttr) && isa<nn::MatmulOp>(op))
      for (OpOperand &use : op.getOpOperands())
        eager[use.get()].push_back(&use);
  // A function's small gradients are reduced side by side at its end, where the
  // scheduler joins them into one collective.
  for (OpOperand &use : function.front().getTerminator()->getOpOperands())
    if (!nn::gradientSubjectOf(use) ||
        !nn::isSmallGradient(use.get().getType()))
      eager[use.get()].push_back(&use);
}

void ClassProgram::moveEagerly(OpBuilder &builder, Value value) {
  for (OpOperand *use : eager.lookup(value))
    moved(builder, *use);
}

/// Replaces a part that has empty operands or results, so that kernels never
/// see empty tensors. An empty result or a reduction over nothing becomes a
/// constant, and a concat drops its empty operands. Fails if the part needs no
/// replacement.
LogicalResult ClassProgram::replaceEmpty(OpBuilder &builder, Operation *op,
                                         ArrayRef<Value> operands,
                                         ArrayRef<Type> types) {
  auto partitionable = dyn_cast<nn::PartitionableOp>(op);
  if (!partitionable || types.empty() || operands.empty())
    return failure();
  bool isNothing = llvm::all_of(types, isEmptyTensor);
  bool lacksOperand = llvm::any_of(
      operands, [](Value operand) { return isEmptyTensor(operand.getType()); });
  // An nn.remap has one operand, or source, for each range of input rows that a
  // shard needs. In a roll or in circular padding, one source holds the rows
  // from the opposite end of the tensor, and is empty on the ranks that need
  // none of those. So a remap lacks an operand only if all sources are empty.
  if (auto remap = dyn_cast<nn::RemapOp>(op))
    lacksOperand = llvm::all_of(
        ValueRange(operands).take_front(remap.getSources().size()).getTypes(),
        isEmptyTensor);
  if (!isNothing && !lacksOperand)
    return failure();
  if (auto concat = dyn_cast<nn::ConcatOp>(op); concat && !isNothing) {
    SmallVector<Value> kept;
    SmallVector<Attribute> all;
    SmallVector<int64_t> present;
    for (auto [i, operand] : llvm::enumerate(operands)) {
      all.push_back(TypeAttr::get(op->getOperand(i).getType()));
      if (isEmptyTensor(operand.getType()))
        continue;
      kept.push_back(operand);
      present.push_back(i);
    }
    auto copy = builder.create<nn::ConcatOp>(op->getLoc(), types[0], kept,
                                             concat.getAxisAttr());
    nn::inheritRecomputed(op, copy);
    if (op->hasAttr(kSplitAttr))
      copy->setAttr(spmd::kSplitAttr, withoutIdleBlocks(op, grid));
    copy->setAttr(
        spmd::kWholeAttr,
        builder.getDictionaryAttr(
            {builder.getNamedAttr("operands", builder.getArrayAttr(all)),
             builder.getNamedAttr("present",
                                  builder.getDenseI64ArrayAttr(present))}));
    finish(builder, op, copy->getResults());
    return success();
  }
  nn::Combine combiner = nn::Combine::sum;
  for (const nn::IterationDim &dim : partitionable.getIterationSpace().dims)
    if (dim.kind == nn::DimKind::reduction)
      combiner = dim.combiner;
  auto conv = dyn_cast<nn::ConvOp>(op);
  SmallVector<Value> results;
  auto name = builder.getNamedAttr(
      "op", builder.getStringAttr(op->getName().getStringRef()));
  auto standFor = [&](Value value) {
    unsigned i = results.size();
    // Each stand-in gets a number, so that two equal ones are not merged. A
    // collective may reduce each of them in place.
    value.getDefiningOp()->setAttr(
        spmd::kStandsForAttr,
        builder.getDictionaryAttr(
            {name,
             builder.getNamedAttr("number",
                                  builder.getI64IntegerAttr(standIns++)),
             builder.getNamedAttr("result", builder.getI64IntegerAttr(i)),
             builder.getNamedAttr("of",
                                  TypeAttr::get(op->getResult(i).getType())),
             builder.getNamedAttr("layout", layouts.of(op).computed[i])}));
    if (op->hasAttr(nn::kStatisticAttr))
      value.getDefiningOp()->setAttr(nn::kStatisticAttr, builder.getUnitAttr());
    results.push_back(value);
  };
  for (Type type : types) {
    if (conv && conv.getBias() && !isEmptyTensor(type)) {
      // All windows of this part cover only padding, so the result is the bias.
      SmallVector<int64_t> shape(cast<RankedTensorType>(type).getRank(), 1);
      shape[1] = cast<RankedTensorType>(type).getDimSize(1);
      Value bias = builder.create<nn::ReshapeOp>(
          op->getLoc(),
          RankedTensorType::get(shape,
                                cast<RankedTensorType>(type).getElementType()),
          operands[2]);
      bias.getDefiningOp()->setAttr(spmd::kStandsForAttr,
                                    builder.getDictionaryAttr({name}));
      standFor(builder.create<nn::BroadcastOp>(op->getLoc(), type, bias));
      continue;
    }
    standFor(makeSplat(builder, op->getLoc(), type, combiner));
  }
  finish(builder, op, results);
  return success();
}
