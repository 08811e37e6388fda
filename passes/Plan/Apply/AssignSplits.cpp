//===- AssignSplits.cpp - Splits chosen by hand ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Puts what options and a plan file say onto the operations of the layers they
// name. A layer gets the split of its pin, else that of the shorthand of
// --grid or --layout.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/AttentionLoops.h"
#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "dialects/Partita/MessageLimit.h"
#include "passes/Plan/Apply/BalanceScores.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Apply/SequenceParallel.h"
#include "passes/Plan/Apply/Shorthand.h"
#include "passes/Plan/Request/Pins.h"
#include "llvm/ADT/StringExtras.h"
#include <deque>
#include <numeric>
#include <set>
#include <utility>

using namespace mlir;
using namespace partita;
using namespace partita::nn;
using namespace partita::plan;

namespace partita {
#define GEN_PASS_DEF_ASSIGNSPLITS
#include "passes/Plan/Apply/Passes.h.inc"
} // namespace partita

namespace {

/// Records where a pin has been applied, so that unused items can be reported.
struct Choice {
  const Pin &pin;
  /// Faults of the pin alone are reported here.
  Location loc;
  /// Layers that it decides, and items that found a dimension in one of them.
  std::vector<const Layer *> layers = {};
  std::set<const SplitItem *> found = {};
  /// Layers left alone because they follow their operands.
  std::vector<std::string> followers = {};
  /// Has axes the grid does not have.
  bool failed = false;
  /// Items without a dimension have been reported with their layers.
  bool reported = false;
};

class Assignment {
public:
  Assignment(ModuleOp module, const Plan &plan)
      : module(module), plan(plan), grid(plan.grid), layers(layersOf(module)),
        pins(plan, layers), isPlanned(module->hasAttr(dist::kGridAttr)) {
    MLIRContext *context = module.getContext();
    for (const Pin &pin : pins.all())
      choices.push_back({pin, pin.entry
                                  ? plan.locate(context, pin.entry->position)
                                  : UnknownLoc::get(context)});
    for (const auto &[name, layer] : layers)
      names.push_back(name);
    if (!grid.roles.empty())
      shorthand.emplace(llvm::to_vector(module.getOps<func::FuncOp>()));
  }

  LogicalResult run(unsigned &count) {
    for (const PlanParameter &parameter : plan.parameters)
      checkParameter(parameter,
                     plan.locate(module.getContext(), parameter.position));
    checkChoices();
    for (const auto &[name, layer] : layers)
      if (const Pin *pin = pins.of(layer))
        assign(layer, choices[pin - pins.all().begin()]);
      else if (shorthand)
        assignShorthand(layer);
    for (const Choice &choice : choices)
      checkUse(choice);
    Location nowhere = UnknownLoc::get(module.getContext());
    warnings.reportRest(nowhere, DiagnosticSeverity::Warning);
    errors.reportRest(nowhere);
    if (anyError)
      return failure();
    module->setAttr(dist::kGridAttr, gridAttr());
    // A stored or searched plan says itself how its residual is sharded.
    if (plan.layers.empty())
      for (auto function : module.getOps<func::FuncOp>())
        shardResidualByPosition(function, gridAttr(), splits);
    for (const auto &[op, split] : splits)
      op->setAttr(dist::kSplitAttr, split);
    count += splits.size() + splitGradients();
    return success();
  }

private:
  //===--------------------------------------------------------------------===//
  // Messages
  //===--------------------------------------------------------------------===//

  void error(Location loc, const std::string &text) {
    anyError = true;
    if (errors.admit())
      emitError(loc) << text;
  }

  /// The three functions repeat a layer; each finding is said once.
  bool isNew(const Layer &layer, const std::string &text) {
    return said.insert({layer.name, text}).second;
  }

  void error(const Layer &layer, Operation *op, const std::string &text) {
    anyError = true;
    if (isNew(layer, text) && errors.admit())
      emitError(op->getLoc()) << text;
  }

