//===- DirectionBuilder.h - Formulas on sharded tensors ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Lets a direction read like its formula. Each operation gets the split that
// leaves its operands where they are, unless the formula asks for another.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_DIRECTIONS_DIRECTIONBUILDER_H
#define PARTITA_PASSES_DIRECTIONS_DIRECTIONBUILDER_H

#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/Updates.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/IR/ImplicitLocOpBuilder.h"

namespace partita {

/// A parameter whose update needs a direction.
struct Directed {
  nn::VariableOp parameter;
  nn::Hyperparameters values;
  /// Ranks update the parameter in this layout.
  dist::LayoutAttr layout;

  double operator[](llvm::StringRef name) const {
    return values.at(name.str());
  }
};

class DirectionBuilder {
public:
  using Value = mlir::Value;

  /// Appends to `function`, which the ranks of `grid` run.
  DirectionBuilder(mlir::func::FuncOp function, dist::GridAttr grid,
                   mlir::SymbolTable &symbols);

  /// Names the layer of the following operations, for traces and messages.
  void setLayer(const llvm::Twine &name);

  template <typename OpT, typename... Args> Value make(Args &&...args) {
    return shard(builder.create<OpT>(std::forward<Args>(args)...));
  }
  Value number(double value);
  Value add(Value a, Value b) { return make<nn::AddOp>(a, b); }
  Value mul(Value a, Value b) { return make<nn::MulOp>(a, b); }
  Value mul(Value a, double b) { return mul(a, number(b)); }
  Value div(Value a, Value b) { return make<nn::DivOp>(a, b); }
  Value atLeast(Value a, double b) { return make<nn::MaxOp>(a, number(b)); }
  Value sqrt(Value a) { return make<nn::SqrtOp>(a); }
  Value lerp(Value from, Value to, Value weight) {
    return add(from, mul(make<nn::SubOp>(to, from), weight));
  }
  Value convert(Value x, mlir::Type element);
  Value widen(Value x) { return convert(x, builder.getF32Type()); }
  /// Returns the mean over the dimensions [begin, end), which keep the size 1.
  Value mean(Value x, int64_t begin, int64_t end);
  /// Given `cuts`, the result is sharded by these.
  Value reshape(Value x, llvm::ArrayRef<int64_t> shape,
                std::optional<llvm::ArrayRef<dist::DimCut>> cuts = {});
  std::vector<dist::DimCut> cutsOf(Value x) const;

  /// Returns the clipped and unscaled gradient, in f32.
  Value gradientOf(const Directed &directed);
  Value valueOf(const Directed &directed);
  /// Returns an spmd.step_scalar of the parameter's group.
  Value scalarOf(const Directed &directed, llvm::StringRef kind,
                 double value = 0);
  /// Reads the state PARAMETER.`name`, which starts at 0 and lies as `like`
  /// does.
  Value readState(const Directed &directed, llvm::StringRef name, Value like,
                  llvm::ArrayRef<int64_t> savedShape);
  /// Gives the state of which `old` was read its next value.
  void writeState(Value old, Value next);
  void storeDirection(const Directed &directed, Value direction);

  const dist::GridAttr grid;

private:
  Value shard(mlir::Operation *op,
              std::optional<llvm::ArrayRef<dist::DimCut>> cuts = {});
  Value load(const Directed &directed, bool isGradient);
  dist::LayoutAttr layoutOf(Value x) const;

  mlir::ImplicitLocOpBuilder builder;
  mlir::SymbolTable &symbols;
  llvm::DenseMap<Value, dist::LayoutAttr> layouts;
  /// `isTaken` is false in a step that is skipped.
  Value isTaken, factor;
};

void buildMuon(DirectionBuilder &b, llvm::ArrayRef<Directed> matrices);
void buildAdafactor(DirectionBuilder &b, const Directed &directed);

} // namespace partita

#endif // PARTITA_PASSES_DIRECTIONS_DIRECTIONBUILDER_H
