//===- BestMetric.cpp - The figure that tells the best step ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/metrics/BestMetric.h"

#include "data/FileNames.h"
#include "text/CommandLine.h"

#include <algorithm>
#include <cmath>
#include <regex>

using namespace partita;

std::optional<BestMetric> BestMetric::parse(std::string text) {
  constexpr std::size_t kLongestName = 200;
  std::smatch parts;
  if (text.size() > kLongestName ||
      !std::regex_match(text, parts,
                        std::regex("(?:eval[_/])?([^:]+)(?::(min|max))?")))
    return std::nullopt;
  std::string name = parts[1];
  bool isCost = std::regex_search(
      name,
      std::regex("loss|perplexity|error|(^|_)(r?mse|mae)$", std::regex::icase));
  return BestMetric{name, parts[2].matched ? parts[2] == "max" : !isCost};
}

void BestMetric::addOption(CommandLine &line, const std::string &flag,
                           const std::string &help) {
  line.option(flag, "NAME[:min|max]", help, [this](const std::string &given) {
    std::optional<BestMetric> metric = parse(given);
    *this = metric.value_or(*this);
    return metric ? "" : "a name, perhaps with :min or :max";
  });
}

std::string BestMetric::checkAmong(const std::vector<std::string> &names,
                                   const char *flag) const {
  if (std::count(names.begin(), names.end(), name) > 0)
    return "";
  return flag +
         (": found '" + name + "', expected one of " + quoteNames(names));
}

/// Returns the figures by name. Of two with one name, the first counts.
static std::vector<std::pair<std::string, double>>
figuresOf(const EvaluationResult &result) {
  std::vector<std::pair<std::string, double>> figures = {{"loss", result.loss}};
  for (auto [name, value] : {std::pair("accuracy", result.accuracy),
                             std::pair("perplexity", result.perplexity),
                             std::pair("top_k_accuracy", result.topKAccuracy)})
    if (value)
      figures.emplace_back(name, *value);
  const Scores &scores = result.scores;
  figures.insert(figures.end(), scores.own.begin(), scores.own.end());
  for (auto [name, byClass] :
       {std::pair("dice", &scores.dice), std::pair("iou", &scores.iou)}) {
    if (!byClass->empty())
      figures.emplace_back(name, Scores::meanOf(*byClass));
    if (byClass->size() > 1)
      figures.emplace_back(std::string("foreground_") + name,
                           Scores::meanOf(*byClass, /*first=*/1));
  }
  return figures;
}

double BestMetric::valueIn(const EvaluationResult &result) const {
  for (const auto &[figure, value] : figuresOf(result))
    if (figure == name)
      return value;
  return NAN;
}

bool BestMetric::improves(double value, std::optional<double> best) const {
  return std::isfinite(value) &&
         (!best || (isMaximized ? value > *best : value < *best));
}

std::vector<std::string> BestMetric::namesOf(const Program &program,
                                             std::int64_t topK) {
  EvaluationResult empty;
  if (program.evalCorrect)
    empty.accuracy = 0;
  if (program.evalCrossEntropy)
    empty.perplexity = 0;
  if (topK > 0)
    empty.topKAccuracy = 0;
  empty.scores = ScoreSums(program).scores(/*samples=*/1);
  std::vector<std::string> names;
  for (const auto &figure : figuresOf(empty))
    names.push_back(figure.first);
  return names;
}
