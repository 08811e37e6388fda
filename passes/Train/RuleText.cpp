//===- RuleText.cpp - The text of training flags --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/RuleText.h"
#include "dialects/Partita/Losses.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita {

std::string GroupRule::parse(StringRef text, const nn::Optimizer &optimizer) {
  nn::Hyperparameters known = optimizer.withDefaults({});
  StringRef settings;
  // Names of initializers may contain colons.
  std::tie(pattern, settings) = text.rsplit(':');
  for (StringRef setting : llvm::split(settings, ',')) {
    auto [key, number] = setting.split('=');
    std::string name = llvm::join(llvm::split(key.trim(), '-'), "_");
    if (pattern.empty() || !known.count(name) ||
        number.trim().getAsDouble(values[name]))
      return "PATTERN:NAME=X,... such as '*.bias:weight_decay=0'; " +
             optimizer.name.str() + " has " +
             llvm::join(llvm::make_first_range(known), ", ");
  }
  return "";
}

std::string AdapterRule::parse(StringRef text) {
  if (text == kAllLinear) {
    *this = {text, kDefaultRank};
    return "";
  }
  StringRef number;
  std::tie(pattern, number) = text.rsplit('=');
  if (pattern.empty() || number.getAsInteger(10, rank) || rank < 1 ||
      rank > kMaxRank)
    return "PATTERN=RANK with a rank from 1 to " + std::to_string(kMaxRank) +
           ", such as '*q_proj*=8' or all-linear=8";
  return "";
}

std::string DropoutRule::parse(StringRef text) {
  if (text.contains('='))
    std::tie(pattern, text) = text.rsplit('=');
  bool isRate = !text.getAsDouble(rate) && rate >= 0 && rate < 1;
  return isRate ? "" : "[PATTERN=]RATE with a rate from 0 to below 1";
}

bool isLossName(StringRef loss) {
  return takesClassLabels(loss) ||
         llvm::is_contained<StringRef>({"dpo", "bce", "mse", "l1", "huber"},
                                       loss) ||
         loss.starts_with("output:");
}

bool takesClassLabels(StringRef loss) { return isCrossEntropy(loss); }

} // namespace partita
