//===- ChooseSync.cpp - How each parameter's gradient is combined ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Sets the method of every `dist.sync`. Three sources speak of a parameter: the
// last --sync option that matches it, else --zero, else the plan file.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "passes/Plan/LayerSplits.h"
#include "passes/Plan/Passes.h"
#include "passes/Plan/PlanReader.h"
#include "passes/Plan/Replicas.h"
#include "passes/Plan/Splits.h"
#include "passes/Plan/SyncText.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringMap.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;
using namespace partita::plan;

namespace partita {
#define GEN_PASS_DEF_CHOOSESYNC
#include "passes/Plan/Passes.h.inc"
} // namespace partita

namespace {

/// A parameter and, unless it is frozen, its update.
struct Parameter {
  nn::VariableOp variable;
  Operation *update = nullptr;
  /// Nodes that read it.
  SmallVector<std::string> nodes;
  /// Its name, and ONNX names of it that no other parameter has as its own.
  SmallVector<StringRef> names;
};

class Choices {
public:
  /// `zero`: the stage that was asked for, or -1; `otherwise`: that of the
  /// parameters of which nobody speaks.
  Choices(ModuleOp module, GridAttr grid, int64_t servers, int zero,
          int otherwise)
      : module(module), grid(grid), servers(servers), zero(zero),
        plannedZero(otherwise) {
    for (auto variable : module.getOps<nn::VariableOp>())
      if (variable.getRole() == nn::Role::parameter ||
          variable.getRole() == nn::Role::frozen)
        parameters[variable.getSymName()].variable = variable;
    for (auto &[own, parameter] : parameters) {
      for (StringRef name : nn::namesOf(parameter.variable))
        if (name == own || !parameters.count(name))
          parameter.names.push_back(name);
      if (nn::isEncoded(parameter.variable))
        parameter.names.push_back(nn::sourceOf(parameter.variable));
    }
    for (auto function : module.getOps<func::FuncOp>())
      for (Operation &op : function.front()) {
        if (nn::isUpdate(&op)) {
          auto it = parameters.find(nn::updatedVariable(&op));
          if (it != parameters.end())
            it->second.update = &op;
        }
        if (auto read = dyn_cast<nn::ReadOp>(op)) {
          auto it = parameters.find(read.getVariable());
          if (it != parameters.end())
            noteNodes(it->second, read.getValue(), lossOf(function));
        }
      }
  }

  void addRule(StringRef text, const SyncRule &rule) {
    rules.push_back({"--sync " + quoted(text), rule, false});
    std::string why = definitionOf(rule.choice.method).whyIllegalIn(module);
    if (why.empty())
      return;
    error(UnknownLoc::get(module.getContext()),
          rules.back().source + ": " + why);
    rules.pop_back();
  }

  void addPlan(const PlanText &plan, StringRef path) {
    plannedZero = std::max(plannedZero, plan.zero);
    for (const PlanParameter &parameter : plan.parameters)
      if (parameter.sync)
        planned.insert({parameter.name,
                        {*parameter.sync,
                         FileLineColLoc::get(module.getContext(), path,
                                             parameter.position.line,
                                             parameter.position.column)}});
  }

  LogicalResult run() {
    for (auto &[name, parameter] : parameters)
      if (parameter.update || parameter.variable.getRole() == nn::Role::frozen)
        choose(name, parameter);
    for (const Rule &rule : rules)
      checkUse(rule);
    return failure(anyError);
  }

private:
  struct Rule {
    std::string source;
    SyncRule rule;
    /// Some parameter it matches has what it asks for.
    bool isUsed = false;
    bool matches = false;
    /// Why the parameters that it matches do not.
    std::vector<std::string> refusals = {};
  };

  static void noteNodes(Parameter &parameter, Value value, Operation *loss) {
    for (Operation *user : value.getUsers()) {
      // Gradients stand behind the loss and carry the names of their nodes.
      if (loss && loss->getBlock() == user->getBlock() &&
          loss->isBeforeInBlock(user))
        continue;
      if (isa<nn::ReshapeOp, nn::TransposeOp>(user))
        noteNodes(parameter, user->getResult(0), loss);
      std::string name = layerName(user->getLoc());
      if (!name.empty() && !llvm::is_contained(parameter.nodes, name))
        parameter.nodes.push_back(name);
    }
  }

  void error(Location loc, const std::string &text) {
    anyError = true;
    emitError(loc) << text;
  }

  static bool matches(const SyncRule &rule, const Parameter &parameter) {
    auto fits = [&](StringRef name) {
      return nn::matchesPattern(rule.pattern, name);
    };
    return llvm::any_of(parameter.names, fits) ||
           llvm::any_of(parameter.nodes, fits);
  }

