//===- PhaseFlags.cpp - The options of search and schedule ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/PhaseFlags.h"
#include "mlir/Pass/PassRegistry.h"
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "passes/Phases/DebugOutput.h"
#include "passes/Plan/Request/OptionBinder.h"
#include "passes/Plan/Request/PlanFlags.h"
#include "runtime/text/Quantity.h"
#include <mutex>

using llvm::StringRef;

namespace partita {

static std::string parseBytes(StringRef given, int64_t &bytes) {
  std::string hint;
  bytes = parseBufferSize(given, hint).value_or(0);
  return bytes ? "" : "a positive number of bytes, for example 4MiB" + hint;
}

/// Parses "RATE" or "RATE,LATENCY", such as 100mbit or 10gbit,20us.
static std::string parseNetwork(StringRef given, PipelineOptions &options) {
  std::string hint;
  auto read = [&](StringRef text, Unit unit, double &value) {
    value = parseQuantity(text, unit, hint).value_or(0);
    return value > 0;
  };
  auto [rate, latency] = given.split(',');
  // The comma of "2,5gbit" belongs to the number.
  if (splitNumber(given, hint) &&
      read(rate, Unit::bytesPerSecond, options.linkBytesPerSecond) &&
      (!given.contains(',') ||
       read(latency, Unit::seconds, options.linkLatency)))
    return "";
  return "a rate, and maybe a latency: 100mbit, 10gbit,20us" + hint;
}

void bindMachineOption(CommandLine &line, PipelineOptions &options) {
  line.text("--machine", "FILE",
            "the cluster to plan for, as a machine file or a short form such "
            "as 8xh100 or 4x2xrtx-4090,10GbE (see partita machines); a plan "
            "that exceeds its devices or memory is refused",
            options.machineFile)
      .naming(CommandLine::Path::input, cost::isShortForm)
      .common("the cluster, as a file or in short: 8xh100");
}

void bindTargetOption(CommandLine &line, PipelineOptions &options) {
  bindChoice(line, "--target", "cpu|cuda",
             "C++ with oneDNN and MPI (default), or CUDA with cuDNN and NCCL",
             [&](StringRef given) { options.forGpus = given == "cuda"; })
      .common("the kind of device (default cpu)");
}

void bindSearchOptions(CommandLine &line, PipelineOptions &options) {
  bindChoice(line, "--search",
             "search for the plan with the shortest simulated step; auto "
             "(default): unless a grid, split, sync method or plan is given; "
             "on: within what is given; off: data parallel",
             options.search);
  bindChoice(line, "--allow", "gossip|diloco",
             "search, and choose gossip (with its topology) or DiLoCo (with "
             "its replicas and period) if faster, even though these change the "
             "training algorithm; may be repeated",
             [&](StringRef given) {
               (given == "gossip" ? options.allowsGossip
                                  : options.allowsDiloco) = true;
             })
      .repeatable()
      .identifiesRun(true);
  line.integer("--expected-steps", "N",
               "expected number of steps, which sets DiLoCo's default "
               "--mix-every (default: --steps of partita train)",
               options.expectedSteps, 1);
  line.number("--jitter", "X",
              "in simulations, the standard deviation of a rank's compute time "
              "from step to step, as a fraction of that time (default 0)",
              options.jitter, 0.0, 0.5);
  line.onOff("--ties",
             "give repeated blocks the same sharding in a search (default on)",
             options.ties);
}

void bindScheduleOptions(CommandLine &line, PipelineOptions &options) {
  line.heading("Communication", {"communication", /*identifiesRun=*/false});
  line.option(
      "--bucket-size", "BYTES",
      "size of gradient buckets (default: an eighth of all gradients, from 64K "
      "to 4M)",
      [&](StringRef given) { return parseBytes(given, options.bucketBytes); });
  line.option("--network", "RATE[,LATENCY]",
              "link speed assumed when ordering collectives, for example "
              "100mbit or 10gbit,20us (default: that of --machine, else 1gbit)",
              [&](StringRef given) { return parseNetwork(given, options); })
      .commaSeparated();
  line.onOff("--overlap", "overlap collectives with computation (default on)",
             options.overlap);
  line.onOff("--priorities",
             "send tensors in the order in which the next step needs them; "
             "off: as they become ready (default on)",
             options.priorities);
  line.onOff(
      "--overlap-steps",
      "let gradient sync overlap the next step's forward pass (default on)",
      options.overlapSteps);
  line.onOff("--overlap-halos",
             "compute the interior of a spatial shard during its halo exchange "
             "(default on)",
             options.overlapHalos);
}

static void registerPassesOnce() {
  static std::once_flag once;
  std::call_once(once, registerAllPartitaPasses);
}

void bindInspectionOptions(CommandLine &line, Inspection &inspection) {
  auto addPassTo = [](std::vector<std::string> &passes) {
    return [&passes](StringRef given) {
      registerPassesOnce();
      passes.push_back(given.str());
      return mlir::PassInfo::lookup(given)
                 ? ""
                 : "a pass that partita-opt --help lists, "
                   "such as partita-propagate-splits";
    };
  };
  line.heading("Inspecting the compiler (printed to stderr)",
               {"inspecting the compiler", /*identifiesRun=*/false});
  line.toggle(
      "--mlir-print-ir-after-all",
      "print the IR after every pass, without the values of large tensors",
      inspection.printsAfterAll);
  line.option("--mlir-print-ir-after", "PASS",
              "print the IR after this pass; may be repeated",
              addPassTo(inspection.printsAfter))
      .repeatable();
  line.option("--mlir-print-ir-before", "PASS",
              "print the IR before this pass; may be repeated",
              addPassTo(inspection.printsBefore))
      .repeatable();
  line.toggle("--mlir-timing", "print how long each phase and pass took",
              inspection.timesPasses);
  line.option("--debug-only", "PASS",
              "print the decisions of this pass, for example those of the "
              "search with partita-auto-plan; may be repeated",
              [](const std::string &given) {
                registerPassesOnce();
                return enableDebugOutput(given);
              })
      .repeatable();
}

void bindPhaseOptions(CommandLine &line, Phase phase,
                      PipelineOptions &options) {
  bindMachineOption(line, options);
  if (phase == Phase::train) {
    bindTrainOptions(line, options);
    bindFunctionOptions(line, options);
  }
  // The form of the graph depends on how it will be split.
  if (phase == Phase::train || phase == Phase::plan)
    plan::bindPlanOptions(line, options);
  // The options that are declared in this function are partita-opt's alone.
  if (phase == Phase::plan) {
    bindSearchOptions(line, options);
    line.onOff("--gpus", "the same as target=cuda", options.forGpus);
    line.integer("--finalists", "N",
                 "scales the budget of trials, which is usually 8",
                 options.finalists, 0, INT32_MAX);
    line.onOff("--verify-all", "verify every trial", options.verifiesAll);
  }
  // The search schedules its trials.
  if (phase == Phase::plan || phase == Phase::schedule) {
    bindTargetOption(line, options);
    bindScheduleOptions(line, options);
    line.number("--link-bytes-per-second", "X", "the rate of network",
                options.linkBytesPerSecond, 0);
    line.number("--link-latency", "X", "the latency of network, in seconds",
                options.linkLatency, 0);
  }
}

} // namespace partita
