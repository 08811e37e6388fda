//===- RuleText.cpp - The text of training flags --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/RuleText.h"
#include "dialects/Partita/Losses.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Path.h"
#include <cmath>
#include <set>

using namespace mlir;

namespace partita {

std::string GroupRule::parse(StringRef text,
                             std::vector<const nn::Optimizer *> &inUse) {
  StringRef settings;
  // Names of initializers may contain colons.
  std::tie(pattern, settings) = text.rsplit(':');
  bool isValid = !pattern.empty();
  for (StringRef setting : llvm::split(settings, ',')) {
    auto [key, value] = setting.split('=');
    std::string name = llvm::join(llvm::split(key.trim(), '-'), "_");
    if (name != "optimizer") {
      isValid &= !value.trim().getAsDouble(values[name]);
      continue;
    }
    optimizer = nn::findOptimizer(value.trim());
    if (!optimizer)
      return "optimizer=" + nn::optimizerNames();
    if (optimizer->kernel() == "nn.adam" &&
        optimizer->quantizesMoments != inUse[0]->quantizesMoments)
      return "8 bits for all moments of Adam or for none, as --optimizer says";
    if (!llvm::is_contained(inUse, optimizer))
      inUse.push_back(optimizer);
  }
  nn::Hyperparameters known;
  for (const nn::Optimizer *each :
       optimizer ? llvm::ArrayRef(optimizer) : llvm::ArrayRef(inUse))
    known.merge(each->withDefaults({}));
  if (!optimizer && !inUse[0]->partner.empty())
    known.merge(nn::findOptimizer(inUse[0]->partner)->withDefaults({}));
  for (const auto &each : values)
    isValid &= known.count(each.first) > 0;
  if (isValid)
    return "";
  return "PATTERN:NAME=X,... such as '*.bias:weight_decay=0'; " +
         (optimizer ? optimizer : inUse[0])->name.str() + " has " +
         llvm::join(llvm::make_first_range(known), ", ");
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

bool isLossFile(StringRef loss) { return loss.ends_with_insensitive(".onnx"); }

std::string TermRule::parse(StringRef text) {
  if (isLossFile(text)) {
    *this = {llvm::sys::path::filename(text), kMean, text};
    return "";
  }
  std::tie(tensor, text) = text.rsplit('=');
  StringRef number;
  std::tie(kind, number) = text.split(':');
  bool hasWeight =
      kind == text || (!number.getAsDouble(weight) && weight >= 0 &&
                       std::isfinite(float(weight)));
  if (!tensor.empty() && hasWeight &&
      llvm::is_contained<StringRef>(
          {"cross_entropy", "bce", "mse", "l1", "huber", kMean}, kind))
    return "";
  return "TENSOR=KIND or TENSOR=KIND:WEIGHT, such as boxes=l1:0.5, with the "
         "kind cross_entropy, bce, mse, l1, huber or mean and a weight not "
         "below 0";
}

SmallVector<TermRule> parseTerms(ArrayRef<std::string> texts) {
  SmallVector<TermRule> rules;
  for (StringRef text : texts)
    if (TermRule rule; rule.parse(text).empty())
      rules.push_back(rule);
  return rules;
}

std::string checkTerms(ArrayRef<std::string> texts) {
  std::set<std::pair<StringRef, StringRef>> seen;
  double weights = 0;
  for (const std::string &text : texts) {
    TermRule rule;
    if (std::string expected = rule.parse(text); !expected.empty())
      return (Twine("--loss: found '") + text + "', expected " + expected)
          .str();
    if (!seen.emplace(rule.tensor, rule.kind).second)
      return "--loss '" + text +
             "' repeats the name of an earlier term; give each once";
    weights += rule.weight;
  }
  return texts.empty() || weights > 0 ? ""
                                      : "all terms of --loss have the weight "
                                        "0, so the loss is always 0; raise one";
}

bool isLossName(StringRef loss) {
  return takesClassLabels(loss) ||
         llvm::is_contained<StringRef>({"dpo", "bce", "mse", "l1", "huber"},
                                       loss) ||
         loss.starts_with("output:");
}

bool takesClassLabels(StringRef loss) { return isCrossEntropy(loss); }

} // namespace partita