  static std::string opName(Operation *op) {
    return op->getName().getStringRef().str();
  }

  /// "nn.matmul along m = 8 (batch), ...; nn.add along d0 = 8, d1 = 10".
  static std::string describeOps(const Layer &layer) {
    std::set<std::string> seen;
    std::string text;
    for (const LayerOp &op : layer.ops) {
      std::string part = opName(op.op) + " along " + describeDims(op.space);
      if (seen.insert(part).second)
        text += (text.empty() ? "" : "; ") + part;
    }
    return text;
  }

  //===--------------------------------------------------------------------===//
  // Choices
  //===--------------------------------------------------------------------===//

  /// Axes and names, which need no layer to be wrong.
  void checkChoices() {
    for (bool isRule : {true, false})
      for (Choice &choice : choices) {
        if (bool(choice.pin.rule) != isRule)
          continue;
        checkAxes(choice);
        if (choice.pin.layers.empty())
          reportUnknownNode(choice,
                            isRule ? choice.pin.source + ": no node matches "
                                   : "there is no node ");
      }
    if (ArrayRef<const PlanLayer *> aside = pins.setAside(); !aside.empty())
      emitWarning(plan.locate(module.getContext(), aside.front()->position))
          << "the plan seems to be for another export of the model, so "
          << aside.size() << " of its minor layers, such as "
          << quoted(aside.front()->name)
          << ", are left out; all matmuls, convolutions and attentions keep "
             "their splits";
  }

  void reportUnknownNode(const Choice &choice, const std::string &prefix) {
    anyError = true;
    if (!errors.admit())
      return;
    InFlightDiagnostic diagnostic = emitError(choice.loc);
    diagnostic << prefix + quoted(choice.pin.pattern) + "; " +
                      nearNames("nodes", choice.pin.pattern, names);
    if (!std::exchange(anyUnknownNode, true))
      noteRemovedNodes(std::move(diagnostic));
  }

  void checkAxes(Choice &choice) {
    for (const SplitItem &item : choice.pin.items)
      for (const std::string &axis : item.axes)
        if (sizeOf(axis) == 0) {
          choice.failed = true;
          error(choice.loc, choice.pin.source + ": there is no axis " +
                                quoted(axis) + "; the grid has " +
                                describeAxes(grid));
        }
  }

  /// Plans may name buffers, and parameters by their ONNX initializers.
  void listVariables() {
    for (auto variable : module.getOps<VariableOp>()) {
      if (variable.getRole() == Role::parameter)
        parameterNames.push_back(variable.getSymName().str());
      if (!llvm::is_contained(
              {Role::parameter, Role::frozen, Role::constant, Role::buffer},
              variable.getRole()))
        continue;
      for (StringRef name : namesOf(variable))
        variableNames.insert(name);
      variableNames.insert(sourceOf(variable));
    }
  }

  void checkParameter(const PlanParameter &parameter, Location loc) {
    if (variableNames.empty())
      listVariables();
    if (!variableNames.count(parameter.name)) {
      anyError = true;
      if (errors.admit())
        emitError(loc) << "there is no parameter " + quoted(parameter.name) +
                              "; " +
                              nearNames("parameters", parameter.name,
                                        parameterNames);
    }
    for (const std::string &axis : parameter.axes)
      if (sizeOf(axis) == 0)
        error(loc, "parameter " + quoted(parameter.name) +
                       ": there is no axis " + quoted(axis) +
                       "; the grid has " + describeAxes(grid));
  }

  /// The size of an axis; 0 for one the grid does not have.
  int64_t sizeOf(StringRef axis) const {
    for (const auto &[name, size] : grid.axes)
      if (name == axis)
        return size;
    return 0;
  }

  int64_t partsOf(const SplitItem &item) const {
    int64_t parts = 1;
    for (const std::string &axis : item.axes)
      parts *= sizeOf(axis);
    return parts;
  }

  //===--------------------------------------------------------------------===//
  // Layers
  //===--------------------------------------------------------------------===//

