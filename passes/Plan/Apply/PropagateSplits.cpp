//===- PropagateSplits.cpp - A split for every operation ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Sharding propagation. A plan gives splits to only some operations, such as
// matmuls and convolutions. This pass derives the splits of all others, and the
// layouts of arguments and variables, so that little has to be resharded.
// ShardingRules.h defines splits and has the rules for a single operation.
//
// One walk in program order decides everything. An operation keeps the split
// that it has. A gradient operation takes that of its forward operation, if one
// is known. Any other *follows* its operands: it is split as its largest
// operand is sharded, and then as the next largest is, while unused axes
// remain.
//
// A value is *open* as long as it has no layout. Arguments, variables, splat
// constants and what is computed from those alone start out open. The first
// user with a split *demands* a layout, and the value is then *made* in it,
// which propagates backwards through its open producers. A value that is still
// open at the end is replicated. A *generated* value depends on constants
// alone, so for a second layout its producer is cloned, which needs no
// communication.
//
// For example, on the grid tp = 2, where only the first matmul has a split:
//
//   operation                 split                 open operands become
//   %h = nn.matmul %x, %w1    n = [tp], given       %x [[], []], %w1 [[], [tp]]
//   %a = nn.add %h, %b        d1 = [tp], from %h    %b [[tp]]
//   %y = nn.matmul %a, %w2    k = [tp], from %a     %w2 [[tp], []]
//   %r = nn.relu %y           none
//
// This is Megatron's tensor parallelism. %y is a partial sum over tp, but the
// pass inserts no collective: the partitioner adds the all-reduce before %r.
//
// FunctionSplits does this for one function. @step goes first, and the other
// functions take over its layouts of arguments and variables.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/PartialSums.h"
#include "dialects/NN/IR/AttentionLoops.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Signature.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Plan/Apply/BalanceScores.h"
#include "passes/Plan/Apply/CallerLayouts.h"
#include "passes/Plan/Apply/ExpertSums.h"
#include "passes/Plan/Apply/FollowState.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Apply/QueryHeads.h"
#include "passes/Plan/Apply/SequenceParallel.h"
#include "passes/Plan/Apply/Splits.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "llvm/ADT/StringMap.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

namespace partita {
#define GEN_PASS_DEF_PROPAGATESPLITS
#include "passes/Plan/Apply/Passes.h.inc"
} // namespace partita

namespace {

/// Layouts that all functions of a module agree on.
struct SharedLayouts {
  llvm::StringMap<LayoutAttr> variables;
  llvm::StringMap<LayoutAttr> arguments;
  /// A program has one *entry* for each input shape, and all entries share
  /// their variables. These are the layouts that the leading entry has given
  /// them, which override what the first user demands. See FollowState.h.
  llvm::StringMap<LayoutAttr> ofLeader;
};

/// Splits the operations of one function.
class FunctionSplits {
public:
  FunctionSplits(func::FuncOp function, GridAttr grid, SharedLayouts &shared,
                 ArrayRef<int> batchAxes)
      : function(function), context(function.getContext()), gridAttr(grid),
        grid(toGrid(grid)), shared(shared), batchAxes(batchAxes),
        residual(function),
        readersOfExperts(plan::findReadersOfExpertSums(function)) {}

  void run() {
    for (BlockArgument argument : function.getArguments())
      if (!nn::gradientSubjectOf(argument))
        visitArgument(argument);
    for (Operation &op :
         llvm::make_early_inc_range(function.front().without_terminator())) {
      llvm::for_each(op.getOperands(), [&](Value x) { followOutput(x); });
      visit(&op);
    }
    shardUnusedInputs();
    // Values that are still open become replicated.
    for (Value argument : function.getArguments())
      settle(argument);
    for (Operation &op : function.front().without_terminator())
      for (Value result : op.getResults())
        settle(result);
    for (auto [i, argument] : llvm::enumerate(function.getArguments()))
      function.setArgAttr(i, kLayoutAttr, layouts.lookup(argument));
  }

private:
  //===--------------------------------------------------------------------===//
  // Arguments and variables
  //===--------------------------------------------------------------------===//

