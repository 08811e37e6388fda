//===- StepLayers.h - The finest layers of a step ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each forward operation that needs a stage is a layer, together with its
// casts, reshapes, statistics and gradients. Layers never fall along the
// forward dataflow and never rise along the backward one, and a gradient reads
// no forward value of a later layer. So stages may be any runs of consecutive
// layers.
//
// Locations tell which layer a gradient belongs to. They only choose among the
// layers that the dataflow allows, so missing or duplicate names do no harm.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_STEPLAYERS_H
#define PARTITA_PASSES_PLAN_APPLY_STEPLAYERS_H

#include "passes/Plan/Apply/Sources.h"
#include <string>
#include <vector>

namespace partita::stages {

/// Whether `op` converts to a type with more bits.
bool isUpcast(mlir::Operation *op);

/// Whether the operands of `op` are terms of a parameter's gradient if its
/// result is one.
bool passesTermsOn(mlir::Operation *op);

class StepLayers {
public:
  explicit StepLayers(mlir::func::FuncOp step);

  /// Lists the layers in another order, in which each still follows those that
  /// it reads. `order` has their present numbers.
  void reorder(llvm::ArrayRef<int> order);

  mlir::func::FuncOp getStep() const { return step; }
  const Sources &getSources() const { return sources; }
  int size() const { return int(heads.size()); }
  /// The forward operation that a layer is formed around.
  mlir::Operation *headOf(int layer) const { return heads[layer]; }
  /// Returns the name in the location of a layer's head, with "#2" and so on
  /// for further layers of that name.
  const std::string &nameOf(int layer) const { return names[layer]; }
  /// Returns the layer that has this name, or whose ONNX node has; else -1.
  int find(llvm::StringRef name) const;

  /// Returns the layer of an operation of the step, or -1 if it needs no stage.
  int layerOf(mlir::Operation *op) const {
    auto found = layers.find(op);
    return found == layers.end() ? -1 : found->second;
  }
  /// Whether `op` repeats a forward operation for the backward pass. Its layer
  /// is the last one that uses it.
  bool isCopy(mlir::Operation *op) const { return copies.contains(op); }
  /// Returns the layers that read or assign a variable, in increasing order.
  llvm::ArrayRef<int> usersOf(nn::VariableOp variable) const;
  /// Returns the variable with running statistics or other state that the
  /// layers before and after the cut before `layer` both use; null if none.
  nn::VariableOp stateAcross(int layer) const { return states[layer]; }

  /// Returns the layer of each operation of @eval or @predict that needs a
  /// stage. It is that of the same operation of the step, if there is one.
  llvm::DenseMap<mlir::Operation *, int>
  match(mlir::func::FuncOp function) const;

private:
  /// What a forward operation that needs a stage does.
  enum class Part { head, withProducer, withUser };

  void findHeads();
  void placeAll();
  void placeForward();
  void placeAssignment(nn::AssignOp assign, int floor, int previous, int next);
  void findStates();
  void placeBackward();
  int placeGradient(mlir::Operation *op, int floor, int ceiling,
                    nn::VariableOp target) const;
  llvm::ArrayRef<int> layersAt(mlir::Location loc) const;
  void addUser(nn::VariableOp variable, int layer);

  mlir::func::FuncOp step;
  mlir::SymbolTable symbols;
  Sources sources;
  /// The operations that need a stage, in program order.
  std::vector<mlir::Operation *> forward, backward;
  llvm::DenseMap<mlir::Operation *, Part> parts;
  std::vector<mlir::Operation *> heads;
  std::vector<std::string> names;

  llvm::DenseMap<mlir::Operation *, int> layers;
  llvm::DenseSet<mlir::Operation *> copies;
  llvm::DenseMap<mlir::Location, llvm::SmallVector<int, 2>> byLocation;
  llvm::DenseMap<mlir::Operation *, llvm::SmallVector<int, 2>> users;
  std::vector<nn::VariableOp> states;
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_APPLY_STEPLAYERS_H