  /// Whether several ranks have nothing to combine: they hold different parts,
  /// or compute the same.
  bool isWholeAnyway(Parameter &parameter) const {
    auto sync = parameter.variable->getAttrOfType<SyncAttr>(kSyncAttr);
    return sync && sync.getAxes().empty() &&
           zeroStageOf(sync.getMethod()) == 0 &&
           llvm::any_of(grid.getSizes(), [](int64_t size) { return size > 1; });
  }

  void choose(StringRef name, Parameter &parameter) {
    Rule *chosen = nullptr;
    for (Rule &rule : rules)
      if (matches(rule.rule, parameter)) {
        rule.matches |=
            parameter.update || rule.rule.choice.method == SyncMethod::zero3;
        chosen = &rule;
      }
    SyncChoice choice;
    auto plan = planned.end();
    for (StringRef each : parameter.names)
      if (plan == planned.end())
        plan = planned.find(each.str());
    if (plan != planned.end())
      choice = plan->second.first;
    else
      choice.method = methodOfZeroStage(plannedZero);
    if (chosen)
      choice = chosen->rule.choice;
    else if (zero > 0 || (zero == 0 && zeroStageOf(choice.method) > 0))
      choice = {methodOfZeroStage(zero)};
    else if (plan == planned.end() && plannedZero == 0)
      return;
    if (!parameter.update)
      return shardFrozen(parameter.variable, choice.method);
    std::string why = apply(parameter, choice);
    if (why.empty()) {
      if (!chosen)
        return;
      chosen->isUsed = true;
      if (isWholeAnyway(parameter))
        emitRemark(parameter.variable.getLoc())
            << chosen->source << " changes nothing for parameter "
            << quoted(name)
            << ": its gradient is whole on every rank, without a call of its "
               "own";
      return;
    }
    if (!chosen)
      return error(plan->second.second,
                   "parameter " + quoted(name) + " cannot have " +
                       syncText(choice.method, choice.algorithm) + ": " + why);
    // Biases of a layer go by all_reduce; that is what people mean when they
    // name the layer.
    chosen->refusals.push_back("parameter " + quoted(name) + ": " + why);
    if (!nn::isWildcard(chosen->rule.pattern) && chosen->rule.pattern == name)
      error(parameter.variable.getLoc(),
            chosen->source + ": parameter " + quoted(name) + ": " + why);
    else if (nn::tensorType(parameter.update->getOperand(0)).getRank() > 1)
      emitRemark(parameter.variable.getLoc())
          << chosen->source << " leaves parameter " << quoted(name)
          << " to all_reduce: " << why;
  }

  /// A frozen parameter has a value only.
  void shardFrozen(nn::VariableOp variable, SyncMethod method) {
    if (definitionOf(method).placements(false).shardsValue())
      shardReplicas(variable, method);
  }

  /// Where there is nothing to reduce, ZeRO still shards what ranks would hold
  /// alike.
  void shardReplicas(nn::VariableOp variable, SyncMethod method) {
    if (!replicatingAxes(variable).empty())
      variable->setAttr(kSyncAttr, SyncAttr::get(module.getContext(), method,
                                                 {}, Algorithm::automatic));
  }

  void checkUse(const Rule &rule) {
    std::vector<std::string> names;
    for (const auto &[name, parameter] : parameters)
      names.push_back(name.str());
    Location loc = UnknownLoc::get(module.getContext());
    if (!rule.matches)
      return error(loc,
                   rule.source +
                       ": no parameter and no node with "
                       "parameters matches " +
                       quoted(rule.rule.pattern) + "; " +
                       nn::nearNames("parameters", rule.rule.pattern, names));
    if (rule.isUsed || rule.refusals.empty() || anyError)
      return;
    std::string text = rule.source + ": no parameter that it matches can be "
                                     "combined so";
    for (auto [i, refusal] : llvm::enumerate(rule.refusals)) {
      if (i == 4) {
        text += "; and " + std::to_string(rule.refusals.size() - i) + " more";
        break;
      }
      text += "; " + refusal;
    }
    error(loc, text);
  }

  /// Sets the method of a parameter; returns "" or why it cannot have it.
  std::string apply(Parameter &parameter, SyncChoice choice) {
    auto sync = parameter.variable->getAttrOfType<SyncAttr>(kSyncAttr);
    if (sync && sync.getAxes().empty() && zeroStageOf(choice.method) > 0)
      shardReplicas(parameter.variable, choice.method);
    if (!sync || sync.getAxes().empty())
      return "";
    SyncSite site{parameter.update, sync.getAxes()};
    if (choice.poseidon)
      choice.method = chooseAsPoseidon(site, servers);
    const SyncDefinition &method = definitionOf(choice.method);
    if (std::string why = method.whyIllegal(site); !why.empty())
      return why;
    method.rewrite(site);
    parameter.variable->setAttr(
        kSyncAttr, SyncAttr::get(module.getContext(), choice.method,
                                 sync.getAxes(), choice.algorithm));
    return "";
  }

