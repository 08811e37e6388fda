//===- Settings.cpp - Options that change the training --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/Settings.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/xxhash.h"

namespace partita {

std::vector<std::string> trainingSettings(const PipelineOptions &options) {
  std::vector<std::string> settings;
  auto add = [&](const llvm::Twine &flag, std::string value) {
    // The weights of thousands of classes would fill the screen.
    constexpr size_t kLongest = 200;
    if (value.size() > kLongest)
      value = "a list with the checksum " +
              llvm::utohexstr(llvm::xxh3_64bits(value), /*LowerCase=*/true);
    if (!value.empty())
      settings.push_back((flag + "=" + value).str());
  };
  auto addNumber = [&](const llvm::Twine &flag, std::optional<double> value,
                       std::optional<double> byDefault = std::nullopt) {
    if (value && value != byDefault)
      add(flag, formatShortest(*value));
  };
  const PipelineOptions defaults;

  add("--loss", options.loss);
  add("--output", options.output);
  addNumber("--class-axis", options.classAxis);
  addNumber("--ignore-index", options.ignoreIndex, -100);
  addNumber("--label-smoothing", options.labelSmoothing, 0);
  add("--class-weights",
      llvm::join(llvm::map_range(options.classWeights, formatShortest), ","));
  addNumber("--huber-delta", options.huberDelta, 1);
  addNumber("--balancing-loss", options.balancingLoss, 0);

  addNumber("--lr", options.lr);
  if (const nn::Optimizer *optimizer = nn::findOptimizer(options.optimizer))
    for (const nn::Hyperparameter &each : optimizer->hyperparameters)
      if (auto given = options.hyperparameters.find(each.name.str());
          given != options.hyperparameters.end())
        addNumber("--" + each.flag(), given->second, each.defaultValue);
  addNumber("--clip-norm", options.clipNorm);

  for (auto [flag, rules] : {std::pair("--group", &options.groups),
                             std::pair("--freeze", &options.freeze),
                             std::pair("--unfreeze", &options.unfreeze),
                             std::pair("--lora", &options.lora),
                             std::pair("--dropout RATE", &options.dropout)})
    add(flag, llvm::join(*rules, " "));
  addNumber("--lora-alpha", options.loraAlpha, 8);
  addNumber("--lora-dropout", options.loraDropout, 0);
  // The other two types hold the same numbers.
  if (options.frozenType == FrozenType::bf16 ||
      options.frozenType == FrozenType::nf4)
    add("--frozen-type", spellingOf(options.frozenType).str());

  if (options.precision != defaults.precision)
    add("--precision", spellingOf(options.precision).str());
  addNumber("--loss-scale", options.lossScale, defaults.lossScale);
  return settings;
}

} // namespace partita