  void assign(const Layer &layer, Choice &choice) {
    if (choice.failed)
      return;
    choice.layers.push_back(&layer);
    SmallVector<const SplitItem *> unused;
    SmallVector<SmallVector<Cut>> cuts =
        applySplit(layer, choice.pin.items, unused);
    SplitItems balanced = choice.pin.items;
    std::deque<SplitItem> inRows;
    if (!choice.pin.isExact)
      skipOpsWithoutSamples(layer, cuts);
    countRowsOfSamples(layer, cuts, inRows);
    confineTables(layer, choice.pin.items, balanced, cuts);
    for (const SplitItem &item : choice.pin.items)
      if (!llvm::is_contained(unused, &item))
        choice.found.insert(&item);
    bool nothing = unused.size() == choice.pin.items.size();
    // A wildcard may reach nodes that have a part of what it names only.
    if (!choice.pin.items.empty() && (choice.pin.isExact || nothing)) {
      bool isRoles = llvm::all_of(choice.pin.items, [](const SplitItem &item) {
        return isRole(item.what);
      });
      bool isBatch =
          choice.pin.items.size() == 1 && choice.pin.items[0].what == "batch";
      // Rules for a resize or a gather hold after it has become a follower.
      if (isRoles && llvm::any_of(layer.ops, [](const LayerOp &each) {
            return isa<RemapOp>(each.op);
          }))
        choice.found.insert(unused.begin(), unused.end());
      else if (!choice.pin.isExact && isRoles &&
               (isBatch || layer.follows() || layer.name == "loss"))
        choice.followers.push_back(layer.name);
      else
        for (const SplitItem *item : unused)
          reportUnused(layer, choice, *item);
    }
    for (auto [op, list] : llvm::zip(layer.ops, cuts)) {
      // Edited IR holds as it is written, unless a flag names the layer.
      if (auto own = op.op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr);
          own && !isPlanned) {
        if (choice.pin.entry || choice.pin.rule->isInIr)
          splits[op.op] = own;
        else
          op.op->removeAttr(dist::kSplitAttr);
      }
      bool isWhole =
          choice.pin.items.empty() && (!op.follows || layer.follows());
      if (isWhole ||
          (!list.empty() && isLegal(layer, op, list, choice.pin.source)))
        splits.insert({op.op, splitOf(op, list)});
    }
  }

  /// The role `domain` asks for a balanced attention, whereas the dimension `q`
  /// is sharded as it is written.
  dist::SplitAttr splitOf(const LayerOp &op, ArrayRef<Cut> cuts) {
    dist::SplitAttr split = makeSplit(module.getContext(), op.space, cuts);
    if (!isAttention(op.space) || llvm::none_of(cuts, [](const Cut &cut) {
          return cut.item->what == "domain";
        }))
      return split;
    // A table would hold for one width of the pipeline ranks only.
    return balanceScores(
        op.op, gridAttr(), split,
        /*allowsTables=*/llvm::all_equal(plan.pipeline.widths));
  }

  /// A wildcard also matches operations on weights, and those that need all
  /// samples at once. Batch shares leave these to follow their operands.
  static void skipOpsWithoutSamples(const Layer &layer,
                                    MutableArrayRef<SmallVector<Cut>> cuts) {
    for (auto [op, list] : llvm::zip(layer.ops, cuts))
      llvm::erase_if(list, [&op = op](const Cut &cut) {
        ArrayRef<int64_t> shares = cut.item->sizes;
        bool countsSamples =
            std::accumulate(shares.begin(), shares.end(), int64_t(0)) ==
            batchOf(op.function);
        bool hasSamples = op.batch && op.batch->dim == int(cut.dim);
        return cut.item->what == "batch" &&
               (!canSplit(op.space.dims[cut.dim]) ||
                (countsSamples && !hasSamples));
      });
  }

