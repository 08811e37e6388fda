//===- LabelRules.h - Labels as the kernels of a loss take them -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_LABELRULES_H
#define PARTITA_RUNTIME_STEP_LABELRULES_H

#include "partita/program.h"

#include <span>

namespace partita {

/// Kernels get this value in place of an ignored label.
inline constexpr std::int64_t kIgnoredLabel = -1;

/// The input or file that is 0 at the padding of a causal language model.
inline constexpr const char *kAttentionMask = "attention_mask";

/// Only packed rows have this array. It gives each token its sample's length.
inline constexpr const char *kSampleLengths = "sample_lengths";

/// In packed rows this input is 0 at padding and at each sample's first token,
/// which the sample before must not predict.
inline constexpr const char *kPositions = "position_ids";

/// Whether the model takes rows that hold several samples.
bool takesPackedRows(const Program &program);

/// The program's labels if the runtime has to count the ignored ones, else
/// null.
const Input *ignorableLabels(const Program &program);

/// Whether an input is the labels of a causal language model. They are computed
/// from their array, which is optional, or else from Program::tokenInput.
inline bool isNextTokens(const Program &program, const Input &input) {
  return input.isLabel && input.ignoreIndex && !program.tokenInput.empty();
}

/// A label weighs 0 in the loss if it is ignored, else 1 or its class's weight.
double weightOfLabels(const Program &program,
                      const std::vector<std::int64_t> &labels);

/// Returns the least value of an input with a limit. Classes begin at 0, and
/// indices may count from the end.
inline std::int64_t leastIndexOf(const Input &input) {
  return input.isLabel || input.ignoreIndex ? 0 : -input.limit;
}

inline bool isIndexOf(const Input &input, std::int64_t value) {
  return (value >= leastIndexOf(input) && value < input.limit) ||
         value == input.ignoreIndex;
}

/// Whether an input holds the targets of binary cross-entropy.
inline bool isBinaryTarget(const Input &input) {
  return input.isLabel && input.tensor.type == DType::f32 && input.limit == 2;
}

/// Fills `row` with the labels of a causal language model. `next` has the token
/// after each position that has one, and `attends` is empty or their mask.
/// Throws `Error` for a token that the model does not predict, and calls the
/// row a sample of `data`.
void labelNextTokens(const Input &labels, const std::vector<double> &next,
                     const std::vector<double> &attends,
                     std::span<std::int64_t> row, std::int64_t sample,
                     const std::string &data);

/// Returns Rank::labelWeight for labels of this mean weight.
inline float labelWeightFor(double mean) {
  return mean > 0 ? static_cast<float>(1 / mean) : 1.0f;
}

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_LABELRULES_H
