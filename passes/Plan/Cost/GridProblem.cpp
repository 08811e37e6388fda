//===- GridProblem.cpp - The plan on one grid as a search problem ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Options, and tables of amounts.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/GridProblem.h"
#include "dialects/NN/IR/Experts.h"
#include "passes/Plan/Apply/BalanceScores.h"
#include "passes/Plan/Apply/Shorthand.h"
#include "passes/Plan/Cost/AttentionOptions.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "llvm/ADT/StringExtras.h"
#include <algorithm>
#include <cmath>
#include <numeric>

using partita::dist::SyncMethod;
using partita::search::Amounts;

namespace partita::planner {

namespace {

/// Options of a decision that a search can afford.
constexpr size_t kMostOptions = 20;
/// Seconds of what cannot be: far more than any step, and still a number that
/// sums do not swallow.
constexpr double kImpossible = 1e6;

std::string roleName(nn::DimRole role, nn::DimKind kind) {
  switch (role) {
  case nn::DimRole::batch:
    return "batch";
  case nn::DimRole::model:
    return kind == nn::DimKind::reduction ? "model.in" : "model";
  case nn::DimRole::domain:
    return "domain";
  case nn::DimRole::none:
    return "other";
  }
  return "other";
}

/// Splits that are seldom worth their place come last.
int rankOf(const std::string &role) {
  return role == "batch"      ? 0
         : role == "model"    ? 1
         : role == "domain"   ? 2
         : role == "model.in" ? 3
         : role == "-"        ? 5
                              : 4;
}

} // namespace

GridProblem::GridProblem(const StepGraph &graph, const cost::Machine &machine,
                         GridShape shape, const Constraints &constraints)
    : graph(graph), cost(graph, machine, std::move(shape)), plans(graph, cost),
      knownSyncs(graph.parameters.size()), firstUse(graph.tensors.size(), -1) {
  for (auto [i, operation] : llvm::enumerate(graph.operations))
    for (int operand : operation.operands)
      if (firstUse[operand] < 0)
        firstUse[operand] = int(i);
  listOptions(constraints);
  listSyncs(constraints);
}

SyncMethod methodUnder(SyncMethod chosen, int zero, bool accumulates) {
  if (zero > 0 ||
      (accumulates && !dist::definitionOf(chosen).reducesGradient()))
    return dist::methodOfZeroStage(zero);
  return chosen;
}

const search::Problem &GridProblem::problem() {
  if (!priced) {
    priced = build({});
    for (const DeviceCost &device : cost.devices().kinds)
      priced->memoryLimit =
          std::min(priced->memoryLimit, device.group.kind.memory);
  }
  return *priced;
}

search::Problem GridProblem::leanProblem(MemoryShares shares) {
  search::Problem lean = build(shares);
  lean.memoryLimit = 0;
  for (const DeviceCost &device : cost.devices().kinds)
    lean.memoryLimit += device.group.kind.memory * double(device.ranks) /
                        double(shape().numRanks());
  return lean;
}

//===----------------------------------------------------------------------===//
// Options
//===----------------------------------------------------------------------===//

SplitOption GridProblem::optionOf(const Operation &operation,
                                  const plan::SplitItems &items) {
  const nn::IterationSpace &space = *graph.spaceOf(operation);
  BitLayout split;
  split.dims.resize(space.dims.size(), 0);
  std::vector<std::string> roles(shape().names.size(), "-");
  for (const plan::SplitItem &item : items) {
    int dim = plan::findDim(space, item.what);
    for (auto [i, axis] : llvm::enumerate(shape().names))
      if (dim >= 0 && llvm::is_contained(item.axes, axis)) {
        split.dims[dim] |= Axes(1u << i);
        roles[i] = roleName(space.dims[dim].role, space.dims[dim].kind);
      }
  }
  if (plan::isAttention(space))
    return {
        splitOfAttention(graph.signatures[operation.signature], cost, items),
        items, roles};
  return {cost.intern(split), items, roles};
}

SplitOption GridProblem::givenOption(const Operation &operation,
                                     const plan::SplitItems &items) {
  for (const plan::SplitItem &item : items) {
    int dim = plan::findDim(*graph.spaceOf(operation), item.what);
    if (dim < 0 || dim != graph.signatures[operation.signature].sampleLoop)
      continue;
    if (!sharesOfUser)
      sharesOfUser.emplace();
    if (std::accumulate(item.sizes.begin(), item.sizes.end(), int64_t(0)) ==
        graph.batch)
      sharesOfUser = item.sizes;
  }
  return optionOf(operation, items);
}

/// No other batch norm is an anchor.
static bool isLocalNorm(const StepGraph &graph, const Anchor &anchor) {
  return graph.signatures[graph.operations[anchor.operation].signature]
             .kernel == nn::NormalizeOp::getOperationName();
}

/// Returns the only split of a local batch norm; see NormGroups.h.
static plan::SplitItems splitOfLocalNorm(const StepGraph &graph,
                                         const Anchor &norm,
                                         const GridShape &grid) {
  if (graph.batch == 1 || grid.numRanks() == 1)
    return {};
  const nn::IterationSpace &space =
      *graph.spaceOf(graph.operations[norm.operation]);
  plan::SplitItem samples{space.dims[norm.batch ? norm.batch->dim : 0].name,
                          {}};
  llvm::append_range(samples.axes, grid.names);
  return {samples};
}

/// Every axis is used for one dimension, or for none.
std::vector<SplitOption> GridProblem::freeOptions(const Anchor &anchor,
                                                  bool isTensorParallel) {
  const Operation &operation = graph.operations[anchor.operation];
  if (isLocalNorm(graph, anchor))
    return {optionOf(operation, splitOfLocalNorm(graph, anchor, shape()))};
  const nn::IterationSpace &space = *graph.spaceOf(operation);
  std::vector<std::pair<int, std::string>> uses = {{-1, "-"}};
  for (auto [i, dim] : llvm::enumerate(space.dims)) {
    nn::DimRole role = dim.role;
    for (auto [map, inherited] :
         llvm::zip(space.results[0], graph.tensors[operation.results[0]].roles))
      if (dim.role == nn::DimRole::none && map.dim == int(i))
        role = inherited;
    bool hasRows = int(i) == anchor.domainLoop &&
                   (role != nn::DimRole::batch || graph.batch == 1);
    if (hasRows)
      role = nn::DimRole::domain;
    if (dim.kind == nn::DimKind::parallel || dim.kind == nn::DimKind::reduction)
      if (dim.size > 1)
        // Experts win a tie with features, and rows with other positions.
        uses.insert(dim.name == nn::kExpertDim || hasRows ? uses.begin()
                                                          : uses.end(),
                    {int(i), roleName(role, dim.kind)});
  }
  struct Partial {
    BitLayout split;
    std::vector<std::string> roles;
    int rank = 0;
    size_t batchShards = 1;
  };
  std::vector<Partial> legal(1);
  legal.front().split.dims.resize(space.dims.size(), 0);
  for (auto [axis, size] : llvm::enumerate(shape().sizes)) {
    std::vector<Partial> shorter = std::exchange(legal, {});
    for (const auto &[dim, role] : uses)
      for (Partial made : shorter) {
        if (dim >= 0 &&
            space.dims[dim].size <
                cost.partsOf(made.split.dims[dim] |= Axes(1u << axis)))
          continue;
        made.roles.push_back(role);
        made.rank += rankOf(role);
        made.batchShards *= role == "batch" ? size : 1;
        legal.push_back(std::move(made));
      }
  }
  // A demand that no option meets is dropped.
  auto demand = [&](auto holds) {
    if (llvm::any_of(legal, holds))
      llvm::erase_if(legal, std::not_fn(holds));
  };
  // A list of micro-batch sizes has one for each batch shard.
  if (graph.microBatch.size() > 1)
    demand([&](const Partial &made) {
      return made.batchShards == graph.microBatch.size();
    });
  if (isTensorParallel) {
    size_t last = shape().sizes.size() - 1;
    demand([&](const Partial &made) {
      return made.roles[last] != "batch" &&
             size_t(llvm::count(made.roles, "batch")) == last;
    });
  }
  llvm::stable_sort(legal, [](auto &a, auto &b) { return a.rank < b.rank; });

  std::vector<SplitOption> list;
  for (const Partial &made : llvm::ArrayRef(legal).take_front(kMostOptions)) {
    list.push_back({cost.intern(made.split), {}, made.roles});
    for (auto [dim, axes] : llvm::zip(space.dims, made.split.dims)) {
      plan::SplitItem item{dim.name, {}};
      for (auto [i, axis] : llvm::enumerate(shape().names))
        if (axes >> i & 1)
          item.axes.push_back(axis);
      if (axes != 0)
        list.back().items.push_back(std::move(item));
    }
  }
  if (plan::isAttention(space))
    addBalancedOptions(graph.signatures[operation.signature], cost, list);
  return list;
}

/// Returns the split that plan::shardResidualByPosition gives a residual sum
/// under a layout, or none if the sum follows its operands.
static plan::SplitItems splitOfResidual(const Anchor &sum,
                                        const nn::IterationSpace &space,
                                        const plan::GridText &grid) {
  plan::SplitItem samples{space.dims[sum.batch->dim].name, {}},
      positions{space.dims[sum.modelLoop].name, {}};
  int64_t shards = 1;
  for (auto [axis, role] : llvm::zip(grid.axes, grid.roles)) {
    bool isBatch = role == plan::AxisRole::batch;
    (isBatch ? samples : positions).axes.push_back(axis.first);
    shards *= isBatch ? 1 : axis.second;
  }
  if (!grid.has(plan::AxisRole::model) ||
      shards > space.dims[sum.modelLoop].size)
    return {};
  if (samples.axes.empty())
    return {positions};
  return {samples, positions};
}

void GridProblem::listOptionsOfLayout(const plan::GridText &grid) {
  auto optionOfAnchor = [&](const Anchor &anchor) {
    const Operation &operation = graph.operations[anchor.operation];
    if (isLocalNorm(graph, anchor))
      return optionOf(operation, splitOfLocalNorm(graph, anchor, shape()));
    plan::SplitItems items = graph.shorthand->splitOf(
        {graph.sources[anchor.operation], *graph.spaceOf(operation),
         /*function=*/{}, /*follows=*/false, anchor.batch},
        grid);
    if (graph.signatures[operation.signature].isPointwise &&
        anchor.modelLoop >= 0 && anchor.batch)
      items = splitOfResidual(anchor, *graph.spaceOf(operation), grid);
    return items.empty() ? SplitOption{kOpen, {}, {}}
                         : optionOf(operation, items);
  };
  for (const Anchor &anchor : graph.anchors)
    if (options[anchor.decision].empty())
      options[anchor.decision] = {optionOfAnchor(anchor)};
  for (const Anchor &loss : graph.losses)
    if (SplitOption option = optionOfAnchor(loss); option.split != kOpen) {
      plans.stated[loss.operation] = option.split;
      const Operation &operation = graph.operations[loss.operation];
      losses.push_back({loss.layer, option.items, /*position=*/{},
                        graph.signatures[operation.signature].kernel});
    }
}

void GridProblem::listOptions(const Constraints &constraints) {
  options.resize(graph.numDecisions);
  if (const std::optional<plan::Degrees> &layout = shape().layout)
    return listOptionsOfLayout(layout->grid());
  // Layers are tied only if they are pinned alike.
  for (const Anchor &anchor : llvm::reverse(graph.anchors))
    if (auto it = constraints.splits.find(anchor.layer);
        it != constraints.splits.end())
      options[anchor.decision] = {
          givenOption(graph.operations[anchor.operation], it->second)};
  for (const Anchor &loss : graph.losses)
    if (auto it = constraints.splits.find(loss.layer);
        it != constraints.splits.end())
      plans.stated[loss.operation] =
          optionOf(graph.operations[loss.operation], it->second).split;
  // Query heads have no role, so an axis keeps the one that it has elsewhere.
  for (const Anchor &anchor : graph.anchors)
    if (!options[anchor.decision].empty() &&
        plan::isAttention(*graph.spaceOf(graph.operations[anchor.operation])))
      for (auto [axis, role] :
           llvm::enumerate(options[anchor.decision].front().roles))
        if (role == "other" &&
            llvm::any_of(options, [axis = axis](const auto &list) {
              return !list.empty() && list.front().roles[axis] == "domain";
            }))
          role = "domain";
  std::vector<bool> isListed(options.size());
  for (const Anchor &anchor : graph.anchors) {
    std::vector<SplitOption> &list = options[anchor.decision];
    if (isListed[anchor.decision] ||
        (!list.empty() && !constraints.listsAlternatives))
      continue;
    isListed[anchor.decision] = true;
    for (SplitOption &option :
         freeOptions(anchor, constraints.isTensorParallel))
      if (list.empty() || option.split != list.front().split)
        list.push_back(std::move(option));
  }
}

void GridProblem::listSyncs(const Constraints &constraints) {
  syncOfParameter.assign(graph.parameters.size(), -1);
  methods = graph.syncMethods;
  if (constraints.zero > 0)
    methods = {dist::methodOfZeroStage(*constraints.zero)};
  else if (constraints.zero)
    llvm::erase_if(methods, [](SyncMethod method) {
      return dist::definitionOf(method).placements(false).shardsState();
    });
  fixedSync.assign(graph.parameters.size(), methods.front());
  isSyncGiven.assign(graph.parameters.size(), false);
  std::map<std::vector<int64_t>, int> known;
  for (auto [i, parameter] : llvm::enumerate(graph.parameters)) {
    auto given = constraints.syncs.find(parameter.name);
    if (given != constraints.syncs.end()) {
      fixedSync[i] = given->second;
      isSyncGiven[i] = true;
      continue;
    }
    if (parameter.product < 0 || parameter.anchor < 0 || parameter.value < 0)
      continue;
    // Weights of tied layers are combined alike.
    std::vector<int64_t> key = {graph.anchors[parameter.anchor].decision};
    for (int64_t dim : graph.tensors[parameter.value].shape.dims)
      key.push_back(dim);
    auto [it, isNew] = known.try_emplace(key, int(syncs.size()));
    if (isNew)
      syncs.push_back(int(i));
    syncOfParameter[i] = it->second;
  }
}

search::Choice GridProblem::uniform(llvm::ArrayRef<std::string> roles) const {
  search::Choice choice;
  for (const std::vector<SplitOption> &list : options) {
    int best = 0, most = -1;
    for (auto [i, option] : llvm::enumerate(list)) {
      int matches = 0;
      for (auto [role, wanted] : llvm::zip(option.roles, roles)) {
        // Where a layer has no such dimension, the samples are split. With
        // fewer samples than ranks, data parallelism repeats the work.
        bool repeats = wanted == "batch" && role == "-" &&
                       graph.batch < shape().numRanks();
        matches += role == wanted ? 4 : role == "batch" || repeats ? 1 : 0;
      }
      if (matches > most) {
        most = matches;
        best = int(i);
      }
    }
    choice.push_back(unsigned(best));
  }
  choice.resize(choice.size() + syncs.size(), 0);
  return choice;
}

//===----------------------------------------------------------------------===//
// Amounts
//===----------------------------------------------------------------------===//

GridProblem::Factors GridProblem::factorsOf(int product,
                                            const Evaluated &evaluated) const {
  Factors factors;
  factors.seconds = evaluated.seconds;
  for (auto [tensor, layout] :
       llvm::zip(graph.operations[product].operands, evaluated.operands))
    factors.bytes.push_back(
        cost.localBytes(graph.tensors[tensor].shape, layout));
  return factors;
}

double GridProblem::copiesOf(int parameter, Axes axes, int zero) const {
  SyncMethod method =
      methodUnder(fixedSync[parameter], isSyncGiven[parameter] ? 0 : zero,
                  /*accumulates=*/false);
  const Parameter &own = graph.parameters[parameter];
  int64_t owners = cost.partsOf(axes);
  return StateCost(WeightBytes::of(1, /*isTrained=*/true, own.hasCopy,
                                   own.stateFactor),
                   StatePlacements::of(method, owners))
      .onRank(1 / double(owners));
}

/// Whether a tensor is kept for the backward pass in memory of its own.
bool GridProblem::takesMemory(const Tensor &tensor) const {
  return tensor.isSaved && !tensor.isGenerated && tensor.producer >= 0 &&
         !graph.signatures[graph.operations[tensor.producer].signature]
              .isSilent;
}

/// Returns the seconds that a function spends on a weight beyond its sync,
/// since the caller's layout is not the plan's. For example, tensor parallelism
/// needs no sync, but a caller with whole weights still gets the whole
/// gradient.
static double secondsForCaller(GridCost &cost, nn::CallerLayout caller,
                               const BitLayout &gradient, double bytes,
                               bool isReduced) {
  const Axes cut = gradient.cutAxes();
  const double joining = cost.bucketedCall(
      cost::CallKind::all_gather, bytes * double(cost.partsOf(cut)), cut);
  // An all-reduce is priced already, and half of it sends the weight instead.
  const double sending =
      cost.bucketedCall(cost::CallKind::all_gather, bytes, gradient.partial);
  const double once = isReduced ? 0 : sending;
  if (caller == nn::CallerLayout::replicated)
    return joining;
  if (caller == nn::CallerLayout::first)
    return 2 * joining + once;
  // Both passes fetch the weight from its rows, and the gradient returns there.
  const bool liesInRows = gradient.dims.empty() || gradient.dims[0] == cut;
  return once + sending +
         (liesInRows
              ? 0
              : 3 * cost.bucketedCall(cost::CallKind::exchange, bytes, cut));
}

GridProblem::SyncCost GridProblem::syncCost(int index, SyncMethod method,
                                            LayoutId gradient,
                                            const Factors &factors) {
  const Parameter &parameter = graph.parameters[index];
  const cost::TensorShape &shape = graph.tensors[parameter.value].shape;
  Axes axes = cost.layout(gradient).partial;
  double bytes = cost.localBytes(shape, gradient);
  const dist::SyncDefinition &definition = dist::definitionOf(method);
  std::optional<dist::SyncWork> work =
      definition.work({bytes, cost.partsOf(axes), factors.bytes,
                       int64_t(std::ceil(cost.microBatches(axes))),
                       graph.wireShare, parameter.hasCopy});
  if (!work)
    return {kImpossible};
  // The update reads gradient, parameter and state, and writes the latter two.
  double update =
      work->updateShare * cost.stream(bytes * (3 + 2 * parameter.stateFactor +
                                               (parameter.hasCopy ? 0.5 : 0)));
  SyncCost made{factors.seconds * work->extraMatmuls, update, update};
  // A function has no update.
  if (graph.callerLayout) {
    made.update = made.overlapped = 0;
    // Only rows travel layer by layer, and so behind the computation.
    (graph.callerLayout == nn::CallerLayout::rows ? made.overlapped
                                                  : made.serial) +=
        secondsForCaller(cost, *graph.callerLayout, cost.layout(gradient),
                         bytes, definition.reducesGradient());
  }
  // The norm reads the gradient once more, and no update overlaps anything.
  if (graph.needsGradientNorm) {
    made.tail = update + work->updateShare * cost.stream(bytes);
    made.serial += made.tail;
    made.overlapped = made.update = 0;
  }
  // Each further micro-step reads the parameter twice, writes a gradient, and
  // adds that to the total in three passes.
  if (double more = std::ceil(cost.microBatches(axes)) - 1; more > 0)
    made.serial += more * cost.stream(6 * bytes);
  for (auto [collective, size] : work->collectives) {
    cost::CallKind kind = cost::callKindOf(collective);
    made.serial += cost.cpuOf(kind, size, axes);
    made.overlapped += definition.reducesGradient()
                           ? cost.bucketedCall(kind, size, axes)
                           : cost.call(kind, size, axes);
  }
  return made;
}

std::map<size_t, double> GridProblem::alikeParameters(const Walk &walk) const {
  std::map<std::tuple<std::vector<int64_t>, const Evaluations *, double>,
           size_t>
      firstOf;
  std::map<size_t, double> counts;
  for (auto [p, parameter] : llvm::enumerate(graph.parameters)) {
    if (!walk.layoutsOf(parameter.gradient) || parameter.value < 0)
      continue;
    std::vector<int64_t> key = {syncOfParameter[p], int64_t(fixedSync[p]),
                                parameter.hasCopy};
    auto add = [&](const auto &list) {
      key.push_back(int64_t(list.size()));
      llvm::append_range(key, list);
    };
    for (int tensor : {parameter.gradient, parameter.value}) {
      add(graph.tensors[tensor].shape.dims);
      if (const Table *layouts = walk.layoutsOf(tensor)) {
        add(layouts->decisions);
        add(layouts->values);
      }
    }
    const Evaluations *product =
        parameter.product < 0 ? nullptr : walk.evaluationsOf(parameter.product);
    ++counts[firstOf
                 .try_emplace({std::move(key), product, parameter.stateFactor},
                              p)
                 .first->second];
  }
  return counts;
}

search::Problem GridProblem::build(MemoryShares shares) {
  search::Problem result;
  std::vector<std::vector<LayoutId>> splits;
  for (const std::vector<SplitOption> &list : options) {
    splits.emplace_back();
    for (const SplitOption &option : list)
      splits.back().push_back(option.split);
  }
  result.variables.resize(graph.numDecisions);
  for (const Anchor &anchor : llvm::reverse(graph.anchors))
    result.variables[anchor.decision] = {
        anchor.layer, std::vector<Amounts>(options[anchor.decision].size())};
  for (int first : syncs)
    result.variables.push_back({"sync of " + graph.parameters[first].name,
                                std::vector<Amounts>(methods.size())});

  // Operations that were evaluated together are counted together.
  llvm::MapVector<const Evaluations *, double> counts;
  Walk walk(graph, cost);
  walk.stated = plans.stated;
  walk.run(std::move(splits),
           [&](int, const Evaluations &each) { counts[&each] += 1; });

  // Tables by the decisions they depend on.
  std::map<std::vector<int>, std::vector<Amounts>> tables;
  auto tableOf = [&](llvm::ArrayRef<int> decisions) -> std::vector<Amounts> & {
    std::vector<Amounts> &table =
        tables[std::vector<int>(decisions.begin(), decisions.end())];
    if (table.empty())
      table.resize(walk.combinationsOf(decisions));
    return table;
  };
  for (auto [evaluations, count] : counts) {
    std::vector<Amounts> &table = tableOf(evaluations->decisions);
    for (auto [amounts, one] : llvm::zip(table, evaluations->costs)) {
      amounts.serial += count * (one.seconds + one.moves.blocking);
      amounts.overlapped += count * one.moves.hidden;
    }
  }
  // What stays in memory until the backward pass.
  for (auto [i, tensor] : llvm::enumerate(graph.tensors)) {
    const Table *layouts = walk.layoutsOf(int(i));
    if (!layouts || !takesMemory(tensor))
      continue;
    std::vector<Amounts> &amounts = tableOf(layouts->decisions);
    for (auto [amount, layout] : llvm::zip(amounts, layouts->values))
      amount.memory += shares.activations * cost.savedBytes(tensor, layout);
  }
  auto allAxes = Axes((1U << shape().sizes.size()) - 1);
  for (const Parameter &frozen : graph.frozen) {
    const Table *layouts = walk.layoutsOf(frozen.value);
    if (!layouts)
      continue;
    for (auto [amount, layout] :
         llvm::zip(tableOf(layouts->decisions), layouts->values)) {
      int64_t owners =
          cost.partsOf(Axes(allAxes & ~cost.layout(layout).cutAxes()));
      double bytes = cost.localBytes(graph.tensors[frozen.value].shape, layout);
      amount.memory +=
          StateCost({bytes}, StatePlacements::of(
                                 dist::methodOfZeroStage(shares.zero), owners))
              .onRank(1 / double(owners));
    }
  }

  for (auto [p, times] : alikeParameters(walk)) {
    const Parameter &parameter = graph.parameters[p];
    const Table *gradients = walk.layoutsOf(parameter.gradient);
    const Table *values = walk.layoutsOf(parameter.value);
    // A gradient that depends on two decisions is taken as the layer's own
    // decision has it.
    Decisions decisions = gradients->decisions;
    if (syncOfParameter[p] >= 0 && decisions.size() > 1) {
      int own = graph.anchors[parameter.anchor].decision;
      decisions = {llvm::is_contained(decisions, own) ? own : decisions[0]};
    }
    auto at = [&](const Decisions &own, size_t combination) {
      int index = walk.project(decisions, combination, own);
      // Another decision at its first option.
      for (size_t i = 0; index < 0 && i < walk.combinationsOf(own); ++i)
        if (walk.project(own, i, decisions) == int(combination))
          return i;
      return size_t(std::max(index, 0));
    };
    const Evaluations *product =
        parameter.product < 0 ? nullptr : walk.evaluationsOf(parameter.product);
    size_t count = walk.combinationsOf(decisions);
    std::vector<Amounts> *own = &tableOf(decisions);
    std::vector<int> withSync(decisions.begin(), decisions.end());
    int variable =
        syncOfParameter[p] < 0 ? -1 : graph.numDecisions + syncOfParameter[p];
    for (size_t c = 0; c < count; ++c) {
      LayoutId gradient = gradients->values[at(gradients->decisions, c)];
      Factors factors;
      if (product)
        factors = factorsOf(parameter.product,
                            *product->evaluated[at(product->own, c)]);
      if (values)
        (*own)[c].memory +=
            times *
            cost.localBytes(graph.tensors[parameter.value].shape,
                            values->values[at(values->decisions, c)]) *
            copiesOf(int(p), cost.layout(gradient).partial, shares.zero);
      if (variable < 0) {
        SyncCost sync = syncCost(int(p), fixedSync[p], gradient, factors);
        (*own)[c].serial += times * sync.serial;
        (*own)[c].overlapped += times * sync.overlapped;
        continue;
      }
      std::vector<int> key = withSync;
      key.push_back(variable);
      std::vector<Amounts> &joint = tables[key];
      joint.resize(count * methods.size());
      for (auto [m, method] : llvm::enumerate(methods)) {
        SyncCost sync = syncCost(int(p), method, gradient, factors);
        joint[c * methods.size() + m].serial += times * sync.serial;
        joint[c * methods.size() + m].overlapped += times * sync.overlapped;
      }
    }
  }
  for (auto &[decisions, amounts] : tables) {
    if (decisions.empty()) {
      result.base += amounts.front();
    } else if (decisions.size() == 1) {
      for (auto [option, amount] :
           llvm::zip(result.variables[decisions[0]].options, amounts))
        option += amount;
    } else {
      result.edges.push_back(
          {unsigned(decisions[0]), unsigned(decisions[1]), amounts});
    }
  }
  return result;
}

} // namespace partita::planner