  /// Gives an argument the layout that it has in an earlier function, or else
  /// shards its batch over `batchAxes`. If neither applies, it stays open.
  void visitArgument(BlockArgument argument) {
    if (auto it = shared.arguments.find(nn::nameOfInput(argument));
        it != shared.arguments.end()) {
      layouts[argument] = it->second;
      return;
    }
    std::optional<int> dim = nn::batchDimOf(argument);
    if (!dim || batchAxes.empty())
      return;
    Layout layout = Layout::replicated(nn::shapeOf(argument).size());
    layout.dims[*dim].axes.assign(batchAxes.begin(), batchAxes.end());
    fix(argument, toAttr(context, gridAttr, layout));
  }

  /// If `operand` is the gradient that a function is given for an output, it is
  /// sharded like that output, as the gradient from a loss would be.
  void followOutput(Value operand) {
    StringAttr subject = nn::gradientSubjectOf(operand);
    if (!subject || !isOpen(operand))
      return;
    if (std::optional<unsigned> number = nn::findResult(function, subject))
      if (LayoutAttr given = layouts.lookup(nn::resultsOf(function)[*number]))
        fix(operand, withoutVarying(given));
  }

  LayoutAttr withoutVarying(LayoutAttr given) const {
    Layout layout = toLayout(gridAttr, given);
    layout.varying.clear();
    return toAttr(context, gridAttr, layout);
  }

  /// Shards the batch of each unused input like that of the other inputs.
  /// Evaluation or prediction may read an input that training does not, and all
  /// inputs of a sample must be on the same ranks.
  void shardUnusedInputs() {
    auto inputs = llvm::make_filter_range(
        function.getArguments(),
        [](BlockArgument input) { return nn::batchDimOf(input).has_value(); });
    auto read = llvm::find_if(
        inputs, [&](BlockArgument input) { return !isOpen(input); });
    if (read == inputs.end())
      return;
    Layout ofRead = toLayout(gridAttr, layouts.lookup(*read));
    // An nn.note_violation checks at run time a condition that the export
    // assumed. It is sharded like the samples too, since no user demands a
    // layout for its result.
    int samples = *nn::batchDimOf(*read);
    for (Value check : function.getOps<nn::NoteViolationOp>()) {
      if (!isOpen(check) ||
          nn::shapeOf(check) != nn::shapeOf(*read).slice(samples, 1))
        continue;
      Layout layout = Layout::replicated(1);
      layout.dims[0] = ofRead.dims[samples];
      make(check, toAttr(context, gridAttr, layout));
    }
    for (BlockArgument input : inputs) {
      if (!isOpen(input) || !input.use_empty())
        continue;
      Layout layout = Layout::replicated(nn::shapeOf(input).size());
      layout.dims[*nn::batchDimOf(input)] = ofRead.dims[*nn::batchDimOf(*read)];
      fix(input, toAttr(context, gridAttr, layout));
    }
  }

  /// Sets the layout of an argument or of a variable's value, for all
  /// functions. If an earlier function or read has set one, that layout stays.
  void fix(Value value, LayoutAttr layout) {
    layout = tilingOf(gridAttr, layout, nn::tensorType(value));
    if (auto argument = dyn_cast<BlockArgument>(value)) {
      layout = shared.arguments.try_emplace(nn::nameOfInput(argument), layout)
                   .first->second;
    } else {
      auto read = cast<nn::ReadOp>(value.getDefiningOp());
      if (LayoutAttr given = shared.ofLeader.lookup(read.getVariable()))
        layout = given;
      layout = shared.variables.try_emplace(read.getVariable(), layout)
                   .first->second;
    }
    layouts[value] = layout;
  }

  //===--------------------------------------------------------------------===//
  // Operations
  //===--------------------------------------------------------------------===//

  bool isOpen(Value value) const { return !layouts.count(value); }

  /// True if the result of `op` may stay open as long as all its operands are.
  static bool canStayOpen(Operation *op) {
    if (auto constant = dyn_cast<nn::ConstantOp>(op))
      return constant.getValue().isSplat();
    return op->getNumResults() == 1;
  }

  /// True if `op` broadcasts the bias of a windowed attention to all windows.
  /// Its operand is much cheaper to reshard than its result.
  static bool repeatsBias(Operation *op) {
    auto isTerm = [](OpOperand &use) {
      auto attention = dyn_cast<nn::AttentionOp>(use.getOwner());
      return attention && attention.getBias() == use.get();
    };
    return isa<nn::BroadcastOp>(op) &&
           llvm::any_of(op->getUsers(), [&](Operation *user) {
             return isa<nn::ReshapeOp>(user) &&
                    llvm::any_of(user->getUses(), isTerm);
           });
  }