  /// A split of the batch counts samples, also where an operation has merged
  /// them with their positions. Such cuts get an item of `inRows` in rows.
  void countRowsOfSamples(const Layer &layer,
                          MutableArrayRef<SmallVector<Cut>> cuts,
                          std::deque<SplitItem> &inRows) const {
    for (auto [op, list] : llvm::zip(layer.ops, cuts))
      for (Cut &cut : list) {
        if (cut.item->what != "batch")
          continue;
        SplitItem item = *cut.item;
        int64_t rows = op.space.dims[cut.dim].size;
        int64_t samples =
            std::accumulate(item.sizes.begin(), item.sizes.end(), int64_t(0));
        if (item.sizes.empty() && item.block == 1)
          item.block = blockOfSamples(op, int(cut.dim), partsOf(item));
        else if (samples > 0 && rows % samples == 0 &&
                 samples == batchOf(op.function))
          for (int64_t &size : item.sizes)
            size *= rows / samples;
        if (item.block != cut.item->block || item.sizes != cut.item->sizes)
          cut.item = &inRows.emplace_back(std::move(item));
      }
  }

  /// One name may mean dimensions of several sizes in a layer. If a table suits
  /// some of them, the others get the same item of `balanced`, without it.
  static void confineTables(const Layer &layer, const SplitItems &items,
                            SplitItems &balanced,
                            MutableArrayRef<SmallVector<Cut>> cuts) {
    for (auto [item, plain] : llvm::zip(items, balanced)) {
      int64_t sum =
          std::accumulate(item.sizes.begin(), item.sizes.end(), int64_t(0));
      plain.sizes.clear();
      bool suitsSome = false;
      SmallVector<Cut *> others;
      for (auto [op, list] : llvm::zip(layer.ops, cuts))
        for (Cut &cut : list)
          if (cut.item == &item && op.space.dims[cut.dim].size == sum)
            suitsSome = true;
          else if (cut.item == &item)
            others.push_back(&cut);
      if (suitsSome && !item.sizes.empty())
        for (Cut *cut : others)
          cut->item = &plain;
    }
  }

  void reportUnused(const Layer &layer, Choice &choice, const SplitItem &item) {
    choice.reported = true;
    Operation *first = layer.ops.front().op;
    std::string text = choice.pin.source + ": ";
    if (layer.follows() && isRole(item.what))
      text += opName(first) + " is split as its operands are; to split it by "
                              "hand, name a dimension: ";
    else
      text += "nothing to split as " + quoted(item.what) +
              "; what can be split is ";
    error(layer, first, text + describeOps(layer));
  }

  bool isLegal(const Layer &layer, const LayerOp &op, ArrayRef<Cut> cuts,
               StringRef source) {
    bool legal = true;
    auto refuse = [&](const std::string &text) {
      legal = false;
      error(layer, op.op, source.str() + ": " + text);
    };
    std::string its = " of " + opName(op.op);
    std::map<unsigned, const SplitItem *> dims;
    std::map<std::string, unsigned> axes;
    for (const Cut &cut : cuts) {
      const IterationDim &dim = op.space.dims[cut.dim];
      std::string size = quoted(dim.name) + " = " + std::to_string(dim.size);
      auto [other, isFirst] = dims.try_emplace(cut.dim, cut.item);
      if (!isFirst) {
        refuse(size + its + " is named twice, as " +
               quoted(other->second->what) + " and as " +
               quoted(cut.item->what) + "; join the axes with '+'");
        continue;
      }
      if (!canSplit(dim)) {
        refuse(size + its + " stays whole, because " + whyWhole(op.op) +
               "; it can be split along " + describeDims(op.space));
        continue;
      }
      for (const std::string &axis : cut.item->axes)
        if (auto [user, isUnused] = axes.try_emplace(axis, cut.dim); !isUnused)
          refuse("axis " + quoted(axis) + " is used for " +
                 quoted(op.space.dims[user->second].name) + " and for " + size +
                 its +
                 "; an axis splits one dimension of a layer, and the "
                 "grid has " +
                 describeAxes(grid));
      checkParts(layer, op, cut, refuse);
    }
    if (isAttention(op.space) && dims.count(kHeadLoop) &&
        dims.count(kOtherHeadLoop))
      refuse("the heads" + its + " are named twice, as " +
             quoted(dims[kHeadLoop]->what) + " and as " +
             quoted(dims[kOtherHeadLoop]->what) +
             "; give all their axes to 'hq', joined with '+'");
    return legal;
  }

