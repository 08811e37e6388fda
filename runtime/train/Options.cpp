//===- Options.cpp - The command line of an emitted program -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The options, their help, and which of them fit together.
//
//===----------------------------------------------------------------------===//

#include "train/Options.h"

#include "base/CommandLine.h"
#include "data/Labels.h"
#include "data/Samples.h"

#include <sstream>

using namespace partita;

namespace {

void addOptions(CommandLine &line, Options &o, const Program &program) {
  line.heading("Data");
  line.text("--data", "DIR", "directory with one .npy file per model input",
            o.data);
  line.toggle("--synthetic", "random samples that depend on the seed only",
              o.synthetic);
  line.toggle("--no-shuffle", "train on the samples in file order", o.shuffle,
              false);

  line.heading("Training");
  line.integer("--epochs", "N", "passes over the data (default 1)", o.epochs,
               0);
  line.integer("--steps", "N", "stop after N steps", o.steps, 0);
  std::ostringstream rate;
  rate << "learning rate (default " << o.lr << ")";
  line.number("--lr", "X", rate.str(), o.lr, 0);
  line.integer("--seed", "N",
               "seed of sample order, dropout and synthetic data (default 0)",
               o.seed, 0);
  line.text("--weights", "FILE", "start from these parameters (.safetensors)",
            o.weights);

  line.heading("Ranks");
  line.integer("--ranks", "N",
               "number of ranks; must be what the program was compiled for",
               o.ranks, 1, 1 << 20);
  line.choice("--channel", {"nccl", "mpi", "threads"},
              "communication backend (default on GPUs: nccl, which needs a GPU "
              "for each rank)",
              o.channel);
  line.integer("--threads", "N", "threads per rank (default: cores / ranks)",
               o.threads, 1, 4096);
  if (program.target == "cuda")
    line.onOff("--graphs",
               "replay steps as CUDA graphs (default on; off with --trace and "
               "--debug-collectives)",
               o.graphs);
  else
    line.onOff(
        "--comm-thread",
        "overlap communication with computation, on one more thread per rank "
        "(default on, unless all ranks are on this machine and fill its cores)",
        o.commThread);

  line.heading("After training, or without it");
  line.toggle("--eval", "print loss and accuracy on --data", o.eval);
  line.text("--eval-data", "DIR", "evaluate and predict on this data instead",
            o.evalData);
  line.text(
      "--predict", "OUT",
      "write the model's outputs: OUT.npy, or a directory with one file each",
      o.predict);
  line.text("--save", "DIR",
            "write the parameters to DIR/parameters.safetensors", o.save);

  line.heading("Debugging");
  line.number(
      "--watchdog", "SECONDS",
      "end the job after this long without progress (default 60; 0: never)",
      o.watchdog, 0);
  line.custom({"--debug-collectives", "[=FILE]",
               "compare each collective with the certificate and across ranks",
               [&o](const std::string &file) {
                 o.debugCollectives = true;
                 o.certificate = file;
                 return "";
               }});
  line.text("--dump-step", "FILE",
            "write the gradients of the first step (.safetensors)", o.dumpStep);
  line.toggle("--check-replicas",
              "after training, check that replicated tensors are bitwise equal",
              o.checkReplicas);

  line.heading("Reports");
  line.text("--metrics", "FILE", "write one JSON line per step", o.metrics);
  line.toggle("--grad-norm", "add the global gradient norm to --metrics",
              o.gradientNorm);
  line.text("--trace", "FILE",
            "write a timeline of all ranks for ui.perfetto.dev, and print how "
            "much communication overlaps computation",
            o.trace);
  line.integer("--trace-steps", "N",
               "keep the last N steps in --trace (default 5)", o.traceSteps, 1,
               1000000);
  line.toggle("--quiet", "print errors only", o.quiet);
}

std::string summaryOf(const Program &program) {
  return "Trains the model '" + program.name + "' on " +
         std::to_string(program.ranks()) +
         (program.ranks() == 1 ? " rank" : " ranks") +
         (program.servers > 0
              ? ", " + std::to_string(program.servers) + " of them servers,"
              : "") +
         " (" + program.target + "), " + std::to_string(program.globalBatch) +
         " samples per step, with " + program.hyper.optimizer +
         ". Compiled by Partita.";
}

std::string epilogueOf(const Program &program) {
  std::string text = "Files in DIR, one row per sample:\n";
  for (const Input &input : program.inputs) {
    if (isNextTokens(program, input))
      continue;
    Dims dims(input.tensor.dims.begin() + 1, input.tensor.dims.end());
    std::string shape = toString(dims);
    shape.insert(1, dims.empty() ? "samples" : "samples, ");
    text += "  " + dataFileOf(program, input) + "  " + shape + " of " +
            nameOf(input.tensor.type);
    if (input.tensor.type == DType::f32 && !isBinaryTarget(input))
      text += " (u8 is divided by 255)";
    if (input.limit > 0)
      text += ", values 0 to " + std::to_string(input.limit - 1);
    if (input.ignoreIndex)
      text += ", " + std::to_string(*input.ignoreIndex) + " is ignored";
    text += "\n";
  }
  return text +
         "\nTraining drops the last batch of an epoch if it is incomplete.\n"
         "The order of the samples depends on the seed, never on the number of "
         "ranks.\nExit codes: 0 done, 1 failed, 2 wrong usage, 128 + n stopped "
         "by signal n.\n";
}

/// What fits together and what does not.
void checkTogether(const Options &options, const Program &program) {
  if (!options.data.empty() && options.synthetic)
    throw UsageError("--data and --synthetic exclude each other");
  bool hasData = !options.data.empty() || options.synthetic;
  if (options.trains() && !hasData)
    throw UsageError("nothing to train on, expected --data DIR or "
                     "--synthetic");
  if (!hasData && options.evalData.empty())
    throw UsageError("no data, expected --data DIR, --eval-data DIR or "
                     "--synthetic");
  if (!options.evalData.empty() && !options.eval && options.predict.empty())
    throw UsageError("--eval-data is given, and neither --eval nor --predict");
  if (options.gradientNorm && options.metrics.empty())
    throw UsageError("--grad-norm goes into the metrics file, expected "
                     "--metrics FILE as well");
  if (!options.dumpStep.empty() && !options.trains())
    throw UsageError("--dump-step needs a training step, expected --steps or "
                     "--epochs");
  if (!options.trace.empty() && !options.trains())
    throw UsageError("--trace needs a training step, expected --steps or "
                     "--epochs");
  if (options.channel == "nccl" && program.target != "cuda")
    throw UsageError("--channel: found 'nccl', expected mpi or threads; this "
                     "program was compiled for CPUs");
  int compiled = program.ranks();
  if (options.ranks && options.ranks != compiled)
    throw UsageError(
        "--ranks: found " + std::to_string(options.ranks) + ", expected " +
        std::to_string(compiled) + ", which this program was compiled for" +
        (program.servers > 0
             ? ", " + std::to_string(program.workers()) + " that train and " +
                   std::to_string(program.servers) +
                   " servers; compile it again with 'partita "
                   "compile ... --ranks N --servers M'"
             : "; compile it again with 'partita compile ... "
               "--ranks " +
                   std::to_string(options.ranks) + "'"));
  if (options.eval && !program.evalLoss)
    throw UsageError(
        "--eval: this program cannot evaluate, its loss is not one "
        "per sample");
  if (!options.predict.empty() && program.predictions.empty())
    throw UsageError("--predict: this program has no outputs to predict");
}

} // namespace

Options partita::parseOptions(int argc, const char *const *argv,
                              const Program &program) {
  Options options;
  options.lr = program.hyper.lr;
  std::string executable = argc > 0 ? argv[0] : "train";
  CommandLine line(
      executable,
      "--data DIR [options]  (ranks are threads)\n       mpirun -np " +
          std::to_string(program.ranks()) + " " + executable +
          " --data DIR [options]  (ranks are processes)",
      summaryOf(program));
  addOptions(line, options, program);
  line.epilogue(epilogueOf(program));
  auto [output, error] = line.parseSilently({argv + (argc > 0), argv + argc});
  if (!error.empty())
    throw UsageError(error);
  options.help = output;
  if (output.empty())
    checkTogether(options, program);
  return options;
}