  LayoutAttr replicated(Value value) const {
    return LayoutAttr::getReplicated(context, nn::tensorType(value).getRank());
  }

  SmallVector<LayoutAttr> operandLayouts(Operation *op) const {
    return llvm::map_to_vector(op->getOperands(), [&](Value operand) {
      return layouts.lookup(operand);
    });
  }

  /// Chooses and applies the split of `op`, unless its result can stay open.
  void visit(Operation *op) {
    if (auto read = dyn_cast<nn::ReadOp>(op)) {
      auto it = shared.variables.find(read.getVariable());
      if (it != shared.variables.end())
        layouts[read.getValue()] = it->second;
      return;
    }
    auto partitionable = dyn_cast<nn::PartitionableOp>(op);
    if (!partitionable) {
      // Such an operation, an update for example, gets no split and demands no
      // layout of its operands. If it has results, they are replicated.
      for (Value result : op->getResults())
        layouts[result] = replicated(result);
      return;
    }
    auto split = op->getAttrOfType<SplitAttr>(kSplitAttr);
    if (!split)
      split = gradients.find(op);
    // An integer operation on a constant table, such as a mask that is computed
    // from positions, stays open too, so that each rank computes only its
    // shard.
    bool allOpen = llvm::all_of(op->getOperands(), [&](Value operand) {
      return isOpen(operand) || isGenerated(operand) ||
             (operand.getDefiningOp<nn::ConstantOp>() &&
              nn::tensorType(op->getResult(0)).getElementType().isIntOrIndex());
    });
    if (!split && (allOpen || repeatsBias(op)) && canStayOpen(op))
      return;
    nn::IterationSpace space = partitionable.getIterationSpace();
    if (!split)
      split = plan::balanceScores(op, gridAttr, follow(op, space));
    if (plan::isAttention(space))
      return applyToAttention(partitionable, split);
    apply(op, space, split);
  }

  /// Applies a split to an attention. A split of the query heads may first need
  /// further operations around it; see QueryHeads.h.
  void applyToAttention(nn::PartitionableOp op, SplitAttr split) {
    plan::QueryHeads::Inserted inserted =
        queryHeads.prepare(op, gridAttr, split);
    for (Operation *each : inserted.before)
      visit(each);
    nn::IterationSpace space = op.getIterationSpace();
    Cuts cuts = cutsOf(gridAttr, space, split);
    bool byQueryHeads = op->hasAttr(nn::kByQueryHeadsAttr);
    // Rebuild the split, so that the forward and the backward operation list
    // its dimensions in the same order.
    if (byQueryHeads)
      split = makeSplit(context, gridAttr, space, cuts);
    apply(op, space, split);
    if (byQueryHeads || !cuts[nn::kQueryLoop].ranges.empty())
      returnToPositions(op);
    for (Operation *each : inserted.after)
      visit(each);
  }

  /// A split that balances the work of an attention applies only inside it. So
  /// if q, k and v are sharded by position, this records their layouts for the
  /// output or for their gradients, and later operations follow those.
  void returnToPositions(Operation *op) {
    constexpr size_t kPositions = 2;
    bool isGradient = isa<nn::AttentionGradOp>(op);
    for (auto [operand, result] :
         llvm::zip(op->getOperands().slice(isGradient ? 3 : 0, 3),
                   op->getResults().take_front(isGradient ? 3 : 1))) {
      if (isOpen(operand))
        continue;
      Layout layout = toLayout(gridAttr, layouts.lookup(result));
      layout.dims = toLayout(gridAttr, layouts.lookup(operand)).dims;
      if (!layout.dims[kPositions].axes.empty())
        layouts[result] = toAttr(context, gridAttr, layout);
    }
  }

  /// An operation that has its split, and whose operands are being made.
  struct Application {
    Operation *op;
    nn::IterationSpace space;
    SplitAttr split;
    /// The layouts of its operands when it got its split, and the layouts that
    /// the split implies for its operands and results.
    SmallVector<LayoutAttr> before;
    OpLayouts derived;
    unsigned nextOperand = 0;
  };
  /// A chain of open values may be too long for recursion, so the operations
  /// that wait for their operands form a stack.
  using Applications = std::vector<Application>;