  /// Tables, blocks, and parts without elements.
  void checkParts(const Layer &layer, const LayerOp &op, const Cut &cut,
                  llvm::function_ref<void(const std::string &)> refuse) {
    const IterationDim &dim = op.space.dims[cut.dim];
    const SplitItem &item = *cut.item;
    std::string size = quoted(dim.name) + " = " + std::to_string(dim.size) +
                       " of " + opName(op.op);
    int64_t parts = partsOf(item);
    if (!item.sizes.empty()) {
      int64_t sum =
          std::accumulate(item.sizes.begin(), item.sizes.end(), int64_t(0));
      std::string table = quoted(printSplit({item}));
      if (static_cast<int64_t>(item.sizes.size()) != parts)
        refuse("the table of " + table + " has " +
               std::to_string(item.sizes.size()) +
               " parts; expected one for each of the " + std::to_string(parts) +
               " that " + size + " is split into");
      else if (sum != dim.size)
        refuse("the parts of " + table + " sum to " + std::to_string(sum) +
               "; expected " + size);
      return;
    }
    if (dim.size % item.block != 0) {
      std::string divisors;
      for (int64_t i = std::min(item.block, dim.size);
           i > 0 && divisors.empty(); --i)
        if (dim.size % i == 0)
          divisors = std::to_string(i);
      return refuse(size + " cannot be cut into blocks of " +
                    std::to_string(item.block) +
                    "; the next smaller block "
                    "that divides it is " +
                    divisors);
    }
    int64_t blocks = dim.size / item.block;
    if (parts <= blocks)
      return;
    std::string text =
        size + " is split into " + std::to_string(parts) + " parts (" +
        printSplit({item}) + "), so that " + std::to_string(parts - blocks) +
        (parts - blocks == 1 ? " of them has" : " of them have") +
        " no elements";
    if (isNew(layer, text) && warnings.admit())
      emitWarning(op.op->getLoc()) << text;
  }

  /// Splits what can be split and has enough elements; says what is left out.
  void assignShorthand(const Layer &layer) {
    for (const LayerOp &op : layer.ops) {
      auto leaveWhole = [&](int loop, const std::string &why) {
        const IterationDim &dim = op.space.dims[loop];
        std::string text = plan.gridFlag + " leaves " + quoted(dim.name) +
                           " = " + std::to_string(dim.size) + " of " +
                           opName(op.op) + " whole: " + why;
        if (isNew(layer, text))
          emitRemark(op.op->getLoc()) << text;
        if (dim.role == DimRole::batch && canSplit(dim) &&
            StringRef(plan.gridFlag).starts_with("--layout") &&
            !std::exchange(hasWarnedOfBatch, true))
          emitWarning(UnknownLoc::get(module.getContext()))
              << plan.gridFlag << " has more data-parallel ranks than the "
              << dim.size << " samples of the batch, so each computes all of "
              << "them; raise --batch, or give the other ranks to cp, tp or pp";
      };
      SplitItems items = shorthand->splitOf(op, grid, leaveWhole);
      SmallVector<Cut> cuts;
      for (const SplitItem &item : items)
        cuts.push_back({unsigned(findDim(op.space, item.what)), &item});
      if (!cuts.empty())
        splits[op.op] = splitOf(op, cuts);
    }
  }

