//===- ClassNumbering.cpp - The labels of class directories ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ClassNumbering.h"

#include "data/ClassNames.h"
#include "io/File.h"
#include "io/Json.h"
#include "io/Settings.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <charconv>

using namespace partita;

/// Directories often have "T-shirt_top" for "T-shirt/top", or underscores for
/// spaces.
static std::string spellingOfClass(const std::string &name) {
  std::string plain = plainClassName(name);
  std::replace_if(
      plain.begin(), plain.end(),
      [](char c) { return c == '_' || c == '/' || c == '-'; }, ' ');
  return plain;
}

static std::optional<std::int64_t> numberOfClass(const std::string &name) {
  std::string digits = plainClassName(name);
  const char *end = digits.data() + digits.size();
  std::int64_t number = -1;
  bool isNumber = std::from_chars(digits.data(), end, number).ptr == end;
  return isNumber && number >= 0 ? std::optional(number) : std::nullopt;
}

static NameList namesInNote(const std::string &text) {
  NameList names;
  if (Json list; !parseJson(text, list))
    for (const Json &name : list)
      names.push_back(stringOrEmpty(name));
  return names;
}

/// A loss that the model or a file computes need not tell the classes of its
/// labels. They are then taken to be the columns of the only prediction.
static std::int64_t classCountOf(const Program &program, const Input &labels,
                                 const ImageFolder &tree) {
  const std::vector<Tensor> &outputs = program.predictions;
  if (labels.limit > 0 || isFloating(labels.tensor.type) ||
      outputs.size() != 1 || outputs[0].dims.size() != 2 ||
      outputs[0].dims[1] < std::int64_t(tree.classes().size()))
    return labels.limit;
  return outputs[0].dims[1];
}

ClassNumbering::ClassNumbering(const DataRequest &request, const Input &labels,
                               const ImageFolder &tree)
    : folders(tree.classes()),
      limit(classCountOf(request.program, labels, tree)),
      found("'" + tree.root() + "' has " + std::to_string(folders.size()) +
            " classes (" + quoteNames(folders) + ")") {
  const Program &program = request.program;
  if (limit > 0 && std::int64_t(folders.size()) > limit)
    throw Error(found + ", and the model has " + std::to_string(limit) +
                "; --num-labels " + std::to_string(folders.size()) +
                " gives it a new last layer");
  NameList known = namesInNote(request.options.trainedClasses);
  isTrained = !known.empty();
  if (!isTrained)
    known = namesInNote(settingOf(program, kClassNamesSetting));
  // A list that lacks a class for the background would shift all others.
  if (auto count = std::int64_t(known.size());
      limit > 0 && count > 0 && (isTrained ? count > limit : count != limit))
    known.clear();
  setNames(known);
  bool expectsNewClasses =
      !isTrained && !settingOf(program, "--num-labels").empty();
  if (!request.options.sortsClasses)
    rule = chooseRule(expectsNewClasses);
  if (rule == Rule::order) {
    bool losesMeaning =
        !known.empty() ||
        std::all_of(folders.begin(), folders.end(), numberOfClass);
    if (losesMeaning && limit > 0 && !expectsNewClasses &&
        !request.options.sortsClasses)
      replaced = known.empty() ? "0 to " + std::to_string(limit - 1)
                               : quoteNames(known);
    known = folders;
  }
  // A class without a name is called as in transformers.
  while (std::int64_t(known.size()) < limit)
    known.push_back((rule == Rule::numbers ? "" : "LABEL_") +
                    std::to_string(known.size()));
  setNames(known);
}

void ClassNumbering::setNames(NameList given) {
  classes = std::move(given);
  bySpelling.clear();
  for (std::size_t i = 0; i < classes.size(); ++i)
    bySpelling.emplace(spellingOfClass(classes[i]), i);
}

std::optional<std::int64_t>
ClassNumbering::findName(const std::string &name) const {
  std::vector<std::int64_t> exact, alike;
  for (auto [each, end] = bySpelling.equal_range(spellingOfClass(name));
       each != end; ++each)
    (classes[each->second] == name ? exact : alike).push_back(each->second);
  const std::vector<std::int64_t> &best = exact.empty() ? alike : exact;
  if (best.size() > 1)
    throw Error(found + ", and '" + name + "' names both class " +
                std::to_string(best[0]) + " and class " +
                std::to_string(best[1]) +
                " of the model; name the directories by their numbers");
  return best.empty() ? std::nullopt : std::optional(best[0]);
}

std::optional<std::int64_t>
ClassNumbering::findNumber(const std::string &name) const {
  std::optional<std::int64_t> number = numberOfClass(name);
  // Where the model's names are other numbers, either could be meant.
  if (!number || *number >= limit ||
      (*number < std::int64_t(classes.size()) &&
       numberOfClass(classes[*number]).value_or(*number) != number) ||
      findName(name).value_or(*number) != number)
    return std::nullopt;
  return number;
}

ClassNumbering::Rule ClassNumbering::chooseRule(bool expectsNewClasses) const {
  NameList unnamed, unnumbered;
  for (const std::string &folder : folders) {
    if (!findName(folder))
      unnamed.push_back(folder);
    if (!findNumber(folder))
      unnumbered.push_back(folder);
  }
  if (unnamed.empty())
    return Rule::names;
  if (unnumbered.empty())
    return Rule::numbers;
  std::string advice = "; rename it, or start new classes with --num-labels " +
                       std::to_string(folders.size()) +
                       " or --class-order sorted";
  if (unnamed.size() < folders.size() && !expectsNewClasses)
    throw Error(found + ", of which '" + unnamed[0] +
                "' is none of the model's (" + quoteNames(classes) +
                "), but others are" + advice);
  // A directory for every class may count from 1.
  if (std::int64_t(folders.size()) < limit &&
      unnumbered.size() < folders.size() &&
      std::all_of(folders.begin(), folders.end(), numberOfClass))
    throw Error(found + ", of which '" + unnumbered[0] +
                "' is none of the model's (0 to " + std::to_string(limit - 1) +
                ")" + advice);
  return Rule::order;
}

std::vector<std::int64_t>
ClassNumbering::labelsOf(const ImageFolder &folder) const {
  std::vector<std::int64_t> labels;
  for (const std::string &name : folder.classes()) {
    std::optional<std::int64_t> label = findName(name);
    if (!label && rule != Rule::order)
      label = findNumber(name);
    if (!label)
      throw Error("'" + joinPath(folder.root(), name) +
                  "' is no class of the training data: " + found);
    labels.push_back(*label);
  }
  return labels;
}

bool ClassNumbering::dependsOnMissingClasses() const {
  return rule == Rule::order && std::int64_t(folders.size()) < limit;
}

std::string ClassNumbering::describe() const {
  return found + (std::int64_t(folders.size()) < limit
                      ? ", and the model has " + std::to_string(limit)
                      : "");
}

void ClassNumbering::explain(DataSet &data) const {
  const char *how = rule == Rule::order     ? "they are numbered from 0"
                    : rule == Rule::numbers ? "their names are their numbers"
                    : isTrained
                        ? "they keep the numbers of the earlier training"
                        : "they are numbered as the model names them";
  data.notes.push_back(describe() + "; " + how);
  if (!replaced.empty())
    data.notes.back() += ", and replace the model's (" + replaced + ")";
  if (dependsOnMissingClasses())
    data.notes.back() += "; a new last layer by --num-labels " +
                         std::to_string(folders.size()) +
                         " usually learns new classes faster";
}
