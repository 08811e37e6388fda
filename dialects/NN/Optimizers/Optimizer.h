//===- Optimizer.h - The optimizer interface --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An optimizer is one entry in Optimizers.cpp. Flags, pass options, verifiers,
// state variables and kernels derive from it; docs/internals shows how.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_OPTIMIZERS_OPTIMIZER_H
#define PARTITA_DIALECTS_NN_OPTIMIZERS_OPTIMIZER_H

#include "mlir/IR/BuiltinAttributes.h"
#include <limits>
#include <map>
#include <string>
#include <vector>

namespace partita::nn {

class UpdateFormula;

/// A compile-time constant of an optimizer. The learning rate is not one: the
/// program takes it at run time.
struct Hyperparameter {
  enum Range {
    boolean,
    fraction,
    positive,
    nonNegative,
    nonPositive,
    any,
    count,
    index
  };

  /// As in PyTorch and in the IR: "weight_decay".
  llvm::StringRef name;
  double defaultValue;
  Range range;
  llvm::StringRef help;
  /// A hyperparameter that must be nonzero if this one is.
  llvm::StringRef needs = {};
  double most = std::numeric_limits<double>::infinity();

  /// As a flag or pass option, without dashes in front: "weight-decay".
  std::string flag() const;
};

/// Values by `Hyperparameter::name`; a boolean is 0 or 1.
using Hyperparameters = std::map<std::string, double>;

/// Multiplies the learning rate of a parameter group. Every optimizer takes it
/// without listing it, and the IR leaves it out where it is 1.
inline constexpr Hyperparameter kLrScale{"lr_scale", 1,
                                         Hyperparameter::nonNegative, ""};

/// Numbers the columns of --schedule-table that a parameter group follows.
/// Every optimizer takes it too, and the IR leaves it out where it is 0.
inline constexpr Hyperparameter kSchedule{"schedule", 0, Hyperparameter::index,
                                          ""};

/// Says what an update gets in place of the gradient. A direction depends on a
/// whole tensor, and passes/Directions builds its operations.
enum class Direction { gradient, muon, adafactor };

struct Optimizer {
  /// As in --optimizer NAME.
  llvm::StringRef name;
  std::vector<Hyperparameter> hyperparameters;
  /// Declares the state and computes one element's update.
  void (*define)(UpdateFormula &);
  /// A variant shares the kernel name of optimizer `variantOf`, and is told
  /// from it by the unit attribute `marker`.
  llvm::StringRef variantOf = {}, marker = {};
  /// Whether the moments of large tensors are stored in 8 bits.
  bool quantizesMoments = false;
  Direction direction = Direction::gradient;
  /// If this is set, --optimizer leaves all but hidden matrices to that one.
  llvm::StringRef partner = {};

  bool hasDirection() const { return direction != Direction::gradient; }

  /// The name of its launches and calibration points: "nn.sgd".
  std::string kernel() const;
  /// All its hyperparameters: those that are given, and defaults for the rest.
  Hyperparameters withDefaults(const Hyperparameters &given) const;
  /// Converts to and from the attributes of an update or launch. Attributes of
  /// other names are skipped; one of the wrong type reads as NaN.
  mlir::DictionaryAttr toAttributes(mlir::MLIRContext *context,
                                    const Hyperparameters &given) const;
  Hyperparameters fromAttributes(mlir::DictionaryAttr attributes) const;
  /// What is wrong with these values, or nothing. The message spells names as
  /// command-line flags if `asFlags`.
  std::string check(const Hyperparameters &given, bool asFlags = false) const;
};

/// All optimizers; the first is the default.
llvm::ArrayRef<Optimizer> optimizers();
/// Null if there is none.
const Optimizer *findOptimizer(llvm::StringRef name);
const Optimizer *optimizerOfKernel(llvm::StringRef kernel,
                                   mlir::DictionaryAttr params = {});
/// "sgd, adam or adamw"
std::string optimizerNames();

/// A flag or pass option. Optimizers share those of the same name.
struct HyperparameterFlag {
  std::string name, flag;
  bool isBoolean;
  /// Names the optimizers that take it, and their defaults.
  std::string help;
};
llvm::ArrayRef<HyperparameterFlag> hyperparameterFlags();

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_OPTIMIZERS_OPTIMIZER_H
