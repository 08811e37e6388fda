//===- Pass.h - Forward, backward and update operations ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Autodiff records in each operation which pass of the training step runs it,
// and rewrites keep that record. No operation uses a result of a later pass.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_PASS_H
#define PARTITA_DIALECTS_NN_IR_PASS_H

#include "dialects/NN/IR/NNDialect.h"
#include "mlir/IR/BuiltinOps.h"

namespace partita::nn {

/// Returns the pass that runs `op`. An operation without a mark is forward, and
/// so is the terminator, which returns the loss.
Pass passOf(mlir::Operation *op);

/// Returns the pass that computes `value`. Arguments count as forward.
Pass passOf(mlir::Value value);

inline bool isForward(mlir::Operation *op) {
  return passOf(op) == Pass::forward;
}

void setPass(mlir::Operation *op, Pass pass);

/// Moves every operation of `block` whose result an earlier pass uses into that
/// pass. A rewrite that joins operations of several passes gives the result the
/// latest of them, and calls this when it is done.
void hoistIntoUsersPass(mlir::Block &block);

/// A builder that marks the operations that it inserts into a function.
class PassBuilder : private mlir::OpBuilder::Listener, public mlir::OpBuilder {
public:
  /// Inserts before `op`, into `pass`.
  PassBuilder(mlir::Operation *op, Pass pass)
      : OpBuilder(op, this), pass(pass) {}
  /// Inserts before `op`, into the pass of `op`.
  explicit PassBuilder(mlir::Operation *op) : PassBuilder(op, passOf(op)) {}
  PassBuilder(const PassBuilder &) = delete;
  PassBuilder &operator=(const PassBuilder &) = delete;

  /// The pass of the operations that are inserted from now on.
  Pass pass;

private:
  void notifyOperationInserted(mlir::Operation *op, InsertPoint) override;
};

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_PASS_H
