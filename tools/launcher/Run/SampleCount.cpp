//===- SampleCount.cpp - Counts samples before compiling ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/SampleCount.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "runtime/data/OpenData.h"
#include "runtime/train/job/Options.h"

namespace partita::launch {

/// Returns as much of a program as the readers need to find the model's inputs.
static Program inputsAsProgram(mlir::func::FuncOp forward) {
  Program program;
  program.globalBatch = nn::batchOf(forward).value_or(1);
  for (const mlir::BlockArgument argument : forward.getArguments()) {
    if (argument.use_empty() || nn::batchDimOf(argument) != 0)
      continue;
    const mlir::RankedTensorType type = nn::tensorType(argument);
    Tensor &tensor = program.inputs.emplace_back().tensor;
    tensor.name = nn::nameOfInput(argument);
    tensor.type = mlir::isa<mlir::FloatType>(type.getElementType())
                      ? DType::f32
                      : DType::i64;
    tensor.dims.assign(type.getShape().begin(), type.getShape().end());
  }
  return program;
}

int64_t foreseeShortBatch(mlir::ModuleOp imported, const Flags &programFlags) {
  const Program program =
      inputsAsProgram(imported.lookupSymbol<mlir::func::FuncOp>("forward"));
  Options options;
  CommandLine line("", "", "");
  addProgramOptions(line, options, program);
  const int64_t batch = program.globalBatch;
  if (!line.parseSilently(programFlags.words()).error.empty() || batch < 2 ||
      program.inputs.empty() || options.dropsLast || options.ownData ||
      options.epochs == 0 || options.data.path.empty() ||
      !options.data.datasets().empty())
    return 0;
  options.data.checkedBytes = 0;
  try {
    const int64_t samples =
        openData({program, options.data, options.seed, /*trains=*/true,
                  /*withLabels=*/false, /*predicts=*/false},
                 /*server=*/nullptr)
            .samples;
    return options.steps.value_or(INT64_MAX) > samples / batch ? samples % batch
                                                               : 0;
  } catch (const std::exception &) {
    // The program reports what is wrong with its data.
    return 0;
  }
}

} // namespace partita::launch
