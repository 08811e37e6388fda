//===- Registration.cpp - Dialects, passes and pipelines by name ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The options of a pipeline are named as the flags of the driver.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/NN/IR/NNDialect.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/Dialect/Math/IR/Math.h"
#include "mlir/Pass/PassRegistry.h"
#include "mlir/Transforms/Passes.h"
#include "passes/Fuse/Passes.h"
#include "passes/Partition/Passes.h"
#include "passes/Phases/Passes.h"
#include "passes/Phases/Pipelines.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Search/Passes.h"
#include "passes/Recompute/Passes.h"
#include "passes/Schedule/Order/Passes.h"
#include "passes/Schedule/Passes.h"
#include "passes/Simplify/Passes.h"
#include "passes/Train/Passes.h"
#include "passes/Verify/Passes.h"
#include "runtime/io/NumberList.h"
#include "llvm/ADT/StringExtras.h"
#include <cmath>

using namespace mlir;
using namespace partita;

namespace {

/// Parses the textual options of a phase into PipelineOptions.
class PhaseFlags : public mlir::detail::PassOptions {
public:
  explicit PhaseFlags(Phase phase) {
    bind("machine", values.machineFile, "the machine file");
    if (phase == Phase::train)
      bindTraining();
    // The form of the graph depends on how it will be split.
    if (phase == Phase::train || phase == Phase::plan)
      bindDecisions();
    if (phase == Phase::plan)
      bindSearch();

    // The search schedules its finalists.
    if (phase == Phase::plan || phase == Phase::schedule)
      bindSchedule();
  }

  PipelineOptions values;
  /// What is wrong with the values of options.
  std::vector<std::string> faults;

private:
  template <typename Flag, typename Setter>
  void add(StringRef name, StringRef help, Setter set) {
    auto flag = std::make_shared<Flag>(*this, name, llvm::cl::desc(help));
    flag->setCallback(set);
    flags.push_back(flag);
  }
  template <typename T> void bind(StringRef name, T &field, StringRef help) {
    add<Option<T>>(name, help, [&field](const T &value) { field = value; });
  }
  template <typename T>
  void bind(StringRef name, std::optional<T> &field, StringRef help) {
    add<Option<T>>(name, help, [&field](const T &value) { field = value; });
  }
  template <typename Enum> void bindChoice(StringRef name, Enum &field) {
    bindText(name, choicesOf(field), [&field](StringRef text) {
      return parseChoice(text, field) ? "" : choicesOf(field).str();
    });
  }
  void bindRules(StringRef name,
                 llvm::Error (plan::PlanOptions::*addRule)(StringRef),
                 StringRef help) {
    add<Option<std::string>>(name, help, [=](StringRef text) {
      if (llvm::Error error = (values.*addRule)(text))
        faults.push_back(
            ("--" + name + " '" + text + "': " + toString(std::move(error)))
                .str());
    });
  }
  /// `set` returns "" or what it expected.
  void bindText(StringRef name, StringRef help,
                const std::function<std::string(StringRef)> &set) {
    add<Option<std::string>>(name, help, [=](StringRef text) {
      if (std::string expected = set(text); !expected.empty())
        faults.push_back(
            (name + ": found '" + text + "', expected " + expected).str());
    });
  }
  /// Rules contain commas, so they are no list option.
  void bind(StringRef name, std::vector<std::string> &rules, StringRef help) {
    add<Option<std::string>>(name, help, [&rules](const std::string &rule) {
      rules.push_back(rule);
    });
  }

  /// What is no number stays 0, which the passes refuse.
  void bind(StringRef name, std::vector<int64_t> &numbers, StringRef help) {
    add<Option<std::string>>(name, help, [&numbers](StringRef list) {
      for (StringRef number : llvm::split(list, ','))
        llvm::to_integer(number, numbers.emplace_back(0), 10);
    });
  }

  void bindTraining() {
    bind("loss", values.loss, "the loss function");
    bind("output", values.output, "the output that the loss is taken of");
    bind("class-axis", values.classAxis, "class dimension of the output");
    bind("ignore-index", values.ignoreIndex, "the label that is ignored");
    bind("label-smoothing", values.labelSmoothing, "label smoothing");
    bind("balancing-loss", values.balancingLoss,
         "the factor of the balancing loss of experts");
    add<Option<std::string>>(
        "class-weights", "X,X,... or a file", [this](const std::string &given) {
          // partita-append-loss refuses NaN.
          if (!readNumberList(given, values.classWeights).empty())
            values.classWeights = {NAN};
        });
    bind("huber-delta", values.huberDelta, "where the Huber loss turns linear");
    bind("dropout", values.dropout, "[PATTERN=]RATE; may be repeated");
    bind("freeze", values.freeze, "PATTERN; may be repeated");
    bind("unfreeze", values.unfreeze, "PATTERN; may be repeated");
    bind("lora", values.lora, "PATTERN=RANK; may be repeated");
    bind("lora-alpha", values.loraAlpha, "adapters are scaled by alpha / rank");
    bind("lora-dropout", values.loraDropout, "dropout rate of the adapters");
    bindChoice("frozen-type", values.frozenType);
    bind("seed", values.seed, "seed of the adapters");
    bind("group", values.groups, "PATTERN:NAME=X,...; may be repeated");
    bind("optimizer", values.optimizer, "the optimizer");
    bind("lr", values.lr, "default learning rate");
    for (const nn::HyperparameterFlag &each : nn::hyperparameterFlags()) {
      auto set = [this, &each](const double &value) {
        values.hyperparameters[each.name] = value;
      };
      if (each.isBoolean)
        add<Option<bool>>(each.flag, each.help, set);
      else
        add<Option<double>>(each.flag, each.help, set);
    }
    bind("clip-norm", values.clipNorm, "largest global norm of the gradients");
    bindChoice("precision", values.precision);
    bindChoice("eval-precision", values.evalPrecision);
    bindChoice("attention", values.attention);
    bindChoice("comm-precision", values.commPrecision);
    bind("fuse-layers", values.fuseLayers, "recognise attention and norms");
    bind("loss-scale", values.lossScale, "initial loss scale of fp16");
  }

