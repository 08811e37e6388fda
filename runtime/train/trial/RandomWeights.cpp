//===- RandomWeights.cpp - Tells untrained weights by their values --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An untrained model does worse than a constant answer, and --try-first need
// not look for a cause. The matrices of such a model are drawn from a uniform
// or normal distribution around 0. That alone proves little, since a head that
// was tuned briefly still looks so. But a single step of training makes the
// elements of a zero bias differ, and moves some weight out of the range of a
// uniform initialization. So a head counts as untrained only if it also has a
// constant vector, or a matrix that just fills such a range.
//
//===----------------------------------------------------------------------===//

#include "train/trial/RandomWeights.h"

#include "io/Settings.h"

#include <algorithm>
#include <cmath>

using namespace partita;

namespace {

/// The first elements of a variable's start value.
class WeightSample {
public:
  WeightSample(const Job &job, const Variable &variable) {
    constexpr std::int64_t kMostElements = 1 << 14;
    const std::optional<StoredValue> stored = job.values->valueOf(variable);
    if (!stored || stored->array.fourBit)
      return;
    dims = stored->array.dims;
    values.resize(std::min(elementsOf(dims), kMostElements));
    stored->array.read(0, std::int64_t(values.size()), DType::f32,
                       reinterpret_cast<std::byte *>(values.data()));
  }

  bool isVector() const {
    return std::count_if(dims.begin(), dims.end(),
                         [](std::int64_t size) { return size > 1; }) <= 1;
  }

  /// True for equal numbers, such as a new bias or scale.
  bool isFilled() const {
    return values.size() > 1 &&
           std::equal(values.begin() + 1, values.end(), values.begin());
  }

  /// Tests the mean, the skewness and the kurtosis against a normal
  /// distribution around 0, much as Jarque and Bera do. Lighter tails pass,
  /// since a uniform draw has them.
  bool looksRandom() const {
    // The statistic is about chi-squared with three degrees of freedom.
    constexpr double kLimit = 50;
    if (values.size() < 2 || isFilled())
      return true;
    const auto count = double(values.size());
    double moments[5] = {};
    for (const double x : values)
      for (int power = 1; power <= 4; ++power)
        moments[power] += std::pow(x, power) / count;
    const double variance = moments[2],
                 excess = std::max(moments[4] / (variance * variance) - 3, 0.0);
    return count * (moments[1] * moments[1] / variance +
                    moments[3] * moments[3] / (15 * std::pow(variance, 3)) +
                    excess * excess / 24) <
           kLimit;
  }

  /// True if the values just reach the bound of PyTorch's default or of
  /// Glorot's rule. A matrix may be stored transposed.
  bool fillsUniformRange() const {
    if (values.empty() || dims.size() < 2)
      return false;
    float largest = 0;
    for (const float x : values)
      largest = std::max(largest, std::abs(x));
    const auto all = double(elementsOf(dims));
    const double fanIn = all / double(dims[0]), fanOut = all / double(dims[1]);
    const double least = std::max(1 - 8 / double(values.size()), 0.75);
    const double bounds[] = {1 / std::sqrt(fanIn), 1 / std::sqrt(fanOut),
                             std::sqrt(6 / (fanIn + fanOut))};
    return std::any_of(std::begin(bounds), std::end(bounds), [&](double bound) {
      return largest > least * bound && largest < (1 + 1e-6) * bound;
    });
  }

private:
  Dims dims;
  std::vector<float> values;
};

} // namespace

static bool seesUntrainedHead(const Job &job, const ScoredOutput &output) {
  bool isUntrained = false;
  for (const Variable &variable : job.program.variables) {
    if (std::count(output.head.begin(), output.head.end(),
                   variable.tensor.name) == 0)
      continue;
    const WeightSample sample(job, variable);
    if (!sample.looksRandom())
      return false;
    isUntrained |=
        sample.fillsUniformRange() || (sample.isVector() && sample.isFilled());
  }
  return isUntrained;
}

bool partita::hasUntrainedHead(RankContext &run, const ScoredOutput &output) {
  // In a pipeline, only the last stage may have the head's values.
  std::int64_t isUntrained = seesUntrainedHead(run.job, output) ? 1 : 0;
  const RankLog::Doing doing(run.log, Activity::ranks);
  run.world.maximum(&isUntrained, 1);
  return isUntrained != 0;
}

bool partita::triesModel(const RankContext &run) {
  const Options &options = run.job.options;
  const bool hasNewWeights = options.weights.empty() &&
                             !(settingOf(run.program, kNewHeadNote).empty() &&
                               settingOf(run.program, "--init").empty());
  return options.tryFirst != "off" && run.state.step == 0 && !hasNewWeights &&
         !options.data.synthetic;
}