  /// After all layers: items of a wildcard that no layer had a use for.
  void checkUse(const Choice &choice) {
    if (choice.failed || choice.reported || choice.layers.empty() ||
        choice.pin.isExact)
      return;
    for (const SplitItem &item : choice.pin.items) {
      if (choice.found.count(&item))
        continue;
      const Layer &first = *choice.layers.front();
      bool allFollow = choice.followers.size() == choice.layers.size();
      error(choice.loc,
            choice.pin.source +
                ": no node that it matches has something to split "
                "as " +
                quoted(item.what) + "; " +
                (allFollow ? "nodes such as " + quoted(first.name) +
                                 " are split as their operands are, by hand "
                                 "only where a dimension is named: "
                           : "the first, " + quoted(first.name) + ", has ") +
                describeOps(first));
    }
  }

  //===--------------------------------------------------------------------===//
  // Attributes
  //===--------------------------------------------------------------------===//

  dist::GridAttr gridAttr() {
    SmallVector<StringAttr> axes;
    SmallVector<int64_t> sizes;
    for (const auto &[axis, size] : grid.axes) {
      axes.push_back(StringAttr::get(module.getContext(), axis));
      sizes.push_back(size);
    }
    return dist::GridAttr::get(module.getContext(), axes, sizes);
  }

  /// Gives gradient operations the split of their layer's forward operation.
  /// Returns how many were split.
  unsigned splitGradients() {
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (!step)
      return 0;
    GradientSplits gradients;
    unsigned count = 0;
    for (Operation &op : step.front()) {
      if (auto split = splits.find(&op); split != splits.end())
        gradients.note(&op, split->second);
      else if (!isPlanned && op.hasAttr(dist::kSplitAttr))
        continue;
      else if (dist::SplitAttr followed = gradients.find(&op)) {
        gradients.note(&op, followed);
        op.setAttr(dist::kSplitAttr, followed);
        ++count;
      }
    }
    return count;
  }

  ModuleOp module;
  const Plan &plan;
  const GridText &grid;
  Layers layers;
  Pins pins;
  /// Otherwise the splits that the module has were written by the user.
  bool isPlanned;
  std::vector<std::string> names;
  std::optional<Shorthand> shorthand;
  /// Has one for each pin.
  std::vector<Choice> choices;
  llvm::MapVector<Operation *, dist::SplitAttr> splits;
  std::set<std::pair<std::string, std::string>> said;
  MessageLimit errors, warnings;
  bool anyError = false;
  bool anyUnknownNode = false;
  bool hasWarnedOfBatch = false;
  std::vector<std::string> parameterNames;
  std::set<StringRef> variableNames;
};

struct AssignSplitsPass : partita::impl::AssignSplitsBase<AssignSplitsPass> {
  using AssignSplitsBase::AssignSplitsBase;
  std::shared_ptr<const Plan> given;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    FailureOr<Plan> planned = given ? *given : parseOptions();
    if (failed(planned))
      return signalPassFailure();
    unsigned count = 0;
    if (failed(Assignment(module, *planned).run(count)))
      return signalPassFailure();
    numSplit += count;
  }

  FailureOr<Plan> parseOptions() {
    PlanRequest request;
    request.ranks = ranks;
    request.grid = grid;
    request.planFile = plan;
    request.planText = planText;
    // Unlike the driver, this pass needs a grid even if no layer is named.
    if (plan.empty() && planText.empty())
      request.decisions = std::make_shared<Plan>();
    LogicalResult sound = success();
    for (StringRef text : splitRules(splits))
      if (llvm::Error fault = request.addSplit(text))
        sound = emitError(UnknownLoc::get(&getContext()))
                << "--split " << quoted(text) << ": "
                << toString(std::move(fault));
    if (failed(sound) && grid.empty())
      return failure();
    FailureOr<Plan> planned = request.toPlan(&getContext());
    return failed(sound) ? FailureOr<Plan>() : planned;
  }
};

} // namespace

std::unique_ptr<mlir::Pass>
partita::createAssignSplits(std::shared_ptr<const Plan> plan) {
  auto pass = std::make_unique<AssignSplitsPass>();
  pass->given = std::move(plan);
  return pass;
}
