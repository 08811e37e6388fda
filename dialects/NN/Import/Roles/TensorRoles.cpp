//===- TensorRoles.cpp - Which tensors are trained ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Roles/TensorRoles.h"

#include "dialects/NN/IR/NamePatterns.h"
#include "dialects/NN/Import/Operators/Expr.h"
#include "dialects/NN/Import/Restoration/GraphEditor.h"
#include "dialects/NN/Import/Restoration/TorchMetadata.h"
#include "dialects/NN/Import/Roles/FixedTables.h"

#include "llvm/ADT/SetVector.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {

/// This entry of a nested tensor's metadata holds its name in the whole model.
static constexpr StringLiteral kNestedName = "partita.name";

static RoleGroup groupOf(Evidence evidence) {
  auto sure = [&](StringRef reason) {
    return isWeight(evidence) ? RoleGroup{"weight", "constant", reason}
                              : RoleGroup{"constant", "weight", reason};
  };
  auto doubtful = [&](StringRef reason) {
    RoleGroup group = sure(reason);
    group.isDoubtful = true;
    return group;
  };
  switch (evidence) {
  case Evidence::chosenWeight:
  case Evidence::chosenConstant:
    return sure("chosen by a flag");
  case Evidence::recorded:
    return sure("named by its module");
  case Evidence::matrix:
    return sure("matrix or filter of a layer");
  case Evidence::table:
    return sure("table");
  case Evidence::scaleOrShift:
    return sure("scales or shifts a layer's result");
  case Evidence::token:
    return sure("token or first state");
  case Evidence::separated:
    return {"separate", "tied", "copy of equal values that layers shared"};
  case Evidence::shared:
    return {"weight", "tied",
            "one for several layers, but perhaps merged by accident", true};
  case Evidence::oddNumber:
    return doubtful("single number that looks trained");
  case Evidence::unclear:
    return doubtful("used unlike the weight of a layer");
  case Evidence::filterBank:
    return doubtful("looks like a fixed filter bank");
  case Evidence::frontEnd:
    return doubtful("between the signal and its logarithm or magnitude");
  case Evidence::banded:
    return doubtful("banded, as a filter bank is");
  case Evidence::transform:
    return doubtful("holds a Fourier basis or a window");
  case Evidence::evenlySpaced:
    return doubtful("evenly spaced, as bins or a grid are");
  case Evidence::randomFeatures:
    return doubtful("projects the raw input for a sine");
  case Evidence::statistic:
    return doubtful("used like a running mean or variance");
  case Evidence::grid:
    return doubtful("round numbers after the last layer, as of anchors");
  case Evidence::inputScale:
    return sure("scales or shifts the raw input");
  case Evidence::sine:
    return sure("feeds a sine");
  case Evidence::sinusoids:
    return sure("holds sines of positions");
  case Evidence::bound:
    return sure("bounds a value");
  case Evidence::mask:
    return sure("holds a mask or an infinity");
  case Evidence::number:
    return sure("single number of a formula");
  case Evidence::firstState:
    return sure("first state of zeros");
  case Evidence::neutral:
    return sure("ones or zeros that an operator requires");
  case Evidence::setting:
    return sure("decides a shape or configures an operator");
  case Evidence::besideWeights:
    return sure("Constant node, unlike the matrices of the layers");
  }
  llvm_unreachable("all evidence is handled");
}

RoleRules::RoleRules(const ImportOptions &options) {
  auto patternOf = [](const auto &rule) { return StringRef(rule.first); };
  for (const auto &[pattern, role] :
       lastOfEqualRules(options.roles, patternOf)) {
    if (pattern == kDoubtfulTensors) {
      doubtful = role;
      continue;
    }
    patterns.add(rules.size(), pattern);
    rules.emplace_back(pattern, role);
  }
}

std::optional<TensorRole> RoleRules::roleOf(StringRef name) const {
  SmallVector<size_t> candidates = patterns.candidatesFor(name);
  for (size_t i : reverse(candidates))
    if (matchesNameOrModule(rules[i].first, name))
      return rules[i].second;
  return std::nullopt;
}

