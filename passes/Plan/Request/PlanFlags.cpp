//===- PlanFlags.cpp - The options of a plan ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/PlanFlags.h"
#include "passes/Plan/Request/OptionBinder.h"
#include "passes/Plan/Request/SyncText.h"
#include "passes/Recompute/Fraction.h"

using llvm::StringRef;

namespace partita::plan {

/// Binds a repeatable option whose parser reports faults in whole sentences.
static CommandLine::Option &
bindRules(CommandLine &line, const char *name, const char *value,
          std::string help, const std::function<llvm::Error(StringRef)> &add) {
  auto set = [add](StringRef given) { return llvm::toString(add(given)); };
  CommandLine::Option &option = line.option(name, value, std::move(help), set);
  option.hasOwnMessages = true;
  return option.repeatable();
}

static void bindSharding(CommandLine &line, PlanRequest &options) {
  line.heading("Parallel execution",
               {"parallel execution", /*identifiesRun=*/false});
  line.integer("--ranks", "N",
               "world size (default: from the grid or plan file; else the "
               "devices of --machine; else 1 per stage)",
               options.ranks, 1)
      .common("world size");
  line.text(
          "--grid", "GRID",
          "the device mesh: named axes (pr=2,pc=2), or a shorthand that also "
          "shards the heavy layers: 4:batch (data parallel), 4:model (tensor "
          "parallel), 4:domain (spatial or sequence parallel), "
          "a role for each of two axes, the outer one first, as in "
          "4x8:batch+model or 2x2:model+batch (the default of RxC), 2x2:paper "
          "(convolutions as domain+batch, matmuls as model+batch)",
          options.grid)
      .common("the device mesh, such as 4:batch (default: searched)");
  auto setLayout = [&](StringRef given) {
    return llvm::toString(Degrees::parse(given).moveInto(options.layout));
  };
  line.option("--layout", "NAME=N,...",
              "the degrees of parallelism, as in fsdp=16,tp=8: dp (data "
              "parallel), fsdp (ZeRO stage 3, unless --zero names another), cp "
              "(context), tp (tensor, with sequence parallelism) and pp "
              "(pipeline ranks); dp, or fsdp=auto, takes the ranks that "
              "remain; ep (expert) takes its ranks from fsdp, or else from dp",
              setLayout)
      .common("degrees of parallelism, such as fsdp=16,tp=8")
      .hasOwnMessages = true;
  bindRules(line, "--split", "PATTERN=SPLIT",
            "how to shard the layers whose name, module or parameter matches "
            "PATTERN (with * and ?), for example "
            "'conv*=batch:pc,domain.h:pr' or 'fc*=model:pr,batch:pc'; may be "
            "repeated, later ones win; partita compile --help has the syntax",
            [&](StringRef given) { return options.addSplit(given); });
  line.text("--plan", "FILE",
            "a plan file (JSON, as --emit=plan-file writes it) with the grid "
            "and the split of every layer; --grid and --split override it",
            options.planFile, CommandLine::Path::input)
      .common("a plan file, as partita plan -o writes it");
  bindRules(line, "--sync", "[PATTERN=]METHOD",
            "how to reduce the gradients of parameters or ONNX nodes (with * "
            "and ?); may be repeated, later ones win. METHOD: " +
                syncHelp(),
            [&](StringRef given) { return options.addSync(given); })
      .identifiesRun(true);
  line.integer("--servers", "N",
               "dedicated parameter servers, in addition to the ranks that "
               "train (default: none)",
               options.servers, 1);
}

static void bindMixing(CommandLine &line, PlanRequest &options) {
  dist::OuterChoice &outer = options.outer;
  line.heading("Gossip and DiLoCo",
               {"gossip and diloco", /*identifiesRun=*/true});
  line.integer("--mix-every", "N",
               "average each parameter across replicas every N steps, one "
               "fragment of the model at a time (default: 1 for gossip; for "
               "diloco up to 30, depending on --expected-steps and the links)",
               options.mixEvery, 1, dist::GossipAttr::kMostPhases);
  line.integer(
      "--mix-delay", "STEPS",
      "diloco: how many steps training continues while a fragment is "
      "exchanged; 0: training waits, and the model is one fragment (default 1)",
      outer.delay, 0, dist::GossipAttr::kMostPhases);
  bindChoice(line, "--mix-bits", "32|16|8|4",
             "diloco: bits per value when parameter changes are sent (default: "
             "32, or 4 with --allow diloco)",
             [&](StringRef given) { outer.bits = std::stoi(given.str()); });
  bindPositive(line, "--outer-lr",
               "diloco: the learning rate of the outer optimizer (default 1 "
               "with an automatic momentum, else 0.7)",
               outer.lr);
  line.option(
      "--outer-momentum", "X|auto",
      "diloco: the outer optimizer's Nesterov momentum; auto: chosen from the "
      "number of rounds (default auto, but 0.9 with --mix-every or --outer-lr)",
      [&](StringRef given) {
        double &value = outer.momentum.emplace(dist::OuterChoice::kAutomatic);
        if (given == "auto")
          return "";
        return !given.getAsDouble(value) && value >= 0 && value < 1
                   ? ""
                   : "a number from 0 to below 1";
      });
}

static void bindMemory(CommandLine &line, PlanRequest &options) {
  line.heading("Memory", {"memory", /*identifiesRun=*/false});
  bindNumbers(
      line, "--micro-batch", "N[,N...]",
      "accumulate gradients over micro-batches of N samples per rank, to save "
      "activation memory; a list has one size per batch shard (default in a "
      "pipeline: about four micro-batches for each pipeline rank, if they "
      "change no result)",
      options.microBatch, INT32_MAX,
      "a positive number of samples, or one per batch shard, for "
      "example 8 or 8,8,2")
      .common("gradient accumulation over N samples per rank");
  auto addRecomputed = [&](StringRef given) {
    options.recompute.push_back(given.str());
    return recompute::checkFraction(given);
  };
  line.option(
          "--recompute", "PATTERN|auto|off",
          "activation checkpointing: the backward pass recomputes the matching "
          "modules or ONNX nodes, for example 'layers.*'; '*': everything, "
          "between automatic checkpoints; a fraction such as 40%: the cheapest "
          "layers that free this fraction of what '*' frees; auto: the least "
          "that fits in memory; off: nothing; may be repeated",
          addRecomputed)
      .repeatable()
      .common("activation checkpointing, such as 'layers.*'");
  bindChoice(line, "--zero", "0|1|2|3|auto",
             "ZeRO stage: ranks shard the optimizer state (1), the gradients "
             "too (2), the parameters too (3); auto (default): as the plan "
             "says or the search chooses; --sync overrides it",
             [&](StringRef given) {
               options.zero.reset();
               if (int stage = 0; !given.getAsInteger(10, stage))
                 options.zero = stage;
             })
      .common("ZeRO stage (default auto)");
  line.integer("--zero-group", "N",
               "shard within groups of N consecutive ranks, such as a node, "
               "and replicate across groups (default: one group); with --sync "
               "gossip or diloco, each group is one replica",
               options.zeroGroup, 2);
  bindNumbers(line, "--state-shares", "N,N...",
              "relative size of each rank's ZeRO shards, such as its memory in "
              "GB: 80,80,48,48 (default: equal, or searched)",
              options.stateShares, dist::kMostStateShare,
              "a number from 1 to " + std::to_string(dist::kMostStateShare) +
                  " for each rank, for example 80,80,48,48");
  line.option("--offload", "auto|off|KIND,...",
              "keep these in host memory: optimizer, master, activations, "
              "frozen, gradients, weights; auto (default if --machine has "
              "host_memory): as little as the search needs",
              [&](StringRef given) { return options.setOffload(given); })
      .commaSeparated();
  line.option("--row-slice", "auto|off|TOKENS",
              "run the layers that act on each token alone on this many tokens "
              "at a time, which saves memory with --recompute; auto (default): "
              "only if long sequences do not fit otherwise",
              [&](StringRef given) { return options.setRowSlice(given); });
}

static void bindStages(CommandLine &line, dist::PipelineChoice &choice) {
  line.heading("Pipeline parallelism",
               {"pipeline parallelism", /*identifiesRun=*/false});
  line.option(
          "--pipeline", "N|auto|off",
          "divide the model into N stages of consecutive layers. --ranks is "
          "divided among them, and --grid is the grid of one pipeline "
          "rank; auto (default): as the plan says or the search chooses",
          [&](StringRef given) { return choice.setStages(given); })
      .common("pipeline stages (default auto)");
  line.option("--stage", "PATTERN=K",
              "put the modules or ONNX nodes that match into stage K, counted "
              "from 0, for example layers.8=1; other layers join the stage of "
              "the preceding layer; may be repeated, later ones win",
              [&](StringRef given) { return choice.addRule(given); })
      .repeatable();
  bindChoice(
      line, "--pipeline-schedule", choicesOf(dist::PipelineOrder()).data(),
      "gpipe: all forward passes first; 1f1b (default): forward and backward "
      "passes in turn; zero-bubble: like 1f1b, but defers weight gradients to "
      "fill idle time",
      [&](StringRef given) { parseChoice(given, choice.order.emplace()); });
  line.integer("--pipeline-warmup", "N",
               "forward passes that a stage runs ahead for each later stage; "
               "more hide slow links, and take more memory (default 1)",
               choice.warmup, 1, dist::PipelineAttr::kMostMicroBatches);
  line.option("--pipeline-placement", "linear|interleaved|v|ends|LIST",
              "the pipeline rank of each stage. With three pipeline ranks: "
              "linear 0,1,2; interleaved 0,1,2,0,1,2; v 0,1,2,2,1,0; ends "
              "0,1,2,0, which keeps tied embeddings together (default: linear, "
              "or interleaved if there are fewer ranks than stages)",
              [&](StringRef given) { return choice.setPlacement(given); })
      .commaSeparated();
  bindNumbers(line, "--pipeline-widths", "N,N...",
              "the size of the grid's first axis in each pipeline rank "
              "(default: --ranks divided evenly)",
              choice.widths, dist::kMaxRanks,
              "a positive number for each pipeline rank, for example 2,1");
}

void bindPlanOptions(CommandLine &line, PlanRequest &options) {
  bindSharding(line, options);
  bindMixing(line, options);
  bindMemory(line, options);
  bindStages(line, options.pipeline);
}

} // namespace partita::plan