  /// Gives `op` its split, makes its open operands accordingly and notes the
  /// layouts of its results.
  void apply(Operation *op, const nn::IterationSpace &space, SplitAttr split) {
    Applications pending;
    beginApplying(op, space, split, pending);
    complete(pending);
  }

  void beginApplying(Operation *op, const nn::IterationSpace &space,
                     SplitAttr split, Applications &pending) {
    if (addsBiasAfterwards(op, split)) {
      Operation *sum = plan::separateBias(cast<nn::ConvOp>(op));
      generated.erase(op->getResult(0));
      Operation *bias = sum->getOperand(1).getDefiningOp();
      apply(op, cast<nn::ConvOp>(op).getIterationSpace(), split);
      visit(bias);
      visit(sum);
      return;
    }
    if (split) {
      op->setAttr(kSplitAttr, split);
      gradients.note(op, split);
    }
    SmallVector<LayoutAttr> before = operandLayouts(op);
    pending.push_back({op, space, split, before,
                       deriveLayouts(op, space, gridAttr, split, before)});
  }

  /// Demands the operands of each pending operation, which may push their
  /// producers, and then records the layouts of its results.
  void complete(Applications &pending) {
    while (!pending.empty()) {
      auto &[op, space, split, before, derived, nextOperand] = pending.back();
      if (unsigned i = nextOperand++; i < derived.operands.size()) {
        demand(op, i, derived.operands[i], pending);
        continue;
      }
      if (SmallVector<LayoutAttr> after = operandLayouts(op); after != before)
        derived = deriveLayouts(op, space, gridAttr, split, after);
      // Users follow the layout that a result has once it is reduced. The
      // partitioner reduces it at the first user that needs the full value.
      for (auto [result, layout] : llvm::zip(op->getResults(), derived.results))
        layouts[result] = withoutPartial(layout);
      notePartialAxes(op, derived);
      pending.pop_back();
    }
  }

  /// True if `op` is linear and all its operands are partial sums over the same
  /// axes. Its result is then a partial sum too, and needs no reduction yet.
  bool passesPartialSumsOn(Operation *op) const {
    std::vector<int> axes = isLinear(op) ? partialAxes.lookup(op->getOperand(0))
                                         : std::vector<int>();
    return !axes.empty() && llvm::all_of(op->getOperands(), [&](Value operand) {
      return partialAxes.lookup(operand) == axes;
    });
  }

  void notePartialAxes(Operation *op, const OpLayouts &derived) {
    std::vector<int> axes;
    if (!derived.results.empty() && derived.results[0].isPartial())
      axes = toLayout(gridAttr, derived.results[0]).partial;
    else if (passesPartialSumsOn(op))
      axes = partialAxes.lookup(op->getOperand(0));
    if (!axes.empty())
      partialAxes[op->getResult(0)] = std::move(axes);
  }

  /// True if `op` is a convolution with a bias whose input channels are split.
  /// Each rank then has a partial sum, so the bias must be added separately,
  /// once, after the reduction.
  bool addsBiasAfterwards(Operation *op, SplitAttr split) const {
    auto conv = dyn_cast<nn::ConvOp>(op);
    return conv && conv.getBias() && split && split.find("ci") >= 0;
  }

  /// Returns the split with which `op` follows its operands.
  SplitAttr follow(Operation *op, const nn::IterationSpace &space) {
    SmallVector<Layout, 4> have(op->getNumOperands());
    SmallVector<PlacedOperand, 4> placed;
    for (auto [i, operand] : llvm::enumerate(op->getOperands())) {
      if (isOpen(operand))
        continue;
      have[i] = toLayout(gridAttr, layouts.lookup(operand));
      placed.push_back({unsigned(i), have[i].dims, nn::shapeOf(operand),
                        double(nn::byteSize(nn::tensorType(operand)))});
    }
    Cuts cuts = splitFollowing(grid, space, placed);
    // Under sequence parallelism, the reader of a partial sum is sharded like
    // the nearest residual sum, which turns an all-reduce into a
    // reduce-scatter. See SequenceParallel.h.
    if (auto sum = cast_or_null<nn::AddOp>(residual.guides.lookup(op));
        sum && !passesPartialSumsOn(op)) {
      Cuts guide = cutsOf(gridAttr, sum.getIterationSpace(),
                          sum->getAttrOfType<SplitAttr>(kSplitAttr));
      if (nn::shapeOf(sum) != nn::shapeOf(op->getResult(0)))
        std::swap(guide[0], guide[1]);
      for (Value operand : op->getOperands())
        plan::scatterPartialSums(space, partialAxes.lookup(operand), guide,
                                 cuts);
    }
    // Likewise, the reader of a sum over experts is sharded like the router's
    // choices. See ExpertSums.h.
    if (Value choices = readersOfExperts.lookup(op);
        choices && !isOpen(choices)) {
      Cuts tokens(nn::shapeOf(op->getResult(0)).size());
      tokens.front() = toLayout(gridAttr, layouts.lookup(choices)).dims.front();
      for (Value operand : op->getOperands())
        plan::scatterPartialSums(space, partialAxes.lookup(operand), tokens,
                                 cuts);
    }
    return makeSplit(context, gridAttr, space, cuts);
  }

