//===- HyperparameterOptions.h - An option per hyperparameter ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_HYPERPARAMETEROPTIONS_H
#define PARTITA_PASSES_TRAIN_HYPERPARAMETEROPTIONS_H

#include "dialects/NN/Optimizers/Optimizer.h"
#include "mlir/Pass/Pass.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <cmath>

namespace partita {

/// Adds the hyperparameters of all optimizers to the options of a pass.
class HyperparameterOptions {
public:
  explicit HyperparameterOptions(mlir::Pass &owner) {
    for (const nn::HyperparameterFlag &each : nn::hyperparameterFlags()) {
      llvm::cl::desc help(each.help);
      if (each.isBoolean)
        booleans.try_emplace(each.name, owner, each.flag, help);
      else
        numbers.try_emplace(each.name, owner, each.flag, help);
    }
  }

  /// The values that were given; NaN for text that is not a number.
  nn::Hyperparameters get() const {
    nn::Hyperparameters values;
    for (const auto &[name, option] : booleans)
      if (option.getValue())
        values[name] = 1;
    for (const auto &[name, option] : numbers)
      if (!option.empty() && !llvm::to_float(option.getValue(), values[name]))
        values[name] = NAN;
    return values;
  }

  void set(const nn::Hyperparameters &values) {
    for (const auto &[name, value] : values)
      if (booleans.count(name))
        booleans.at(name) = value != 0;
      else
        numbers.at(name) = llvm::formatv("{0:e16}", value).str();
  }

private:
  std::map<std::string, mlir::Pass::Option<bool>> booleans;
  /// Text, so that empty can stand for the chosen optimizer's default.
  std::map<std::string, mlir::Pass::Option<std::string>> numbers;
};

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_HYPERPARAMETEROPTIONS_H
