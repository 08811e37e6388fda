//===- SyncSchemes.h - Ways to synchronize a whole model --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
// A sync method (SyncMethods.h) says how one parameter is updated. A scheme
// says how the ranks are organized for all parameters: with dedicated servers,
// in ZeRO groups, or as replicas that mix. Planning and partitioning know
// the schemes only through this interface; see docs/internals/extending.md.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_SYNCSCHEMES_H
#define PARTITA_DIALECTS_DIST_INTERFACES_SYNCSCHEMES_H

#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita::dist {

/// The ranks that run the same functions, while they are divided into classes.
/// Without stages these are all ranks.
struct RankDivision {
  using Trait = llvm::function_ref<double(int64_t rank)>;

  mlir::ModuleOp module;
  /// The grid numbers its ranks from 0; the first is `firstRank` of the module.
  GridAttr grid;
  int64_t firstRank = 0;
  llvm::ArrayRef<mlir::func::FuncOp> functions;
  /// Separates ranks with different traits, which depend on `axes` alone.
  llvm::function_ref<void(std::vector<int> axes, Trait)> separate;

  std::vector<int> allAxes() const {
    auto axes = llvm::seq<int>(int(grid.getAxes().size()));
    return {axes.begin(), axes.end()};
  }
};

/// Every scheme is asked about every plan, and does nothing unless the plan's
/// settings choose it. Errors about options are diagnostics without a location.
class SyncScheme {
public:
  virtual ~SyncScheme() = default;

  /// Reports settings that conflict whatever the model and the grid are.
  virtual mlir::LogicalResult verify(const PlanSettings &,
                                     mlir::MLIRContext *) const {
    return mlir::success();
  }
  /// Refuses settings that do not suit their pipeline, which has stages.
  virtual llvm::Error checkPipeline(const PlanSettings &) const = 0;

  /// Checks the settings against a module whose splits are complete, and
  /// records them there.
  virtual mlir::LogicalResult write(const PlanSettings &,
                                    mlir::ModuleOp) const = 0;
  /// Adds what `write` has recorded to the settings.
  virtual void read(mlir::ModuleOp, PlanSettings &) const = 0;

  /// Returns the method of the parameters that name none, if it has a say.
  virtual std::optional<SyncMethod> defaultMethod(const PlanSettings &,
                                                  mlir::ModuleOp) const {
    return std::nullopt;
  }
  /// Reports what was asked for in vain, once all parameters have a method.
  virtual mlir::LogicalResult verifyEffect(const PlanSettings &,
                                           mlir::ModuleOp) const = 0;

  /// Separates the ranks to which it gives different programs.
  virtual void divideRanks(const RankDivision &) const = 0;

protected:
  /// Warns that `flag` changes nothing if each stage has a single rank.
  static void warnOfSingleRanks(mlir::ModuleOp module, llvm::StringRef flag);
};

const SyncScheme &serverScheme();
const SyncScheme &zeroScheme();
const SyncScheme &replicaScheme();

/// A scheme may rely on what those before it have written.
inline std::array<const SyncScheme *, 3> syncSchemes() {
  return {&serverScheme(), &zeroScheme(), &replicaScheme()};
}

/// Starts an error about an option, which has no place in the model.
inline mlir::InFlightDiagnostic optionError(mlir::MLIRContext *context) {
  return mlir::emitError(mlir::UnknownLoc::get(context));
}

/// Refuses `what` if the pipeline ranks differ in width.
llvm::Error needEqualWidths(const PlanSettings &settings, llvm::StringRef what);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_SYNCSCHEMES_H
