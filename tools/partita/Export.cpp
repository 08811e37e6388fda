//===- Export.cpp - partita export ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Command.h"
#include "dialects/NN/Export/ExportOnnx.h"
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
      "through. LoRA adapters are merged into their weights.");
  line.text("--weights", "DIR",
            "what a training program wrote with --save: the directory, or "
            "the .safetensors file",
            weights);
  line.text("-o", "TRAINED.onnx", "the model to write", output);
  line.choice("--format", {"onnx", "torch"},
              "an ONNX model (default), or a safetensors state dict with "
              "PyTorch's names and orientation",
              format);
  line.text(
      "--base", "FILE",
      "with --format torch: the state dict (safetensors) that the model was "
      "exported from, for tensors and rows that the export left out",
      base);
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
  frontend::Context context;
  nn::ExportReport report;
  StringRef model = line.operands[0];
  if (failed(isTorch
                 ? nn::exportStateDict(context, model, weights, base, output,
                                       report)
                 : nn::exportTrained(context, model, weights, output, report)))
    return kFailure;
  for (const std::string &finding : report.findings)
    llvm::errs() << "partita: note: " << finding << '\n';
  llvm::errs() << "exported  " << output << ": " << report.replaced
               << " tensors with trained values";
  if (!isTorch)
    llvm::errs() << ", " << report.nodes << " nodes turned to inference";
  llvm::errs() << '\n';
  if (!report.sideFile.empty())
    llvm::errs() << "          weights are in " << report.sideFile << '\n';
  return kSuccess;
}

} // namespace partita::driver