  ModuleOp module;
  GridAttr grid;
  int64_t servers;
  int zero, plannedZero;
  llvm::MapVector<StringRef, Parameter, llvm::StringMap<unsigned>> parameters;
  std::vector<Rule> rules;
  std::map<std::string, std::pair<SyncChoice, Location>> planned;
  bool anyError = false;
};

struct ChooseSyncPass : partita::impl::ChooseSyncBase<ChooseSyncPass> {
  using ChooseSyncBase::ChooseSyncBase;
  std::optional<PlanText> decisions;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto grid = module->getAttrOfType<GridAttr>(kGridAttr);
    if (!grid) {
      module.emitError("has no dist.grid; propagate splits first");
      return signalPassFailure();
    }
    std::optional<PlanText> text;
    // Its findings have been reported when its splits were read.
    auto silent = [](PlanPosition, const std::string &) {};
    if (decisions)
      text = *decisions;
    else if (!planText.empty())
      text = parsePlan(planText, silent);
    else if (!plan.empty())
      text = readPlanFile(plan, silent);
    if (text && text->bucketBytes > 0)
      module->setAttr(
          kBucketBytesAttr,
          OpBuilder(&getContext()).getI64IntegerAttr(text->bucketBytes));
    if (text && !text->microBatch.empty() && !module->hasAttr(kMicroBatchAttr))
      module->setAttr(kMicroBatchAttr,
                      DenseI64ArrayAttr::get(&getContext(), text->microBatch));
    FailureOr<int64_t> number = numberOfServers(grid, text);
    if (failed(number) || failed(noteShards(grid, text.value_or(PlanText()))))
      return signalPassFailure();
    std::optional<GossipChoice> gossip = text ? text->gossip : std::nullopt;
    std::vector<std::pair<StringRef, SyncRule>> given;
    bool sound = true;
    for (StringRef text : splitRules(rules)) {
      std::string found;
      std::optional<SyncRule> rule = parseSyncRule(text, found);
      sound &= rule.has_value();
      if (!rule)
        emitError(UnknownLoc::get(&getContext()))
            << "--sync " << quoted(text) << ": " << found;
      else if (rule->choice.gossip)
        gossip = rule->choice.gossip;
      else
        given.emplace_back(text, *rule);
    }
    if (failed(noteGossip(gossip, text ? text->mixEvery : 0, *number)))
      return signalPassFailure();
    // The ranks of a replica send its parameters once, a shard each.
    auto replicas = GossipAttr::of(module);
    bool areShards = replicas && replicas.getNumReplicas() < grid.getNumRanks();
    Choices choices(module, grid, *number, zero, /*otherwise=*/areShards);
    for (const auto &[text, rule] : given)
      choices.addRule(text, rule);
    if (text)
      choices.addPlan(*text, plan);
    if (!sound || failed(choices.run()))
      return signalPassFailure();
    if (*number > 0 && failed(addServers(module, grid, *number)))
      return signalPassFailure();
    module.walk([&](Operation *op) {
      auto sync = op->getAttrOfType<SyncAttr>(kSyncAttr);
      numServed += placementsOf(sync, *number > 0).shardsUpdate();
      numFactored += sync && !definitionOf(sync.getMethod()).reducesGradient();
    });
  }

private:
  /// Notes who shards with whom and in which proportion: as the options say,
  /// else as the plan does.
  LogicalResult noteShards(GridAttr grid, const PlanText &text) {
    Builder builder(&getContext());
    auto error = [&] { return emitError(builder.getUnknownLoc()); };
    if (zero < -1 || zero > 3)
      return error() << "--zero: found " << int(zero)
                     << ", expected a stage from 0 to 3";
    if (int64_t group = zeroGroup > 0 ? zeroGroup : text.zeroGroup) {
      if (group < 2 || firstAxisOfGroup(grid, group) < 0)
        return error() << "--zero-group: found " << group
                       << ", expected at least 2 ranks that are the last axes "
                          "of the grid "
                       << describeAxes(grid)
                       << "; choose a divisor of --ranks, or end --grid with "
                          "the axes inside a node";
      getOperation()->setAttr(kZeroGroupAttr, builder.getI64IntegerAttr(group));
    }
    ArrayRef<int64_t> shares = *stateShares;
    if (shares.empty())
      shares = text.stateShares;
    if (shares.empty())
      return success();
    if (int64_t(shares.size()) != grid.getNumRanks() ||
        *llvm::min_element(shares) < 1 ||
        *llvm::max_element(shares) > kMostStateShare)
      return error() << "--state-shares: found " << shares
                     << ", expected a number from 1 to " << kMostStateShare
                     << " for each of the " << grid.getNumRanks() << " ranks";
    getOperation()->setAttr(kStateSharesAttr,
                            builder.getDenseI64ArrayAttr(shares));
    return success();
  }

