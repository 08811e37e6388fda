//===- Parameters.h - Parameters by pattern ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What the pattern of a training flag selects.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_PARAMETERS_H
#define PARTITA_PASSES_TRAIN_PARAMETERS_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/NameIndex.h"
#include "dialects/NN/IR/NamePatterns.h"

namespace partita {

/// Reports a fault of the rule `text` of `flag`: "--lora 'fc=4': ".
mlir::InFlightDiagnostic emitRuleError(mlir::MLIRContext *context,
                                       llvm::StringRef flag,
                                       llvm::StringRef text);

/// Applies the rules of `flag` in their order. An immediate repetition of a
/// rule is skipped. Once many rules have failed, the rest are only counted.
mlir::LogicalResult
applyRules(mlir::MLIRContext *context, llvm::StringRef flag,
           llvm::ArrayRef<std::string> rules,
           llvm::function_ref<mlir::LogicalResult(llvm::StringRef)> apply);

/// The weights of a module, with their readers at the time of construction.
class Parameters {
public:
  explicit Parameters(mlir::ModuleOp module);

  /// The parameters, trained or frozen.
  llvm::ArrayRef<nn::VariableOp> all() const { return parameters; }

  /// Those whose name matches. Only where there are none: those inside a
  /// matching PyTorch module, then by the other names of a tied tensor, by ONNX
  /// initializer, and by layer. Constants come after all parameters.
  /// Empty after an error.
  llvm::SmallVector<nn::VariableOp> select(llvm::StringRef flag,
                                           llvm::StringRef pattern) const;

  llvm::SmallVector<nn::ReadOp> readsOf(nn::VariableOp weight) const {
    return reads.lookup(weight.getSymName());
  }
  /// The operations that read a weight, or a view of it.
  llvm::SmallVector<mlir::OpOperand *> usesOf(nn::VariableOp weight) const;

private:
  nn::NameIndex indexNamesOf(llvm::ArrayRef<nn::VariableOp> weights) const;

  mlir::MLIRContext *context;
  llvm::SmallVector<nn::VariableOp> parameters, constants;
  nn::NameIndex parameterNames, constantNames;
  llvm::StringMap<llvm::SmallVector<nn::ReadOp>> reads;
};

/// The further state dict names of a tied tensor.
llvm::SmallVector<llvm::StringRef> tiedNamesOf(nn::VariableOp weight);

/// The first stream of random numbers that no operation uses.
uint64_t firstFreeStream(mlir::ModuleOp module);

/// The location of a new layer that belongs to the node of `op`.
mlir::Location sublayerOf(mlir::Operation *op, llvm::StringRef suffix);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_PARAMETERS_H
