//===- ChooseSync.cpp - How each parameter's gradient is combined ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Records the settings of the plan, and sets the method of every `dist.sync`. A
// parameter gets that of the last --sync option that matches it, else that of
// its entry in the plan, else the default of the settings.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "dialects/NN/IR/Updates.h"
#include "dialects/Partita/MessageLimit.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Request/Pins.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringMap.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;
using namespace partita::plan;

namespace partita {
#define GEN_PASS_DEF_CHOOSESYNC
#include "passes/Plan/Apply/Passes.h.inc"
} // namespace partita

namespace {

/// A parameter and, unless it is frozen, its update.
struct Parameter {
  nn::VariableOp variable;
  Operation *update = nullptr;
  /// Its name, and ONNX names of it that no other parameter has as its own.
  SmallVector<StringRef> names;
  /// The number of the last --sync rule that matches it.
  std::optional<size_t> lastRule = {};
};

/// Only a parameter that is updated or frozen has a sync method.
bool hasMethod(Parameter &parameter) {
  return parameter.update || parameter.variable.getRole() == nn::Role::frozen;
}

class Choices {
public:
  Choices(ModuleOp module, std::optional<SyncMethod> otherwise)
      : module(module), otherwise(otherwise) {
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
      }
  }

  void addRule(const SyncRule &rule, const ParameterNames &names) {
    std::string source = "--sync " + quoted(rule.text);
    std::string why = definitionOf(rule.choice.method).whyIllegalIn(module);
    if (!why.empty())
      return error(UnknownLoc::get(module.getContext()), source + ": " + why);
    Rule &added = rules.emplace_back(Rule{source, rule});
    for (StringRef name : names.matching(rule.pattern)) {
      Parameter &parameter = parameters[name];
      if (!hasMethod(parameter))
        continue;
      added.matches |= parameter.update || suitsFrozen(rule.choice.method);
      parameter.lastRule = rules.size() - 1;
    }
  }

  void addPlan(const Plan &plan) {
    if (!plan.syncRules.empty()) {
      ParameterNames names(module);
      for (const SyncRule &rule : plan.syncRules)
        addRule(rule, names);
    }
    for (const PlanParameter &parameter : plan.parameters)
      if (parameter.sync)
        planned.insert({parameter.name,
                        {*parameter.sync, plan.locate(module.getContext(),
                                                      parameter.position)}});
  }

