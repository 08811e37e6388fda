//===- LabelRules.cpp - Labels as the kernels of a loss take them ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/LabelRules.h"

#include "io/Settings.h"

#include <algorithm>
#include <cmath>

using namespace partita;

bool partita::takesPackedRows(const Program &program) {
  auto takes = [&](const char *name) {
    return std::any_of(
        program.inputs.begin(), program.inputs.end(),
        [&](const Input &input) { return input.tensor.name == name; });
  };
  return takes(kSampleLengths) && takes(kPositions);
}

const Input *partita::ignorableLabels(const Program &program) {
  for (const Input &input : program.inputs)
    if (input.isLabel && input.ignoreIndex && input.tensor.type == DType::i64)
      return hasLossTerms(program) ? nullptr : &input;
  return nullptr;
}

double partita::weightOfLabels(const Program &program,
                               const std::vector<std::int64_t> &labels) {
  if (program.classWeights.empty())
    return double(std::int64_t(labels.size()) -
                  std::count(labels.begin(), labels.end(), kIgnoredLabel));
  double weight = 0;
  for (std::int64_t label : labels)
    weight += label == kIgnoredLabel ? 0 : program.classWeights[label];
  return weight;
}

void partita::labelNextTokens(const Input &labels,
                              const std::vector<double> &next,
                              const std::vector<double> &attends,
                              std::span<std::int64_t> row, std::int64_t sample,
                              const std::string &data) {
  std::ranges::fill(row, kIgnoredLabel);
  for (std::size_t i = 0; i < next.size(); ++i) {
    const std::int64_t token = std::llrint(next[i]);
    if ((!attends.empty() && attends[i] == 0) || token == labels.ignoreIndex)
      continue;
    if (token < 0 || token >= labels.limit)
      throw Error("sample " + std::to_string(sample) + " of " + data +
                  " has the token " + std::to_string(token) +
                  ", expected 0 to " + std::to_string(labels.limit - 1) +
                  ", which the model predicts");
    row[i] = token;
  }
}
