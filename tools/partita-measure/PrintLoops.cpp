//===- PrintLoops.cpp - The program that measures a machine ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//     print-loops cpu|cuda loops.mlir OUT
//
// Run when Partita is built: prints partita-measure, with the loops of the file
// over many sizes. They are what the compiler prints into training programs.
//
//===----------------------------------------------------------------------===//

#include "LaunchList.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/Dialect/Math/IR/Math.h"
#include "mlir/IR/IRMapping.h"
#include "mlir/Parser/Parser.h"
#include "passes/Analysis/Calibration/Calibration.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/ToolOutputFile.h"

using namespace mlir;
using namespace partita;

namespace {

/// The sizes of a result, and how soon they are measured.
struct Size {
  int64_t tier;
  SmallVector<int64_t, 4> dims;
};

/// From some elements to tens of MB, by the number of dimensions.
ArrayRef<Size> sizesOf(int64_t rank) {
  static const Size flat[] = {{0, {64}},   {0, {16384}},  {0, {1 << 20}},
                              {1, {1024}}, {1, {131072}}, {1, {1 << 22}},
                              {2, {8}},    {2, {4096}},   {2, {400000}},
                              {2, {40000}}};
  static const Size matrices[] = {
      {0, {16, 120}},  {0, {512, 768}}, {0, {64, 84}},    {0, {128, 64}},
      {1, {8, 10}},    {1, {64, 4096}}, {1, {2048, 768}}, {1, {4096, 32}},
      {2, {256, 256}}, {2, {16, 1000}}};
  static const Size images[] = {
      {0, {8, 16, 16, 1}},   {0, {16, 64, 1024, 1}}, {1, {16, 6, 784, 1}},
      {1, {8, 32, 4, 1}},    {1, {32, 8, 64, 1}},    {1, {8, 48, 256, 1}},
      {2, {4, 64, 3136, 1}}, {2, {4, 256, 196, 1}},  {2, {16, 512, 49, 1}},
      {2, {64, 16, 100, 1}}, {2, {2, 8, 16, 1}},     {3, {32, 3, 1024, 1}}};
  switch (rank) {
  case 1:
    return flat;
  case 2:
    return matrices;
  default:
    return images;
  }
}

/// A buffer whose dimensions are those of the result, but for dimensions of 1.
Type resized(Type type, ArrayRef<int64_t> result) {
  auto buffer = cast<MemRefType>(type);
  SmallVector<int64_t> shape(buffer.getShape());
  for (auto [dim, size] : llvm::zip(shape, result.take_back(shape.size())))
    if (dim != 1)
      dim = size;
  return buffer.clone(shape);
}

/// Puts a launch of each size in the place of `launch`.
void enlarge(spmd::LaunchOp launch) {
  OpBuilder builder(launch);
  int64_t tier = spmd::numberOf(launch, codegen::kTierAttr);
  auto result = cast<MemRefType>(launch.getOutputs().front().getType());
  for (const Size &size : sizesOf(result.getRank())) {
    IRMapping buffers;
    for (Value operand : launch->getOperands())
      if (!buffers.contains(operand)) {
        Operation *buffer = builder.clone(*operand.getDefiningOp());
        buffer->getResult(0).setType(resized(operand.getType(), size.dims));
        buffers.map(operand, buffer->getResult(0));
      }
    Operation *made = builder.clone(*launch, buffers);
    made->setAttr(codegen::kTierAttr,
                  builder.getI64IntegerAttr(tier + size.tier));
  }
  launch->erase();
}

/// Replaces `pattern` by the update of every optimizer, once for each number of
/// states that it can have.
void expandUpdate(spmd::LaunchOp pattern) {
  OpBuilder builder(pattern);
  for (const nn::Optimizer &optimizer : nn::optimizers()) {
    // Its formula is that of another one.
    if (optimizer.quantizesMoments)
      continue;
    std::map<size_t, nn::Hyperparameters> byStates;
    nn::Hyperparameters values;
    auto record = [&] {
      byStates.emplace(nn::UpdateFormula(optimizer, values).stateNames.size(),
                       values);
    };
    record();
    for (const nn::Hyperparameter &each : optimizer.hyperparameters)
      if (each.defaultValue == 0) {
        values[each.name.str()] =
            each.range == nn::Hyperparameter::boolean ? 1 : 0.9;
        record();
      }
    for (const auto &[count, given] : byStates) {
      SmallVector<Value> states;
      while (states.size() < count)
        states.push_back(builder.clone(*pattern.getInputs()[0].getDefiningOp())
                             ->getResult(0));
      auto update = cast<spmd::LaunchOp>(builder.clone(*pattern));
      update.setKernel(optimizer.kernel());
      update.setParamsAttr(optimizer.toAttributes(builder.getContext(), given));
      update.getInputsMutable().append(states);
      update.getOutputsMutable().append(states);
    }
  }
  pattern.erase();
}

LogicalResult print(StringRef target, StringRef input, raw_ostream &os) {
  MLIRContext context;
  context.loadDialect<func::FuncDialect, arith::ArithDialect, math::MathDialect,
                      nn::NNDialect, dist::DistDialect, spmd::SPMDDialect>();
  OwningOpRef<ModuleOp> module = parseSourceFile<ModuleOp>(input, &context);
  if (!module)
    return failure();
  module->walk([](spmd::LaunchOp launch) {
    if (launch.getKernel() == "nn.update")
      expandUpdate(launch);
  });
  module->walk([](spmd::LaunchOp launch) { enlarge(launch); });
  codegen::MeasuringOptions options;
  options.name = "this machine";
  options.target =
      target == "cuda" ? codegen::Target::cuda : codegen::Target::cpu;
  std::vector<codegen::ListedLaunch> library = libraryLaunches(context);
  options.library = library;
  auto describe = [](spmd::LaunchOp launch) {
    return cost::describeLaunch(cost::launchShapeOf(launch));
  };
  options.describe = describe;
  size_t count = 0;
  return codegen::printMeasuringProgram(*module, options, os, count);
}

} // namespace

int main(int argc, char **argv) {
  if (argc != 4) {
    llvm::errs() << "usage: print-loops cpu|cuda loops.mlir OUT\n";
    return 2;
  }
  std::error_code error;
  llvm::ToolOutputFile file(argv[3], error, llvm::sys::fs::OF_Text);
  if (error) {
    llvm::errs() << "print-loops: error: cannot write " << argv[3] << ": "
                 << error.message() << '\n';
    return 1;
  }
  if (failed(print(argv[1], argv[2], file.os())))
    return 1;
  file.keep();
  return 0;
}