  //===--------------------------------------------------------------------===//
  // Open values
  //===--------------------------------------------------------------------===//

  /// Whether `value` is computed from constants alone, so that each user can
  /// have a copy in the layout that it needs.
  bool isGenerated(Value value) {
    // A chain of operations may be too long for recursion.
    SmallVector<Value> pending = {value};
    while (!pending.empty()) {
      Value last = pending.back();
      if (generated.contains(last)) {
        pending.pop_back();
        continue;
      }
      Operation *op = last.getDefiningOp();
      if (!op || isa<nn::ReadOp>(op) || !canStayOpen(op)) {
        generated[last] = false;
        continue;
      }
      size_t before = pending.size();
      for (Value operand : op->getOperands())
        if (!generated.contains(operand))
          pending.push_back(operand);
      if (pending.size() > before)
        continue;
      bool isOfConstants = llvm::all_of(op->getOperands(), [&](Value operand) {
        return generated.at(operand);
      });
      generated[last] = isOfConstants;
    }
    return generated.at(value);
  }

  /// True if `value` is a replicated broadcast of a smaller tensor, such as the
  /// gradient of a sum. A rank can then broadcast just its own shard, instead
  /// of slicing it from the whole result.
  bool isReplicatedBroadcast(Value value) const {
    auto broadcast = value.getDefiningOp<nn::BroadcastOp>();
    return broadcast && layouts.lookup(value).isReplicated() &&
           nn::tensorType(broadcast.getX()).getNumElements() <
               nn::tensorType(value).getNumElements();
  }

  /// Gives operand `i` of `user` the layout `want`, if it is open. If it has
  /// another layout but is cheap to compute again, `user` gets a copy. Any
  /// other operand is left for the partitioner to reshard.
  void demand(Operation *user, unsigned i, LayoutAttr want,
              Applications &pending) {
    Value value = user->getOperand(i);
    want = tilingOf(gridAttr, want, nn::tensorType(value));
    if (!isOpen(value)) {
      if (!(isGenerated(value) || isReplicatedBroadcast(value)) ||
          sameLayout(gridAttr, layouts.lookup(value), want,
                     nn::tensorType(value)))
        return;
      value = copyOf(value, want);
      user->setOperand(i, value);
      if (!isOpen(value))
        return;
    }
    beginMaking(value, want, pending);
  }

  /// Returns a copy of `value` for the layout `want`.
  Value copyOf(Value value, LayoutAttr want) {
    Value &copy = copies[{value, want}];
    if (copy)
      return copy;
    Operation *producer = value.getDefiningOp();
    OpBuilder builder(producer);
    builder.setInsertionPointAfter(producer);
    Operation *clone = builder.clone(*producer);
    clone->removeAttr(kSplitAttr);
    return copy = clone->getResult(0);
  }

  /// Gives the open `value` the layout `want`, by splitting its producer to
  /// match.
  void make(Value value, LayoutAttr want) {
    Applications pending;
    beginMaking(value, want, pending);
    complete(pending);
  }

  void beginMaking(Value value, LayoutAttr want, Applications &pending) {
    Operation *producer = value.getDefiningOp();
    if (!producer || isa<nn::ReadOp>(producer)) {
      fix(value, want);
      return;
    }
    nn::IterationSpace space =
        cast<nn::PartitionableOp>(producer).getIterationSpace();
    Cuts cuts = splitProducing(space, toLayout(gridAttr, want).dims);
    beginApplying(producer, space, makeSplit(context, gridAttr, space, cuts),
                  pending);
  }

