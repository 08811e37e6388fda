//===- GridProblem.cpp - The plan on one grid as a search problem ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Options, tables of amounts, and plan files.
//
//===----------------------------------------------------------------------===//

#include "passes/AutoPlan/Problem/GridProblem.h"
#include "passes/Plan/LayerSplits.h"
#include "passes/Plan/SyncText.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/JSON.h"
#include <algorithm>
#include <set>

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
  build();
}

//===----------------------------------------------------------------------===//
// Options
//===----------------------------------------------------------------------===//

void GridProblem::addOption(int decision, const SplitOption &option) {
  for (const SplitOption &known : options[decision])
    if (known.split == option.split)
      return;
  options[decision].push_back(option);
}

void GridProblem::listOptions(const Constraints &constraints) {
  options.resize(graph.numDecisions);
  const GridShape &grid = cost.shape();
  std::vector<bool> isGiven(graph.numDecisions, false);
  auto makeItems = [&](const nn::IterationSpace &space,
                       const BitLayout &split) {
    plan::SplitItems items;
    for (auto [dim, axes] : llvm::zip(space.dims, split.dims)) {
      if (axes == 0)
        continue;
      plan::SplitItem item;
      item.what = dim.name;
      for (size_t i = 0; i < grid.names.size(); ++i)
        if (axes >> i & 1)
          item.axes.push_back(grid.names[i]);
      items.push_back(std::move(item));
    }
    return items;
  };
  for (const Anchor &anchor : graph.anchors) {
    const Operation &operation = graph.operations[anchor.operation];
    const nn::IterationSpace &space = *graph.spaceOf(operation);
    std::optional<plan::SplitItems> given;
    if (constraints.splitOf)
      given = constraints.splitOf(anchor);
    if (given) {
      BitLayout split;
      split.dims.resize(space.dims.size(), 0);
      SplitOption option;
      option.roles.assign(grid.names.size(), "-");
      for (const plan::SplitItem &item : *given) {
        int dim = plan::findDim(space, item.what);
        if (dim < 0)
          continue;
        for (const std::string &axis : item.axes) {
          auto at = llvm::find(grid.names, axis);
          if (at == grid.names.end())
            continue;
          size_t i = size_t(at - grid.names.begin());
          split.dims[dim] |= Axes(1u << i);
          option.roles[i] =
              roleName(space.dims[dim].role, space.dims[dim].kind);
        }
      }
      option.split = cost.intern(split);
      option.items = *given;
      // What is said of one of several tied layers is said of all.
      if (!isGiven[anchor.decision])
        options[anchor.decision] = {option};
      isGiven[anchor.decision] = true;
      continue;
    }
    if (!options[anchor.decision].empty())
      continue;
    // Every axis is used for one dimension, or for none.
    struct Candidate {
      SplitOption option;
      int rank = 0;
    };
    std::vector<Candidate> candidates;
    std::vector<int> dims = {-1};
    for (auto [i, dim] : llvm::enumerate(space.dims))
      if ((dim.kind == nn::DimKind::parallel ||
           dim.kind == nn::DimKind::reduction) &&
          dim.size > 1)
        dims.push_back(int(i));
    size_t count = 1;
    for (size_t i = 0; i < grid.sizes.size(); ++i)
      count *= dims.size();
    const llvm::SmallVector<nn::DimRole, 4> &tensorRoles =
        graph.tensors[operation.results[0]].roles;
    auto roleOf = [&](int dim) {
      nn::DimRole role = space.dims[dim].role;
      if (role == nn::DimRole::none)
        for (auto [d, map] : llvm::enumerate(space.results[0]))
          if (map.dim == dim)
            role = tensorRoles[d];
      return roleName(role, space.dims[dim].kind);
    };
    for (size_t number = 0; number < count; ++number) {
      BitLayout split;
      split.dims.resize(space.dims.size(), 0);
      Candidate made;
      size_t rest = number;
      for (size_t i = 0; i < grid.sizes.size(); ++i) {
        int dim = dims[rest % dims.size()];
        rest /= dims.size();
        std::string role = "-";
        if (dim >= 0) {
          split.dims[dim] |= Axes(1u << i);
          role = roleOf(dim);
        }
        made.option.roles.push_back(role);
        made.rank += rankOf(role);
      }
      bool isLegal = true;
      for (auto [dim, axes] : llvm::zip(space.dims, split.dims))
        isLegal &= axes == 0 || dim.size >= cost.partsOf(axes);
      if (!isLegal)
        continue;
      made.option.split = cost.intern(split);
      made.option.items = makeItems(space, split);
      candidates.push_back(std::move(made));
    }
    llvm::stable_sort(candidates, [](const Candidate &a, const Candidate &b) {
      return a.rank < b.rank;
    });
    if (candidates.size() > kMostOptions)
      candidates.resize(kMostOptions);
    for (const Candidate &candidate : candidates)
      addOption(anchor.decision, candidate.option);
  }
}

