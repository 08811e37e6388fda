//===- ForwardPass.h - The forward pass as a chain --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_RECOMPUTE_FORWARDPASS_H
#define PARTITA_PASSES_RECOMPUTE_FORWARDPASS_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <vector>

namespace partita::recompute {

/// Whether `op` only gives its operand another shape or fewer bits.
bool isView(mlir::Operation *op);

/// The forward operations of a step. *Layers* are those that compute
/// activations from the inputs. All others (views, dropout masks, copies of
/// weights) go with their users. *Cut* i lies before layer i.
class ForwardPass {
public:
  struct Layer {
    mlir::Operation *op = nullptr;
    /// The weights that it reads.
    llvm::SmallVector<nn::VariableOp, 2> weights;
    /// What it adds to the memory that the backward pass needs.
    int64_t savedBytes = 0;
  };
  /// An input or the result of a layer, with all its views.
  struct Activation {
    int64_t bytes = 0;
    /// The layer that makes it, or -1, and the last that reads it.
    int first = -1, last = -1;
  };

  explicit ForwardPass(mlir::func::FuncOp step);

  llvm::ArrayRef<mlir::Operation *> getOps() const { return ops; }
  llvm::ArrayRef<Layer> getLayers() const { return layers; }
  llvm::ArrayRef<Activation> getActivations() const { return activations; }
  static bool contains(mlir::Operation *op) {
    return nn::isForward(op) && !llvm::isa<mlir::func::ReturnOp>(op);
  }
  bool isLayer(mlir::Operation *op) const { return layerOps.contains(op); }

  /// Of the cuts from `first` to `last`, the last one that the fewest bytes
  /// cross.
  int narrowestCut(int first, int last) const;

private:
  void addLayer(mlir::Operation *op, mlir::SymbolTable &symbols);
  int64_t savedBytesOf(mlir::Value value) const;

  std::vector<mlir::Operation *> ops;
  std::vector<Layer> layers;
  llvm::DenseSet<mlir::Operation *> layerOps;
  std::vector<Activation> activations;
  llvm::DenseMap<mlir::Value, size_t> activationOf;
  /// By cut.
  std::vector<int64_t> widths;
};

} // namespace partita::recompute

#endif // PARTITA_PASSES_RECOMPUTE_FORWARDPASS_H