  LogicalResult noteGossip(std::optional<GossipChoice> gossip,
                           int64_t plannedEvery, int64_t numServers) {
    auto error = [&] { return emitError(UnknownLoc::get(&getContext())); };
    int64_t every = mixEvery != 0 ? mixEvery : plannedEvery;
    if (!gossip)
      return every == 0 ? success()
                        : error() << "--mix-every needs --sync gossip";
    if (every < 0 || every > GossipAttr::kMostPhases)
      return error() << "--mix-every: found " << every << ", expected 1 to "
                     << GossipAttr::kMostPhases;
    if (numServers > 0)
      return error() << "--sync gossip has no parameter servers; leave out "
                        "--servers";
    if (failed(
            formReplicas(getOperation(), *gossip, std::max<int64_t>(every, 1))))
      return failure();
    auto replicas = GossipAttr::of(getOperation());
    if (zero > 0 && replicas &&
        replicas.getNumReplicas() == gridOf(getOperation()).getNumRanks())
      return error() << "--zero shards inside a replica, and under this "
                        "gossip each has one rank; give --zero-group N";
    return success();
  }

  /// The servers asked for: by the option, else by the plan file, else none.
  FailureOr<int64_t> numberOfServers(GridAttr grid,
                                     const std::optional<PlanText> &text) {
    int64_t number = servers;
    Location loc = UnknownLoc::get(&getContext());
    if (number == 0 && text && text->servers > 0) {
      number = text->servers;
      loc = FileLineColLoc::get(&getContext(), plan, text->serversPosition.line,
                                text->serversPosition.column);
    }
    if (number < 0 || number > kMaxRanks - grid.getNumRanks()) {
      emitError(loc) << "--servers: found " << number
                     << ", expected a number from 0 to "
                     << kMaxRanks - grid.getNumRanks() << ", as there are "
                     << grid.getNumRanks() << " ranks in the grid and at most "
                     << kMaxRanks << " in all";
      return failure();
    }
    return number;
  }

  /// Whether partita-prepare-accumulation has deferred the divisor of the loss.
  static bool dividesAfterMicroSteps(ModuleOp module) {
    auto step = module.lookupSymbol<func::FuncOp>("step");
    return step && module->hasAttr(kMicroBatchAttr) &&
           llvm::all_of(step.front(), [](Operation &op) {
             return !nn::isUpdate(&op) ||
                    op.getOperand(0).getDefiningOp<nn::DivOp>();
           });
  }

  /// Notes the servers in the module, where they get something to own.
  LogicalResult addServers(ModuleOp module, GridAttr grid, int64_t number) {
    bool isUsed = llvm::any_of(
        module.getOps<nn::VariableOp>(), [](nn::VariableOp variable) {
          auto sync = variable->getAttrOfType<SyncAttr>(kSyncAttr);
          return sync && !sync.getAxes().empty() &&
                 placementsOf(sync, /*hasServers=*/true).usesServers();
        });
    if (!isUsed && dividesAfterMicroSteps(module))
      return emitError(UnknownLoc::get(&getContext()))
             << "--servers: with --micro-batch, a model whose own loss divides "
                "by a count needs its gradients complete on every rank, which "
                "leaves nothing to servers; leave out one of the two, or use a "
                "built-in --loss";
    if (!isUsed)
      return emitError(UnknownLoc::get(&getContext()))
             << "--servers: found " << number
             << " servers and no parameter for them, expected one at least "
                "that is combined by parameter_server over several ranks of "
                "the grid "
             << describeAxes(grid)
             << "; try --sync parameter_server with --ranks 2 or more, or "
                "leave out --servers";
    module->setAttr(kServersAttr,
                    OpBuilder(&getContext()).getI64IntegerAttr(number));
    return success();
  }
};

} // namespace

std::unique_ptr<Pass>
partita::createChooseSync(const ChooseSyncOptions &options,
                          PlanText decisions) {
  auto pass = std::make_unique<ChooseSyncPass>(options);
  pass->decisions = std::move(decisions);
  return pass;
}