void GridProblem::listSyncs(const Constraints &constraints) {
  syncOfParameter.assign(graph.parameters.size(), -1);
  fixedSync.assign(graph.parameters.size(), SyncMethod::all_reduce);
  std::map<std::vector<int64_t>, int> known;
  for (auto [i, parameter] : llvm::enumerate(graph.parameters)) {
    std::optional<SyncMethod> given;
    if (constraints.syncOf)
      given = constraints.syncOf(
          parameter,
          parameter.anchor < 0 ? "" : graph.anchors[parameter.anchor].layer);
    if (given) {
      fixedSync[i] = *given;
      continue;
    }
    if (parameter.product < 0 || parameter.anchor < 0 || parameter.value < 0)
      continue;
    // Weights of tied layers are combined alike.
    std::vector<int64_t> key = {graph.anchors[parameter.anchor].decision};
    for (int64_t dim : graph.tensors[parameter.value].shape.dims)
      key.push_back(dim);
    auto [it, isNew] = known.try_emplace(key, int(syncs.size()));
    if (isNew) {
      syncs.push_back(
          {{}, {SyncMethod::all_reduce, SyncMethod::factor_broadcast}});
      if (!graph.isScaled)
        syncs.back().methods.insert(syncs.back().methods.begin() + 1,
                                    SyncMethod::parameter_server);
    }
    syncs[it->second].parameters.push_back(int(i));
    syncOfParameter[i] = it->second;
  }
}