SmallVector<StringRef> RoleRules::unusedBy(ArrayRef<std::string> names) const {
  std::vector<bool> isUsed(rules.size());
  for (StringRef name : names)
    for (size_t i : patterns.candidatesFor(name))
      isUsed[i] = isUsed[i] || matchesNameOrModule(rules[i].first, name);
  SmallVector<StringRef> unused;
  for (auto [i, rule] : enumerate(rules))
    if (!isUsed[i])
      unused.push_back(rule.first);
  return unused;
}

static bool isChosenByFlag(Evidence evidence) {
  return evidence == Evidence::chosenWeight ||
         evidence == Evidence::chosenConstant;
}

std::optional<TensorRole> TensorRoles::choiceFor(StringRef name) const {
  std::optional<TensorRole> role = rules.roleOf(name);
  const ModuleTensor *restored = file.restoration.find(name);
  if (!role && restored && !restored->sources.empty())
    return rules.roleOf(restored->sources.front());
  return role;
}

bool TensorRoles::isOfModule(StringRef name) const {
  return file.restoration.isFromPyTorch && file.restoration.find(name) &&
         !file.restoration.separated.contains(name);
}

TensorRoles::TensorRoles(ModelFile &file, const ImportOptions &options)
    : file(file), options(options) {
  // An exporter that names a module's tensors writes none as a Constant node.
  bool hasModule = false;
  auto add = [&](const std::string &name, onnx::TensorProto &tensor,
                 Storage storage) {
    if (!isa_and_present<FloatType>(
            storedTypeOf(file.getContext(), tensor.data_type())) ||
        is_contained(tensor.dims(), 0))
      return;
    hasModule |= isOfModule(name);
    bool isCandidate =
        storage == Storage::initializer ||
        (usesEvidence() &&
         (!hasModule || (storage == Storage::nested && tensor.name() == name)));
    isCandidate &= tensor.dims_size() > 0;
    isCandidate |=
        choiceFor(name).value_or(TensorRole::constant) != TensorRole::constant;
    tensors.insert({name, {&tensor, storage, isCandidate}});
    if (storage != Storage::nested || !isCandidate)
      return;
    onnx::StringStringEntryProto &entry = *tensor.add_metadata_props();
    entry.set_key(kNestedName.str());
    entry.set_value(name);
  };
  forEachStoredTensor(file.getModel(), add);
}

void TensorRoles::admit(OnnxValue &value) const {
  if (!value.tensor)
    return;
  StringRef nested = metadataOf(*value.tensor, kNestedName);
  const auto *found = tensors.find(nested.empty() ? value.name : nested.str());
  if (found == tensors.end())
    return;
  const auto &[name, tensor] = *found;
  if (tensor.isCandidate) {
    value.name = name;
    value.trainable = true;
  } else if (tensor.evidence && !isWeight(*tensor.evidence)) {
    value.trainable = false;
  }
}

void TensorRoles::noteNeeded(Value value) {
  llvm::SetVector<Value> sources;
  sources.insert(value);
  for (size_t i = 0; i < sources.size(); ++i) {
    Operation *op = sources[i].getDefiningOp();
    if (!op || isa<MatmulOp, ConvOp>(op))
      return;
    sources.insert(op->operand_begin(), op->operand_end());
  }
  for (Value source : sources)
    if (auto read = source.getDefiningOp<ReadOp>())
      needed.insert(read.getVariable());
}

bool TensorRoles::foldNeeded() {
  bool isChanged = false;
  for (auto &[name, tensor] : tensors)
    if (usesEvidence() && tensor.isCandidate && needed.contains(name) &&
        !choiceFor(name)) {
      tensor.isCandidate = false;
      tensor.evidence = Evidence::setting;
      isChanged = true;
    }
  return isChanged;
}

/// A TorchScript export names parameters and buffers alike. So that no
/// parameter is frozen in silence, a tensor needs a buffer's name or values to
/// be one.
static Evidence byNameInModule(StringRef name, Evidence byUse) {
  StringRef last = name.substr(name.rfind('.') + 1);
  auto has = [&](ArrayRef<StringRef> parts) {
    return any_of(parts, [&](StringRef part) { return last.contains(part); });
  };
  // GPT-2 calls its mask "bias".
  if (is_contained({Evidence::mask, Evidence::sinusoids, Evidence::grid,
                    Evidence::filterBank},
                   byUse))
    return byUse;
  if (last == "weight" || last == "bias" ||
      (isWeight(byUse) && has({"token", "emb"})))
    return Evidence::recorded;
  // onnxruntime gives its own names to the constants that it merges.
  return isWeight(byUse) || has({"mean", "std", "var", "inv_freq", "ortshared"})
             ? byUse
             : Evidence::unclear;
}

