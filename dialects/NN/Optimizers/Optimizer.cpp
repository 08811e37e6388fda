//===- Optimizer.cpp - What derives from an optimizer's entry -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Optimizers/Optimizer.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "mlir/IR/Builders.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Format.h"
#include <cmath>

using namespace mlir;

namespace partita::nn {

static std::string numberText(double value) {
  std::string text;
  llvm::raw_string_ostream(text) << llvm::format("%.9g", value);
  return text;
}

static std::string alternatives(ArrayRef<StringRef> names) {
  return llvm::join(names.drop_back(), ", ") +
         (names.size() > 1 ? " or " : "") + names.back().str();
}

/// The optimizers that have a hyperparameter, by its default.
static std::map<double, SmallVector<StringRef>> ownersOf(StringRef name) {
  std::map<double, SmallVector<StringRef>> owners;
  for (const Optimizer &optimizer : optimizers())
    for (const Hyperparameter &each : optimizer.hyperparameters)
      if (each.name == name)
        owners[each.defaultValue].push_back(optimizer.name);
  return owners;
}

/// The optimizers in which a hyperparameter controls a feature of their own: it
/// defaults to zero or counts something. Others only tune what is common.
static SmallVector<StringRef> featureOwnersOf(StringRef name) {
  SmallVector<StringRef> owners;
  for (const Optimizer &optimizer : optimizers())
    for (const Hyperparameter &each : optimizer.hyperparameters)
      if (each.name == name &&
          (each.defaultValue == 0 || each.range == Hyperparameter::count))
        owners.push_back(optimizer.name);
  return owners;
}

/// What is expected in place of `value`; empty if it is in range.
static std::string expectation(Hyperparameter::Range range, double value) {
  switch (range) {
  case Hyperparameter::boolean:
    return value == 0 || value == 1 ? "" : "no value";
  case Hyperparameter::fraction:
    return value >= 0 && value < 1 ? "" : "a number between 0 and 1, below 1";
  case Hyperparameter::positive:
    // Kernels compute in f32, where it must not round to zero.
    return std::isfinite(value) && float(value) > 0 ? "" : "a positive number";
  case Hyperparameter::nonNegative:
    return std::isfinite(value) && value >= 0 ? "" : "a number not below 0";
  case Hyperparameter::nonPositive:
    return std::isfinite(value) && value <= 0 ? "" : "a number not above 0";
  case Hyperparameter::any:
    return std::isfinite(value) ? "" : "a number";
  case Hyperparameter::index:
    return value >= 0 && value <= 1e6 && value == std::floor(value)
               ? ""
               : "an integer from 0 to 1000000";
  case Hyperparameter::count:
    return std::isfinite(value) && value >= 1 && value == std::floor(value)
               ? ""
               : "an integer not below 1";
  }
  llvm_unreachable("unknown range");
}

static std::string flagOf(StringRef name) {
  return llvm::join(llvm::split(name, '_'), "-");
}

static std::vector<Hyperparameter> takenBy(const Optimizer &optimizer,
                                           bool hasLrScale = true) {
  std::vector<Hyperparameter> all = optimizer.hyperparameters;
  if (hasLrScale)
    all.push_back(kLrScale);
  all.push_back(kSchedule);
  return all;
}

std::string Hyperparameter::flag() const { return flagOf(name); }

std::string Optimizer::kernel() const {
  return "nn." + (variantOf.empty() ? name : variantOf).str();
}

Hyperparameters Optimizer::withDefaults(const Hyperparameters &given) const {
  Hyperparameters all;
  for (const Hyperparameter &each : takenBy(*this)) {
    auto it = given.find(each.name.str());
    all[each.name.str()] = it == given.end() ? each.defaultValue : it->second;
  }
  return all;
}

DictionaryAttr Optimizer::toAttributes(MLIRContext *context,
                                       const Hyperparameters &given) const {
  Builder builder(context);
  Hyperparameters values = withDefaults(given);
  NamedAttrList attributes;
  for (const Hyperparameter &each :
       takenBy(*this, values[kLrScale.name.str()] != 1)) {
    double value = values[each.name.str()];
    if ((each.name == kAverage || each.name == kSchedule.name) && value == 0)
      continue;
    if (each.range != Hyperparameter::boolean)
      attributes.set(each.name, builder.getF64FloatAttr(value));
    else if (value != 0)
      attributes.set(each.name, builder.getUnitAttr());
  }
  if (!marker.empty())
    attributes.set(marker, builder.getUnitAttr());
  return attributes.getDictionary(context);
}

Hyperparameters Optimizer::fromAttributes(DictionaryAttr attributes) const {
  Hyperparameters values;
  for (const Hyperparameter &each : takenBy(*this)) {
    Attribute attribute = attributes ? attributes.get(each.name) : Attribute();
    if (!attribute)
      continue;
    auto number = dyn_cast<FloatAttr>(attribute);
    if (each.range == Hyperparameter::boolean)
      values[each.name.str()] = isa<UnitAttr>(attribute) ? 1 : NAN;
    else
      values[each.name.str()] = number ? number.getValueAsDouble() : NAN;
  }
  return values;
}

std::string Optimizer::check(const Hyperparameters &given, bool asFlags) const {
  auto spell = [&](StringRef word) {
    return asFlags ? "--" + flagOf(word) : word.str();
  };
  Hyperparameters values = withDefaults(given);
  // A feature must not be dropped silently.
  for (const auto &[key, value] : given)
    if (value != 0 && !values.count(key) && !featureOwnersOf(key).empty())
      return spell(key) + " belongs to " + spell("optimizer") + " " +
             alternatives(featureOwnersOf(key)) + ", not to " + name.str();
  for (const Hyperparameter &each : takenBy(*this)) {
    double value = values[each.name.str()];
    std::string expected = expectation(each.range, value);
    if (!expected.empty())
      return (asFlags ? "option " : "") + spell(each.name) + ": found '" +
             numberText(value) + "', expected " + expected;
    if (value != 0 && !each.needs.empty() && values[each.needs.str()] == 0)
      return spell(each.name) + " needs " + spell(each.needs) + " above 0";
    if (value > each.most)
      return spell(each.name) + " is at most " + numberText(each.most);
  }
  return {};
}

const Optimizer *findOptimizer(StringRef name) {
  for (const Optimizer &optimizer : optimizers())
    if (optimizer.name == name)
      return &optimizer;
  // No user chooses this one; see kExportOptimizer in NN/IR/Function.h.
  static const Optimizer exporter{"export",
                                  {{kAverage, 0, Hyperparameter::fraction, ""}},
                                  [](UpdateFormula &f) { f.store(f.w, f.g); }};
  return name == exporter.name ? &exporter : nullptr;
}

const Optimizer *optimizerOfKernel(StringRef kernel, DictionaryAttr params) {
  if (!kernel.consume_front("nn."))
    return nullptr;
  for (const Optimizer &each : optimizers())
    if (each.variantOf == kernel && params && params.contains(each.marker))
      return &each;
  return findOptimizer(kernel);
}

std::string optimizerNames() {
  SmallVector<StringRef> names;
  for (const Optimizer &optimizer : optimizers())
    names.push_back(optimizer.name);
  return alternatives(names);
}

static HyperparameterFlag flagFor(const Hyperparameter &each) {
  bool isBoolean = each.range == Hyperparameter::boolean;
  SmallVector<std::string> uses;
  for (const auto &[value, names] : ownersOf(each.name))
    uses.push_back((names.size() == optimizers().size()
                        ? "all optimizers"
                        : llvm::join(names, ", ")) +
                   (isBoolean ? "" : ": default " + numberText(value)));
  return {each.name.str(), each.flag(), isBoolean,
          each.help.str() + " (" + llvm::join(uses, "; ") + ")"};
}

ArrayRef<HyperparameterFlag> hyperparameterFlags() {
  static const auto flags = [] {
    std::vector<HyperparameterFlag> all;
    DenseSet<StringRef> seen;
    for (const Optimizer &optimizer : optimizers())
      for (const Hyperparameter &each : optimizer.hyperparameters)
        if (seen.insert(each.name).second)
          all.push_back(flagFor(each));
    return all;
  }();
  return flags;
}

} // namespace partita::nn