search::Choice GridProblem::uniform(llvm::ArrayRef<std::string> roles) const {
  search::Choice choice;
  for (const std::vector<SplitOption> &list : options) {
    int best = 0, most = -1;
    for (auto [i, option] : llvm::enumerate(list)) {
      int matches = 0;
      for (auto [role, wanted] : llvm::zip(option.roles, roles))
        // Where a layer has no such dimension, the samples are split.
        matches += role == wanted ? 4 : role == "batch" ? 1 : 0;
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

/// Whether a tensor is kept for the backward pass in memory of its own.
bool GridProblem::takesMemory(const Tensor &tensor) const {
  return tensor.isSaved && !tensor.isGenerated && tensor.producer >= 0 &&
         !graph.signatures[graph.operations[tensor.producer].signature]
              .isSilent;
}

GridProblem::SyncCost GridProblem::syncCost(int index, SyncMethod method,
                                            LayoutId gradient,
                                            const Factors &factors) {
  const Parameter &parameter = graph.parameters[index];
  const cost::TensorShape &shape = graph.tensors[parameter.gradient].shape;
  Axes axes = cost.layout(gradient).partial;
  double bytes = cost.localBytes(shape, gradient);
  double ranks = double(cost.partsOf(axes));
  // The update reads gradient, parameter and state, and writes the latter two.
  double update = cost.stream(bytes * (3 + 2 * parameter.stateFactor));
  SyncCost result;
  switch (method) {
  case SyncMethod::all_reduce:
    result.serial = cost.cpuOf(cost::CallKind::all_reduce, bytes, axes);
    result.update = update;
    result.overlapped = cost.allReduce(bytes, axes) + result.update;
    break;
  case SyncMethod::parameter_server:
    result.serial = cost.cpuOf(cost::CallKind::all_reduce, bytes, axes);
    result.update = update / ranks;
    result.overlapped = cost.allReduce(bytes, axes) + result.update;
    break;
  case SyncMethod::factor_broadcast:
    if (axes == 0 || factors.bytes.empty()) {
      result.serial = kImpossible;
      break;
    }
    // Every rank computes the product over all samples.
    result.serial = factors.seconds * (ranks - 1);
    for (double factor : factors.bytes) {
      result.overlapped += cost.allGather(factor * ranks, axes);
      result.serial +=
          cost.cpuOf(cost::CallKind::all_gather, factor * ranks, axes);
    }
    result.overlapped += update;
    break;
  }
  return result;
}

void GridProblem::build() {
  std::vector<std::vector<LayoutId>> splits;
  for (const std::vector<SplitOption> &list : options) {
    splits.emplace_back();
    for (const SplitOption &option : list)
      splits.back().push_back(option.split);
  }
  result = search::Problem();
  for (int decision = 0; decision < graph.numDecisions; ++decision) {
    search::Variable variable;
    for (const Anchor &anchor : graph.anchors)
      if (anchor.decision == decision) {
        variable.name = anchor.layer;
        break;
      }
    variable.options.resize(options[decision].size());
    result.variables.push_back(std::move(variable));
  }
  // Operations that were evaluated together are counted together.
  std::map<const Evaluations *, std::pair<int, double>> counts;
  Walk walk(graph, cost);
  walk.run(std::move(splits),
           [&](int operation, const Evaluations &evaluations) {
             auto it = counts.try_emplace(&evaluations, operation, 0.0).first;
             it->second.second += 1;
           });
  // Tables by the decisions they depend on.
  std::map<std::vector<int>, std::vector<Amounts>> tables;
  auto tableOf = [&](llvm::ArrayRef<int> decisions) -> std::vector<Amounts> & {
    std::vector<Amounts> &table =
        tables[std::vector<int>(decisions.begin(), decisions.end())];
    if (table.empty())
      table.resize(walk.combinationsOf(decisions));
    return table;
  };
  std::vector<std::pair<int, std::pair<const Evaluations *, double>>> ordered;
  for (const auto &[evaluations, count] : counts)
    ordered.push_back({count.first, {evaluations, count.second}});
  llvm::sort(ordered, llvm::less_first());
  for (const auto &[operation, entry] : ordered) {
    const auto &[evaluations, count] = entry;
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
      amount.memory += cost.localBytes(tensor.shape, layout);
  }
  for (size_t s = 0; s < syncs.size(); ++s) {
    search::Variable variable;
    const Parameter &first = graph.parameters[syncs[s].parameters.front()];
    variable.name = "sync of " + first.name;
    variable.options.resize(syncs[s].methods.size());
    result.variables.push_back(std::move(variable));
  }
  for (auto [p, parameter] : llvm::enumerate(graph.parameters)) {
    const Table *gradients = walk.layoutsOf(parameter.gradient);
    if (!gradients || parameter.value < 0)
      continue;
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
            cost.localBytes(graph.tensors[parameter.value].shape,
                            values->values[at(values->decisions, c)]) *
            (2 + parameter.stateFactor);
      if (variable < 0) {
        SyncCost sync = syncCost(int(p), fixedSync[p], gradient, factors);
        (*own)[c].serial += sync.serial;
        (*own)[c].overlapped += sync.overlapped;
        continue;
      }
      const std::vector<SyncMethod> &methods =
          syncs[syncOfParameter[p]].methods;
      std::vector<int> key = withSync;
      key.push_back(variable);
      std::vector<Amounts> &joint = tables[key];
      joint.resize(count * methods.size());
      for (auto [m, method] : llvm::enumerate(methods)) {
        SyncCost sync = syncCost(int(p), method, gradient, factors);
        joint[c * methods.size() + m].serial += sync.serial;
        joint[c * methods.size() + m].overlapped += sync.overlapped;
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
  for (const cost::DeviceGroup &group : cost.machine().groups)
    result.memoryLimit = std::min(result.memoryLimit, group.kind.memory);
}

//===----------------------------------------------------------------------===//
// Plan files
//===----------------------------------------------------------------------===//

std::string GridProblem::planText(const search::Choice &choice,
                                  int64_t bucketBytes) const {
  std::string text;
  llvm::raw_string_ostream os(text);
  llvm::json::OStream json(os, /*IndentSize=*/2);
  const GridShape &grid = cost.shape();
  json.object([&] {
    json.attribute("version", 1);
    json.attributeObject("grid", [&] {
      for (auto [name, size] : llvm::zip(grid.names, grid.sizes))
        json.attribute(name, size);
    });
    if (bucketBytes > 0)
      json.attribute("bucket_bytes", bucketBytes);
    if (!graph.rewrites.empty())
      json.attribute("rewrites", graph.rewrites);
    json.attributeObject("layers", [&] {
      std::set<std::string> said;
      for (const Anchor &anchor : graph.anchors) {
        if (!said.insert(anchor.layer).second)
          continue;
        const SplitOption &option =
            options[anchor.decision][choice[anchor.decision]];
        json.attributeObject(anchor.layer, [&] {
          json.attribute("split", option.items.empty()
                                      ? "whole"
                                      : plan::printSplit(option.items));
        });
      }
    });
    json.attributeObject("parameters", [&] {
      for (size_t p = 0; p < graph.parameters.size(); ++p)
        json.attributeObject(graph.parameters[p].name, [&] {
          json.attribute("sync", plan::syncText(syncOf(choice, int(p)),
                                                dist::Algorithm::automatic));
        });
    });
  });
  os << '\n';
  return text;
}

} // namespace partita::planner