  void bindDecisions() {
    bind("ranks", values.ranks, "number of ranks");
    bind("grid", values.grid, "axes of the grid, or a shorthand");
    bindRules("split", &plan::PlanOptions::addSplit,
              "PATTERN=SPLIT; may be repeated");
    bindRules("sync", &plan::PlanOptions::addSync,
              "[PATTERN=]METHOD; may be repeated");
    bind("plan", values.planFile, "a plan file");
    bind("servers", values.servers, "parameter servers beside the grid");
    bind("zero", values.zero, "the ZeRO stage");
    bind("zero-group", values.zeroGroup, "ranks that shard among themselves");
    bind("mix-every", values.mixEvery, "steps per mix under gossip");
    bind("state-shares", values.stateShares, "N,N,... by rank");
    bind("recompute", values.recompute,
         "PATTERN, auto or off; may be repeated");
    bindPipeline(values.pipeline);
  }

  void bindPipeline(dist::PipelineChoice &choice) {
    bindText("pipeline", "the number of stages, auto or off",
             [&choice](StringRef text) { return choice.setStages(text); });
    bindText("stage", "PATTERN=K; may be repeated",
             [&choice](StringRef text) { return choice.addRule(text); });
    bindText("pipeline-placement", "a name, or N,N,... by stage",
             [&choice](StringRef text) { return choice.setPlacement(text); });
    bind("pipeline-widths", choice.widths, "N,N,... by pipeline rank");
    StringRef orders = choicesOf(dist::PipelineOrder());
    bindText("pipeline-schedule", orders, [&choice, orders](StringRef text) {
      return parseChoice(text, choice.order.emplace()) ? "" : orders.str();
    });
    bind("pipeline-warmup", choice.warmup, "forward passes per later stage");
  }

  void bindSearch() {
    bindChoice("search", values.search);
    bind("ties", values.ties, "give repeated blocks one plan");
    bind("gpus", values.forGpus, "assume GPUs where there is no machine");
    bind("finalists", values.finalists, "the most plans to simulate");
    bind("verify-all", values.verifiesAll, "verify every finalist");
    bind("micro-batch", values.microBatch,
         "samples per micro-step: N, or N,N,... by batch shard");
  }

  void bindSchedule() {
    bind("bucket-size", values.bucketBytes, "bytes of a gradient bucket");
    bind("overlap", values.overlap, "communicate while kernels compute");
    bind("priorities", values.priorities, "send first what is needed first");
    bind("overlap-steps", values.overlapSteps, "overlap with the next step");
    bind("overlap-halos", values.overlapHalos, "overlap halo exchanges");
    bind("link-bytes-per-second", values.linkBytesPerSecond, "link bandwidth");
    bind("link-latency", values.linkLatency, "link latency in seconds");
  }

  std::vector<std::shared_ptr<void>> flags;
};

void registerPhase(Phase phase) {
  registerPassPipeline(
      ("partita-" + phaseName(phase) + "-pipeline").str(),
      phaseDescription(phase),
      [phase](OpPassManager &manager, StringRef text, auto onError) {
        PhaseFlags flags(phase);
        if (failed(flags.parseFromString(text)))
          return failure();
        if (!flags.faults.empty())
          return onError(llvm::join(flags.faults, "; "));
        addPhase(manager, phase, flags.values);
        return success();
      },
      [phase](auto describe) { describe(PhaseFlags(phase)); });
}

} // namespace

void partita::registerAllPartitaDialects(DialectRegistry &registry) {
  registry.insert<func::FuncDialect, arith::ArithDialect, math::MathDialect,
                  nn::NNDialect, dist::DistDialect, spmd::SPMDDialect>();
}

void partita::registerAllPartitaPasses() {
  registerSimplifyPasses();
  registerTrainPasses();
  registerFusePasses();
  registerPlanApplyPasses();
  registerRecomputePasses();
  registerPartitionPasses();
  registerPipelineSchedulePasses();
  registerSchedulePasses();
  registerVerifyPasses();
  registerCSEPass();
  registerCanonicalizerPass();
  registerPlanSearchPasses();
  registerPhasesPasses();
  for (Phase phase :
       {Phase::import, Phase::train, Phase::plan, Phase::spmd, Phase::schedule})
    registerPhase(phase);
}
