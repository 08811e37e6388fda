//===- RuleText.h - The text of training flags ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each parser returns what it expected instead, or "". Rules view the text.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_RULETEXT_H
#define PARTITA_PASSES_TRAIN_RULETEXT_H

#include "dialects/NN/Optimizers/Optimizer.h"

namespace partita {

/// PATTERN:NAME=X,NAME=X...
struct GroupRule {
  llvm::StringRef pattern;
  nn::Hyperparameters values;
  /// This is null unless the rule has optimizer=NAME.
  const nn::Optimizer *optimizer = nullptr;

  /// `inUse` has that of --optimizer and those of earlier rules, and gets this
  /// rule's.
  std::string parse(llvm::StringRef text,
                    std::vector<const nn::Optimizer *> &inUse);
};

/// PATTERN=RANK, or all-linear alone
struct AdapterRule {
  /// PEFT's name for all linear layers but output heads, and its default rank.
  static constexpr llvm::StringLiteral kAllLinear = "all-linear";
  static constexpr int64_t kDefaultRank = 8;
  static constexpr int64_t kMaxRank = 65536;

  llvm::StringRef pattern;
  int64_t rank = 0;

  std::string parse(llvm::StringRef text);
};

/// RATE or PATTERN=RATE
struct DropoutRule {
  llvm::StringRef pattern;
  double rate = 0;

  std::string parse(llvm::StringRef text);
};

/// TENSOR=KIND, TENSOR=KIND:WEIGHT or FILE.onnx
struct TermRule {
  /// The tensor of this kind is a loss already.
  static constexpr llvm::StringLiteral kMean = "mean";

  /// The loss of a file is the result that has the file's name.
  llvm::StringRef tensor, kind, file;
  double weight = 1;

  std::string parse(llvm::StringRef text);
};

bool isLossFile(llvm::StringRef loss);
inline bool isLossTerm(llvm::StringRef loss) {
  return TermRule().parse(loss).empty();
}
/// Leaves out the texts that are no terms.
llvm::SmallVector<TermRule> parseTerms(llvm::ArrayRef<std::string> texts);
/// Returns what is wrong with the terms taken together, or "".
std::string checkTerms(llvm::ArrayRef<std::string> texts);

/// The built-in losses, and output:NAME.
inline constexpr llvm::StringLiteral kLossNames =
    "cross_entropy, causal_lm, dpo, bce, mse, l1, huber or output:NAME";
bool isLossName(llvm::StringRef loss);
bool takesClassLabels(llvm::StringRef loss);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_RULETEXT_H