std::optional<Evidence> TensorRoles::judge(const std::string &name,
                                           const TensorUses &uses, Value read,
                                           Purpose purpose) const {
  if (std::optional<TensorRole> role = choiceFor(name))
    return role == TensorRole::constant ? Evidence::chosenConstant
                                        : Evidence::chosenWeight;
  if (!usesEvidence())
    return std::nullopt;
  const Tensor &tensor = tensors.find(name)->second;
  if (purpose == Purpose::fixed)
    return Evidence::setting;

  constexpr int64_t kSample = 1 << 16;
  // A transposed tensor is a linear layer's, and costly to read.
  if (file.isTransposed(*tensor.proto))
    return Evidence::matrix;
  Evidence found = uses.judge(read, floatsOf(file, *tensor.proto, kSample));
  if (file.restoration.separated.contains(name) && found < Evidence::separated)
    return Evidence::separated;
  if (!isOfModule(name) || found < Evidence::separated)
    return found;
  if (found == Evidence::shared)
    return file.restoration.reused.contains(name) ? Evidence::recorded : found;
  return byNameInModule(name, found);
}

void TensorRoles::demoteNodes(ArrayRef<Judged> judged) {
  auto holdsLayers = [&](Storage storage) {
    return any_of(judged, [&](const Judged &each) {
      return each.tensor->storage == storage &&
             each.tensor->evidence == Evidence::matrix;
    });
  };
  if (holdsLayers(Storage::node) ||
      (holdsLayers(Storage::nested) && !holdsLayers(Storage::initializer)))
    return;
  for (const Judged &each : judged)
    if (each.tensor->storage == Storage::node &&
        !isChosenByFlag(*each.tensor->evidence))
      each.tensor->evidence = Evidence::besideWeights;
}

void TensorRoles::demoteFixedTables(Block &forward, const TensorUses &uses,
                                    ArrayRef<Judged> judged) const {
  auto read = [&](StringRef name) -> std::vector<float> {
    constexpr int64_t kSample = 1 << 18;
    const auto *found = tensors.find(name.str());
    if (found == tensors.end())
      return {};
    // A transposed tensor can only be read as a whole.
    const onnx::TensorProto &proto = *found->second.proto;
    if (file.isTransposed(proto) && productOf(dimsOf(proto)) > kSample)
      return {};
    return floatsOf(file, proto, kSample);
  };
  FixedTables tables(forward, uses, read);
  auto found = map_to_vector(judged, [&](const Judged &each) {
    Evidence byUse = *each.tensor->evidence;
    return isWeight(byUse) && !isChosenByFlag(byUse)
               ? tables.judge(each.read, byUse)
               : byUse;
  });
  // A model that consists of such tables has nothing else to learn.
  if (none_of(found, isWeight))
    return;
  for (auto [each, evidence] : zip_equal(judged, found))
    each.tensor->evidence = evidence;
}

Evidence TensorRoles::overruled(const Tensor &tensor) const {
  Evidence found = *tensor.evidence;
  if (options.trainConstants && !isChosenByFlag(found) &&
      (tensor.storage == Storage::initializer
           ? tensor.proto->dims_size() == 0
           : productOf(dimsOf(*tensor.proto)) > 1))
    return Evidence::chosenWeight;
  TensorRole role = rules.roleOfDoubtful().value_or(TensorRole::guessed);
  if (role == TensorRole::guessed || !groupOf(found).isDoubtful)
    return found;
  return role == TensorRole::constant ? Evidence::chosenConstant
                                      : Evidence::chosenWeight;
}

