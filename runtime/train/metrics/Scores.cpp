//===- Scores.cpp - The model's own metrics, Dice and IoU -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/metrics/Scores.h"

#include "data/Samples.h"
#include "io/Json.h"
#include "io/Settings.h"
#include "text/EvalSums.h"

#include <cmath>
#include <cstring>
#include <nlohmann/json.hpp>

using namespace partita;

double Scores::meanOf(const std::vector<double> &byClass, std::size_t first) {
  double sum = 0, count = 0;
  for (std::size_t i = first; i < byClass.size(); ++i)
    if (!std::isnan(byClass[i])) {
      sum += byClass[i];
      ++count;
    }
  return sum / count;
}

ScoreSums::ScoreSums(const Program &program) : program(program) {
  for (const Tensor &tensor : program.evalSums)
    columns.emplace_back(elementsOf(sampleDims(tensor.dims)));
}

void ScoreSums::add(std::size_t number, const Tile &tile,
                    const std::vector<float> &values) {
  std::int64_t first = tile.start.size() > 1 ? tile.start[1] : 0;
  std::size_t width = sampleTile(tile).elements();
  for (std::size_t i = 0; i < values.size(); ++i)
    columns[number][first + i % width] += values[i];
}

std::vector<double> ScoreSums::find(const std::string &name) const {
  for (std::size_t i = 0; i < columns.size(); ++i)
    if (program.evalSums[i].name == name)
      return columns[i];
  return {};
}

Scores ScoreSums::finish(World &world, std::int64_t samples) {
  for (std::vector<double> &sum : columns)
    world.sum(sum.data(), int(sum.size()));
  return scores(samples);
}

std::map<std::string, double> partita::termWeightsOf(const Program &program) {
  std::map<std::string, double> weights;
  if (Json json; !parseJson(settingOf(program, kTermWeightsSetting), json))
    for (const auto &each : json.items())
      if (each.value().is_number())
        weights[each.key()] = each.value().get<double>();
  return weights;
}

Scores ScoreSums::scores(std::int64_t samples) const {
  Scores scores;
  const std::map<std::string, double> weights = termWeightsOf(program);
  for (std::size_t i = 0; i < columns.size(); ++i) {
    const std::string &result = program.evalSums[i].name;
    if (!result.starts_with(sums::kMetric))
      continue;
    std::string name = result.substr(std::strlen(sums::kMetric));
    std::vector<double> divisor = find(sums::kDivisor + name);
    double count = divisor.empty() ? double(samples) : divisor[0];
    double value = columns[i][0] / count;
    const auto term = weights.find(name);
    // A single term would only repeat the loss.
    if (term == weights.end() || weights.size() > 1)
      scores.own.emplace_back(name, value);
    // A term whose labels are all ignored adds nothing.
    if (term != weights.end())
      scores.sumOfTerms =
          scores.sumOfTerms.value_or(0) +
          (term->second == 0 || count == 0 ? 0 : term->second * value);
  }
  if (std::vector<double> fractions = find(sums::kFractions);
      !fractions.empty() && fractions[0] > 0)
    return scores;
  std::vector<double> predicted = find(sums::kPredicted),
                      actual = find(sums::kActual),
                      overlap = find(sums::kOverlap);
  for (std::size_t c = 0; c < overlap.size(); ++c) {
    scores.dice.push_back(2 * overlap[c] / (predicted[c] + actual[c]));
    scores.iou.push_back(overlap[c] / (predicted[c] + actual[c] - overlap[c]));
  }
  return scores;
}