  LogicalResult run() {
    for (auto &[name, parameter] : parameters)
      if (hasMethod(parameter))
        choose(name, parameter);
    for (const Rule &rule : rules)
      checkUse(rule);
    errors.reportRest(UnknownLoc::get(module.getContext()));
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

  void error(Location loc, const std::string &text) {
    anyError = true;
    if (errors.admit())
      emitError(loc) << text;
  }

  void choose(StringRef name, Parameter &parameter) {
    Rule *chosen = parameter.lastRule ? &rules[*parameter.lastRule] : nullptr;
    SyncChoice choice;
    auto plan = planned.end();
    for (StringRef each : parameter.names)
      if (plan == planned.end())
        plan = planned.find(each.str());
    if (chosen)
      choice = chosen->rule.choice;
    else if (plan != planned.end())
      choice = plan->second.first;
    else if (otherwise)
      choice.method = *otherwise;
    else
      return;
    if (!parameter.update) {
      if (suitsFrozen(choice.method))
        shardReplicas(parameter.variable, choice.method);
      return;
    }
    std::string why = apply(parameter, choice);
    if (why.empty()) {
      if (chosen)
        chosen->isUsed = true;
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
  static bool suitsFrozen(SyncMethod method) {
    return definitionOf(method).placements(false).shardsValue();
  }

  /// Shards what ranks would hold alike, although there is nothing to reduce.
  void shardReplicas(nn::VariableOp variable, SyncMethod method) {
    if (!replicatingAxes(variable).empty())
      variable->setAttr(kSyncAttr, SyncAttr::get(module.getContext(), method,
                                                 {}, Algorithm::automatic));
  }

  void checkUse(const Rule &rule) {
    Location loc = UnknownLoc::get(module.getContext());
    if (!rule.matches) {
      anyError = true;
      if (!errors.admit())
        return;
      std::vector<std::string> names;
      for (const auto &[name, parameter] : parameters)
        names.push_back(name.str());
      emitError(loc) << rule.source +
                            ": no parameter and no node with "
                            "parameters matches " +
                            quoted(rule.rule.pattern) + "; " +
                            nn::nearNames("parameters", rule.rule.pattern,
                                          names);
      return;
    }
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
    // The step writes such a parameter in place, so the ranks that compute must
    // hold its only value.
    if (parameter.variable->hasAttr(nn::kWrittenAttr)) {
      if (choice.method == SyncMethod::zero3)
        choice.method = SyncMethod::zero2;
      if (choice.poseidon || choice.method == SyncMethod::parameter_server)
        choice = SyncChoice();
    }
    // Servers compute no directions. A vector would gain nothing from shards,
    // for which it needs a bucket and collectives of its own.
    if (nn::followsDirection(parameter.update) &&
        (choice.poseidon || choice.method == SyncMethod::parameter_server ||
         (zeroStageOf(choice.method) > 0 &&
          parameter.variable.getTensorType().getRank() < 2)))
      choice = SyncChoice();
    auto sync = parameter.variable->getAttrOfType<SyncAttr>(kSyncAttr);
    if (sync && sync.getAxes().empty() &&
        definitionOf(choice.method).shardsReplicas())
      shardReplicas(parameter.variable, choice.method);
    if (!sync || sync.getAxes().empty())
      return "";
    SyncSite site{parameter.update, sync.getAxes()};
    if (choice.poseidon)
      choice.method = chooseAsPoseidon(site);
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
  /// The method of the parameters that no rule and no entry names.
  std::optional<SyncMethod> otherwise;
  llvm::MapVector<StringRef, Parameter, llvm::StringMap<unsigned>> parameters;
  std::vector<Rule> rules;
  std::map<std::string, std::pair<SyncChoice, Location>> planned;
  MessageLimit errors;
  bool anyError = false;
};

struct ChooseSyncPass : partita::impl::ChooseSyncBase<ChooseSyncPass> {
  using ChooseSyncBase::ChooseSyncBase;
  std::shared_ptr<const Plan> given;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (!gridOf(module)) {
      module.emitError("has no dist.grid; propagate splits first");
      return signalPassFailure();
    }
    FailureOr<Plan> planned = given ? *given : parseOptions();
    if (failed(planned))
      return signalPassFailure();
    // The scheduler may vary the size that a module records, and gets an exact
    // one as an option of its own.
    if (planned->hasExactBuckets)
      planned->bucketBytes = 0;
    if (failed(planned->writeTo(module)))
      return signalPassFailure();
    Choices choices(module, planned->defaultMethod(module));
    choices.addPlan(*planned);
    if (failed(choices.run()) || failed(planned->flags.verifyEffect(module)))
      return signalPassFailure();
    for (auto variable : module.getOps<nn::VariableOp>()) {
      auto sync = variable->getAttrOfType<SyncAttr>(kSyncAttr);
      numServed += placementsOf(sync).shardsUpdate();
      numFactored += sync && !definitionOf(sync.getMethod()).reducesGradient();
    }
  }

  FailureOr<Plan> parseOptions() {
    PlanRequest options;
    options.planFile = plan;
    options.planText = planText;
    options.servers = servers;
    if (zero != -1)
      options.zero = zero;
    options.zeroGroup = zeroGroup;
    options.mixEvery = mixEvery;
    options.stateShares = *stateShares;
    LogicalResult sound = success();
    for (StringRef text : splitRules(rules))
      if (llvm::Error fault = options.addSync(text))
        sound = emitError(UnknownLoc::get(&getContext()))
                << "--sync " << quoted(text) << ": "
                << toString(std::move(fault));
    if (failed(sound))
      return failure();
    // The faults of a file have been reported when its splits were read.
    Plan planned = options.merged();
    return planned.pipeline.hasStages() ? options.toPlan(&getContext())
                                        : planned;
  }
};

} // namespace

std::unique_ptr<mlir::Pass>
partita::createChooseSync(std::shared_ptr<const Plan> plan) {
  auto pass = std::make_unique<ChooseSyncPass>();
  pass->given = std::move(plan);
  return pass;
}