bool TensorRoles::decide(Block &forward, ArrayRef<Variable> variables) {
  TensorUses uses(forward);
  StringMap<ReadOp> reads;
  for (auto read : forward.getOps<ReadOp>())
    reads[read.getVariable()] = read;

  SmallVector<Judged> judged;
  for (auto [variable, purpose] : variables) {
    auto *found = tensors.find(variable.getSymName().str());
    if (found == tensors.end() || variable.getRole() == Role::state ||
        variable->hasAttr(kPackedAsAttr))
      continue;
    auto &[name, tensor] = *found;
    // The frozen statistics of a batch norm have no gradient.
    if (variable.getRole() != Role::parameter &&
        (!choiceFor(name) || any_of(reads[name]->getUses(), [](OpOperand &use) {
          return isa<BatchNormOp>(use.getOwner()) && use.getOperandNumber() > 2;
        })))
      continue;
    if (!tensor.evidence)
      tensor.evidence = judge(name, uses, reads[name], purpose);
    if (tensor.evidence)
      judged.push_back({variable, reads[name], &tensor});
  }
  demoteNodes(judged);

  // An initializer stays a variable, so that weights files can replace it.
  bool mustRepeat = false;
  for (const Judged &each : judged)
    if (Tensor &tensor = *each.tensor; tensor.storage != Storage::initializer &&
                                       !isWeight(*tensor.evidence) &&
                                       !isWeight(overruled(tensor)))
      mustRepeat |= std::exchange(tensor.isCandidate, false);
  if (mustRepeat)
    return true;

  // So does a fixed table, which a run of release 0.3.0 has trained and saved.
  if (usesEvidence())
    demoteFixedTables(forward, uses, judged);
  for (Judged &each : judged) {
    Evidence evidence = overruled(*each.tensor);
    each.tensor->evidence = evidence;
    Role untrained =
        each.variable->hasAttr(kWrittenAttr) ? Role::state : Role::buffer;
    each.variable.setRole(isWeight(evidence) ? Role::parameter : untrained);
  }
  return false;
}

bool TensorRoles::isFiller(const OnnxValue &value, int64_t first,
                           int64_t count) {
  if (!usesEvidence() || file.restoration.isFromPyTorch || !value.tensor ||
      choiceFor(value.name))
    return false;
  std::vector<float> values = floatsOf(file, *value.tensor, first + count);
  bool isZero = llvm::count(ArrayRef(values).take_back(count), 0.0f) == count;
  hasFillers |= isZero;
  return isZero;
}

void TensorRoles::noteFolded(const OnnxValue &value) {
  auto *found = tensors.find(value.name);
  if (found != tensors.end() && !found->second.evidence && value.value &&
      found->second.storage == Storage::initializer && !value.trainable &&
      !file.restoration.untrained.contains(value.name))
    found->second.evidence = Evidence::number;
}

bool TensorRoles::differFromStorage() const {
  return file.restoration.hasOtherSharing || hasFillers ||
         any_of(tensors, [&](const auto &entry) {
           const Tensor &tensor = entry.second;
           bool wasTrained = tensor.storage == Storage::initializer &&
                             tensor.proto->dims_size() > 0;
           return tensor.evidence && !choiceFor(entry.first) &&
                  tensor.evidence != Evidence::chosenConstant &&
                  isWeight(*tensor.evidence) != wasTrained &&
                  (tensor.evidence != Evidence::chosenWeight ||
                   tensor.storage == Storage::nested);
         });
}

void TensorRoles::describe(ImportReport &report, Reporter &reporter) const {
  std::map<Evidence, RoleGroup> groups;
  std::vector<std::string> names;
  for (const auto &[name, tensor] : tensors) {
    names.push_back(name);
    const ModuleTensor *restored = file.restoration.find(name);
    if (restored)
      append_range(names, restored->sources);
    if (!tensor.evidence)
      continue;
    RoleGroup &group =
        groups.try_emplace(*tensor.evidence, groupOf(*tensor.evidence))
            .first->second;
    group.names.push_back(name);
    group.elements += productOf(dimsOf(*tensor.proto));
  }
  for (StringRef pattern : rules.unusedBy(names))
    reporter.error(
        "--role " + quote(pattern) + ": no floating-point tensor matches; " +
        (reporter.showsNextError() ? nearNames("tensors", pattern, names)
                                   : ""));

  for (auto &[evidence, group] : groups) {
    group.isDoubtful &= !rules.roleOfDoubtful();
    report.roles.push_back(group);
    if (evidence == Evidence::separated)
      reporter.finding("layers shared equal tensors, as after an optimiser has "
                       "merged them, and each trains its own: " +
                       quoteSome(group.names) +
                       "; --role PATTERN=tied keeps them shared");
  }
}

} // namespace partita::nn::importer
