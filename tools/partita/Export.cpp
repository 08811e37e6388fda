//===- Export.cpp - partita export ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Command.h"
#include "dialects/NN/Export/ExportHub.h"
#include "runtime/text/Quantity.h"
#include "tools/lib/Frontend/Model.h"

using namespace mlir;

namespace partita::driver {

int runExport(const Words &words) {
  std::string weights;
  std::string output;
  std::string format = "onnx";
  std::string base;
  Command line(
      "export", "MODEL.onnx --weights DIR -o TRAINED.onnx",
      "Writes the model with trained weights, in the form for inference: "
      "BatchNormalization uses its running statistics, Dropout passes "
      "through. LoRA adapters are merged into their weights, except for PEFT.");
  line.text("--weights", "DIR",
            "what a training program wrote with --save: the directory, or "
            "the .safetensors file",
            weights, CommandLine::Path::input)
      .common("what a training program wrote with --save");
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
  line.option("--shard-size", "BYTES",
              "with --format hf: the size of a weights file (default 5GB)",
              [&](StringRef given) {
                std::string hint;
                shardBytes = parseBufferSize(given, hint);
                return shardBytes
                           ? ""
                           : "a positive number of bytes, for example 2GB" +
                                 hint;
              });
  line.text(
      "--base", "FILE",
      "with --format torch: the state dict (safetensors) that the model was "
      "exported from, for tensors and rows that the export left out",
      base, CommandLine::Path::input);
  line.addConfigOption();
  if (std::optional<int> code = line.parse(words))
    return *code;
  if (line.operands.size() != 1)
    return line.usageError("expected one model");
  if (weights.empty())
    return line.usageError("which weights? give what --save wrote with "
                           "--weights");
  if (output.empty())
    return line.usageError("where to? give the new model's name with -o");
  bool isTorch = format == "torch";
  if (!base.empty() && !isTorch)
    return line.usageError("--base belongs to --format torch");
  if (shardBytes && format != "hf")
    return line.usageError("--shard-size belongs to --format hf");
  frontend::Context context;
  nn::HubReport report;
  StringRef model = line.operands[0];
  auto write = [&] {
    if (format == "onnx")
      return nn::exportTrained(context, model, weights, output, report);
    if (isTorch)
      return nn::exportStateDict(context, model, weights, base, output, report);
    nn::HubTargets targets;
    (format == "peft" ? targets.adapter : targets.model) = output;
    targets.shardBytes = shardBytes.value_or(targets.shardBytes);
    return nn::exportForHub(context, model, weights, targets, report);
  };
  if (failed(write()))
    return kFailure;
  for (const std::string &finding : report.findings)
    llvm::errs() << "partita: note: " << finding << '\n';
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
