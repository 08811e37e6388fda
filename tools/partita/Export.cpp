//===- Export.cpp - partita export ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Config.h"
#include "Results.h"
#include "dialects/NN/Export/ExportHub.h"
#include "runtime/text/Quantity.h"
#include "tools/frontend/Model.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Path.h"

using namespace mlir;

namespace partita::driver {

/// Returns the weights that a command means, or nothing after an error.
static std::optional<launch::SavedWeights>
chooseWeights(const Command &line, const std::string &weights,
              const std::string &run) {
  // In a file that also trains, the key "weights" says where training starts.
  bool areStartWeights =
      llvm::is_contained(line.optionsForTraining, "--weights");
  if (weights.empty() || areStartWeights)
    if (std::optional<launch::SavedWeights> result = launch::findResult(run))
      return result;
  if (areStartWeights) {
    fail("the run '" + run +
         "' has saved no weights yet; to export the weights that it starts "
         "from, name them with --weights on the command line");
    return std::nullopt;
  }
  std::optional<launch::SavedWeights> found =
      weights.empty() ? std::nullopt : launch::findWeights(weights);
  if (!found)
    fail("the run '" + (weights.empty() ? run : weights) +
         "' has saved no weights yet");
  return found;
}

int runExport(const Words &words) {
  std::string weights, run;
  std::string output;
  std::string format = "onnx";
  std::string base;
  Command line(
      "export",
      "MODEL.onnx --weights DIR -o TRAINED.onnx\n       partita export RUN [-o "
      "OUTPUT]",
      "Writes the model with trained weights, in the form for inference: "
      "BatchNormalization uses its running statistics, Dropout passes through. "
      "LoRA adapters are merged into their weights, except for PEFT. Given a "
      "run directory, exports that run's model and weights; without -o, writes "
      "the files of a finished run into it.");
  line.text("--weights", "DIR",
            "the trained weights: a directory written by --save, a run "
            "directory, a directory of checkpoints, or a PEFT adapter",
            weights, CommandLine::Path::input)
      .common("saved weights, a run directory, checkpoints or an adapter");
  line.text("--run-dir", "DIR",
            "without --weights, take the result of this run (default with "
            "--config: MODEL.run)",
            run, CommandLine::Path::input);
  line.text("-o", "TRAINED.onnx",
            "the model to write; a folder for peft and hf", output,
            CommandLine::Path::outputFile)
      .common("the model to write; a folder for peft and hf");
  line.choice(
          "--format", {"onnx", "torch", "peft", "hf"},
          "an ONNX model (default); a safetensors state dict with PyTorch's "
          "names and orientation; the LoRA adapters for PEFT; or a folder for "
          "from_pretrained, with configuration and tokenizer",
          format)
      .common("ONNX (default), or for PyTorch, PEFT or transformers");
  std::optional<int64_t> shardBytes;
  line.option(
      "--shard-size", "BYTES",
      "with --format hf: the maximum size of a weights file (default 5GB)",
      [&](StringRef given) {
        std::string hint;
        shardBytes = parseBufferSize(given, hint);
        return shardBytes
                   ? ""
                   : "a positive number of bytes, for example 2GB" + hint;
      });
  line.text(
      "--base", "FILE",
      "with --format torch: the state dict (safetensors) that the model was "
      "exported from, for tensors and rows that the export left out",
      base, CommandLine::Path::input);
  std::string trainedType;
  line.choice("--trained-type", {"fp32", "original"},
              "with --format onnx or hf: write trained tensors in float32 "
              "(default), or in the type of the model's file; 16 bits take "
              "less memory, and round small changes away",
              trainedType);
  bool unties = false;
  line.toggle("--untie",
              "with --format torch: merge the adapter of an output head that "
              "is tied to a table, for a module that does not tie them",
              unties);
  line.addConfigOption();
  if (std::optional<int> code = line.parse(words))
    return *code;
  bool namesRun = line.operands.size() == 1 &&
                  llvm::sys::fs::is_directory(line.operands[0]);
  if (namesRun) {
    run = line.operands.front();
    line.configFiles = {run + "/" + launch::run_files::kConfig};
    line.operands.clear();
    line.givenOptions.emplace_back("--run-dir", run);
    if (llvm::Error fault = applyConfigFiles(line))
      return fail("expected a model or a run directory: " +
                  toString(std::move(fault)));
  }
  if (line.operands.size() != 1)
    return line.usageError("expected one model");
  if (std::string usual =
          (llvm::sys::path::stem(line.operands[0]) + ".run").str();
      run.empty() && !line.configFiles.empty() &&
      (launch::isRunDirectory(usual) || !weights.empty()))
    run = usual;
  if (weights.empty() && run.empty())
    return line.usageError("which weights? give what --save wrote with "
                           "--weights");
  bool renewsRun = namesRun && output.empty() && weights.empty() &&
                   format == "onnx" && trainedType.empty();
  if (output.empty() && !renewsRun)
    return line.usageError("where to? give the new model's name with -o");
  bool isTorch = format == "torch";
  if (!base.empty() && !isTorch)
    return line.usageError("--base belongs to --format torch");
  if (unties && !isTorch)
    return line.usageError("--untie belongs to --format torch");
  if (!trainedType.empty() && format != "onnx" && format != "hf")
    return line.usageError("--trained-type belongs to --format onnx and hf");
  if (shardBytes && format != "hf")
    return line.usageError("--shard-size belongs to --format hf");
  std::optional<launch::SavedWeights> chosen =
      chooseWeights(line, weights, run);
  if (!chosen)
    return kFailure;
  frontend::Context context;
  if (renewsRun)
    return exitCode(
        RunResults{line.operands[0], run, run + "/" + launch::run_files::kOnnx,
                   /*isOnnxOptional=*/true, /*isLarge=*/true, llvm::errs()}
            .write(context, *chosen));
  bool wasFound = std::exchange(weights, chosen->path) != chosen->path;
  nn::HubReport report;
  StringRef model = line.operands[0];
  nn::TrainedType type = trainedType == "original" ? nn::TrainedType::original
                                                   : nn::TrainedType::exact;
  auto write = [&] {
    if (format == "onnx")
      return nn::exportTrained(context, model, weights, output, report, type);
    if (isTorch)
      return nn::exportStateDict(context, model, weights, base, output, unties,
                                 report);
    nn::HubTargets targets;
    (format == "peft" ? targets.adapter : targets.model) = output;
    targets.shardBytes = shardBytes.value_or(targets.shardBytes);
    targets.type = type;
    return nn::exportForHub(context, model, weights, targets, report);
  };
  if (failed(write()))
    return kFailure;
  for (const std::string &finding : report.findings)
    llvm::errs() << "partita: note: " << finding << '\n';
  if (wasFound && chosen->step)
    llvm::errs() << "result    " << chosen->describe() << ", from " << weights
                 << '\n';
  llvm::errs() << "exported  " << output << ": " << report.replaced
               << " tensors with trained values";
  if (format == "onnx")
    llvm::errs() << ", " << report.nodes << " nodes turned to inference";
  llvm::errs() << '\n';
  if (!report.sideFile.empty())
    llvm::errs() << "          weights are in " << report.sideFile << '\n';
  return kSuccess;
}

} // namespace partita::driver