  /// Replicates `value` if it is still open.
  void settle(Value value) {
    if (isOpen(value))
      make(value, replicated(value));
  }

  func::FuncOp function;
  MLIRContext *context;
  GridAttr gridAttr;
  Grid grid;
  SharedLayouts &shared;
  ArrayRef<int> batchAxes;
  /// Gradients of convolutions and the like follow their forward operation.
  plan::GradientSplits gradients;
  plan::QueryHeads queryHeads;
  plan::ResidualStream residual;
  llvm::DenseMap<Operation *, Value> readersOfExperts;
  /// The layout of each value that is not open. These layouts have no partial
  /// axes, which are in `partialAxes` instead.
  llvm::DenseMap<Value, LayoutAttr> layouts;
  llvm::DenseMap<Value, std::vector<int>> partialAxes;
  llvm::DenseMap<std::pair<Value, Attribute>, Value> copies;
  /// The answers of isGenerated so far.
  llvm::DenseMap<Value, bool> generated;
};

struct PropagateSplitsPass
    : partita::impl::PropagateSplitsBase<PropagateSplitsPass> {
  using PropagateSplitsBase::PropagateSplitsBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    MLIRContext *context = &getContext();
    if (failed(nn::verifyFunctions(module)))
      return signalPassFailure();
    auto grid = module->getAttrOfType<GridAttr>(kGridAttr);
    SmallVector<int> batchAxes;
    if (!grid) {
      if (ranks < 1) {
        module.emitError() << "the number of ranks must be positive, found "
                           << int64_t(ranks);
        return signalPassFailure();
      }
      int64_t size = ranks;
      grid = GridAttr::get(context, StringAttr::get(context, "data"), size);
      if (group > 1 && group < size && size % group == 0)
        grid = GridAttr::get(
            context, {StringAttr::get(context, "node"), grid.getAxes()[0]},
            {size / group, int64_t(group)});
      module->setAttr(kGridAttr, grid);
      // One rank holds everything: nothing is split then.
      if (ranks > 1)
        llvm::append_range(batchAxes, llvm::seq<int>(grid.getAxes().size()));
    }
    SharedLayouts shared;
    for (auto variable : module.getOps<nn::VariableOp>())
      if (auto layout = variable->getAttrOfType<LayoutAttr>(kLayoutAttr))
        shared.variables[variable.getSymName()] = layout;
      else if (LayoutAttr given = plan::leaderLayoutOf(variable))
        shared.ofLeader[variable.getSymName()] = given;
    // @step goes first, so that it decides the layouts that all functions
    // share.
    SmallVector<func::FuncOp> functions(module.getOps<func::FuncOp>());
    llvm::stable_sort(functions, [](func::FuncOp a, func::FuncOp b) {
      return a.getName() == "step" && b.getName() != "step";
    });
    for (func::FuncOp function : functions)
      FunctionSplits(function, grid, shared, batchAxes).run();
    setVariableLayouts(module, shared);
    plan::imposeCallerLayouts(module, grid);
    module.walk([&](Operation *op) { numSplit += op->hasAttr(kSplitAttr); });
    plan::setSynchronisation(module, grid);
    plan::followLeaderGradients(module, grid);
    // Sums over ranks are added in another order than on one rank.
    module->removeAttr(kSemanticsAttr);
    weakenSemantics(module, grid.getNumRanks() == 1 ? Semantics::exact
                                                    : Semantics::reordered);
    if (module->hasAttr(kSmallStateAttr))
      weakenSemantics(module, Semantics::rounded);
  }

private:
  /// Sets `dist.layout` on the sharded variables. Optimizer state gets the
  /// layout of its parameter.
  static void setVariableLayouts(ModuleOp module, SharedLayouts &shared) {
    module.walk([&](Operation *op) {
      if (!nn::isUpdate(op))
        return;
      auto it = shared.variables.find(nn::updatedVariable(op));
      if (it == shared.variables.end())
        return;
      // Copy the layout, since the insertions below may invalidate the
      // iterator.
      LayoutAttr layout = it->second;
      for (StringRef state : nn::updatedStates(op))
        shared.variables[state] = layout;
    });
    for (auto variable : module.getOps<nn::VariableOp>()) {
      auto it = shared.variables.find(variable.getSymName());
      if (it != shared.variables.end() && !it->second.isReplicated())
        variable->setAttr(kLayoutAttr, it->second);
    }
  }
};

} // namespace
