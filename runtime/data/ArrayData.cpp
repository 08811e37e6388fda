//===- ArrayData.cpp - A data set of arrays -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ArrayData.h"

#include "data/Description.h"
#include "data/Tokens.h"
#include "io/File.h"
#include "io/Settings.h"
#include "text/PreferenceNames.h"

#include <algorithm>

using namespace partita;

static std::string describeShards(const ArrayShards &shards) {
  return "'" + shards[0].name + "'" +
         (shards.size() > 1 ? " to '" + shards.back().name + "'" : "");
}

/// Returns the input of a loss's terms that the array "labels" can only be
/// meant for, although it has another name, or null.
static const Input *onlyLabelsOfTerms(const Program &program) {
  const Input *found = nullptr;
  for (const Input &input : program.inputs) {
    if (input.tensor.name == "labels" || (found && input.isLabel))
      return nullptr;
    if (input.isLabel)
      found = &input;
  }
  return hasLossTerms(program) ? found : nullptr;
}

ArrayData::ArrayData(const DataRequest &request, DataSet &data)
    : request(request), program(request.program), data(data),
      tokens(tokenInputOf(program)),
      files(request, arrayNames(/*onlyRequired=*/false),
            arrayNames(/*onlyRequired=*/true), data.notes) {
  NameList known;
  for (const Input &input : program.inputs)
    known.push_back(arrayNameOf(program, input));
  for (const auto &[input, array] : request.options.arrayNames)
    if (!std::count(known.begin(), known.end(), input))
      throw Error("--array: found the input '" + input + "', expected one of " +
                  quoteNames(known));
}

std::string ArrayData::arrayOf(const Input &input) const {
  std::string name = arrayNameOf(program, input);
  auto given = request.options.arrayNames.find(name);
  return given == request.options.arrayNames.end() ? name : given->second;
}

NameList ArrayData::arrayNames(bool onlyRequired) const {
  NameList names;
  for (const Input &input : program.inputs)
    if (!onlyRequired || request.needs(input))
      names.push_back(arrayOf(input));
  if (!onlyRequired && onlyLabelsOfTerms(program))
    names.emplace_back("labels");
  if (!onlyRequired && !program.tokenInput.empty())
    names.push_back(kAttentionMask);
  for (const char *name : {kSampleLengths, dpo::kPairs})
    if (!onlyRequired && !std::count(names.begin(), names.end(), name))
      names.push_back(name);
  return names;
}

ArrayShards ArrayData::shardsOf(const Input &input) {
  if (has(input) || !request.needs(input) ||
      request.options.arrayNames.count(arrayNameOf(program, input)))
    return files.open(arrayOf(input));
  if (&input == onlyLabelsOfTerms(program) && files.has("labels"))
    return files.open("labels");
  // An array needs no name where nothing else can be meant.
  bool isOnlyChoice = !isFolder(request.path()) &&
                      files.unnamed().size() == 1 &&
                      arrayNames(/*onlyRequired=*/true).size() == 1;
  if (!isOnlyChoice && &input != tokens)
    return {};
  return files.openUnnamed([&](const ArrayShard &shard) {
    return isOnlyChoice ||
           (shard.view.dims.size() == 1 && !isFloating(shard.view.type));
  });
}

std::unique_ptr<SampleSource> ArrayData::sourceOf(const Input &input,
                                                  const ArrayShards &shards) {
  if (shards.empty()) {
    if (!request.needs(input) && !isNextTokens(program, input))
      return nullptr;
    anyMissing = true;
    const std::string &path = request.path();
    throw Error("'" +
                (isFolder(path) ? joinPath(path, arrayOf(input) + ".npy")
                                : path + ":" + arrayOf(input)) +
                "' is missing, expected " + describeSamples(input.tensor) +
                (input.isLabel && hasLossTerms(program)
                     ? " for a term of --loss, which you may also leave out"
                     : ""));
  }
  auto source = makeArraySource(request, input, shards, data, windows);
  data.arrays.push_back(shards);
  if (counted.empty()) {
    counted = describeShards(shards);
    data.samples = source->samples();
    checkTokenizer(request, shards[0].name);
    if (request.trains)
      readDescription(request, shards[0].name, data);
  } else if (source->samples() != data.samples) {
    throw Error(describeShards(shards) + " has " +
                std::to_string(source->samples()) + " samples, and " + counted +
                " has " + std::to_string(data.samples));
  }
  return source;
}

/// Of models with their own loss, nanoGPT takes shifted "targets". Those that
/// take "labels" may shift them themselves, so these are not made up.
bool ArrayData::takesShiftedTokens(const Input &input) const {
  return (input.isLabel || input.tensor.name == "targets") &&
         input.tensor.dims == tokens->tensor.dims &&
         !isNextTokens(program, input) && !has(input) && !masking;
}

std::unique_ptr<SampleSource> ArrayData::openTokens() {
  ArrayShards shards = shardsOf(*tokens);
  if (!shards.empty() && request.withLabels)
    masking = findMasking(request, *tokens, shards[0].name);
  if (masking && has(*masking->labels)) {
    data.notes.push_back("'" + masking->path +
                         "' is not read, since the data has labels");
    masking.reset();
  }
  if (shards.empty() || shards[0].view.dims.size() != 1)
    return sourceOf(*tokens, shards);
  bool shiftsLabels = std::any_of(
      program.inputs.begin(), program.inputs.end(),
      [&](const Input &input) { return takesShiftedTokens(input); });
  windows = WindowRange{0, shiftsLabels};
  typeRawTokens(shards, *tokens, request.options);
  flatTokens = shards;
  auto source = sourceOf(*tokens, shards);
  data.notes.push_back(
      describeShards(shards) + " is read as " + std::to_string(data.samples) +
      " windows of " + std::to_string(tokens->tensor.dims[1]) + " tokens of " +
      nameOf(shards[0].view.type) +
      (shiftsLabels ? "; the labels are the next tokens" : ""));
  return source;
}

/// True if an array has a label for each token, and ignores some at its start.
static bool ignoresTokens(const ArrayView &array, const Input &labels,
                          bool isFlat) {
  constexpr std::int64_t kMostLabels = 1 << 20;
  if (array.dims.empty() || isFloating(array.type) ||
      sampleDims(array.dims) !=
          (isFlat ? Dims() : sampleDims(labels.tensor.dims)))
    return false;
  std::vector<std::int64_t> values(
      std::min(elementsOf(array.dims), kMostLabels));
  values.resize(array.read(0, std::int64_t(values.size()), DType::i64,
                           reinterpret_cast<std::byte *>(values.data())));
  return labels.ignoreIndex.value_or(0) < 0 &&
         std::count(values.begin(), values.end(), *labels.ignoreIndex) > 0;
}

/// Returns null if the data has no labels for the tokens, which then predict
/// themselves.
std::unique_ptr<SampleSource> ArrayData::openCausalLabels(const Input &labels) {
  ArrayShards shards = files.open(arrayOf(labels));
  bool isNamed = request.options.arrayNames.count(arrayNameOf(program, labels));
  if (shards.empty() && !isNamed) {
    for (const std::string &location : files.unnamed())
      if (namesTargets(location.substr(location.find_last_of("/:") + 1)) &&
          ignoresTokens(files.peek(location).view, labels, windows.has_value()))
        throw Error("'" + location +
                    "' leaves tokens out of the loss, but would not be read; "
                    "take it with --array labels=NAME, or move it away");
    return nullptr;
  }
  if (windows)
    typeRawTokens(shards, *tokens, request.options);
  // One label for each sample is meant for a classifier.
  if (!isNamed && !windows && !shards[0].isRaw &&
      shards[0].view.dims.size() == 1)
    return nullptr;
  return sourceOf(labels, shards);
}

std::unique_ptr<SampleSource> ArrayData::openInput(const Input &input) {
  if (&input == tokens)
    return openTokens();
  if (isNextTokens(program, input))
    return openCausalLabels(input);
  if (masking && &input == masking->labels)
    return nullptr;
  if (windows && takesShiftedTokens(input))
    return makeArraySource(request, input, flatTokens, data, WindowRange{1, 0});
  if (windows && !has(input))
    if (auto constant = makeWindowConstant(input, data.samples))
      return constant;
  ArrayShards shards = shardsOf(input);
  if (windows)
    typeRawTokens(shards, *tokens, request.options);
  return sourceOf(input, shards);
}

/// The attention mask for a causal language model that takes none itself, or
/// null.
std::unique_ptr<SampleSource> ArrayData::openExtraMask() {
  const Input *labels = ignorableLabels(program);
  if (!labels || !isNextTokens(program, *labels))
    return nullptr;
  for (const Input &input : program.inputs)
    if (input.tensor.name == kAttentionMask)
      return nullptr;
  ArrayShards shards = files.open(kAttentionMask);
  return shards.empty() ? nullptr : sourceOf(Input{labels->tensor}, shards);
}

/// Throws `Error` unless both or neither of the model and the data are packed.
void ArrayData::checkPacking() const {
  bool readsLengths = false, readsTokens = tokens != nullptr;
  for (const Input &input : program.inputs) {
    readsLengths |= arrayOf(input) == kSampleLengths;
    readsTokens |= input.tensor.name == "input_ids";
  }
  if (readsLengths && takesPackedRows(program) && !files.has(kSampleLengths))
    throw Error("the model was exported with --pack-samples, and '" +
                request.path() + "' is not packed: it has no array '" +
                kSampleLengths +
                "'; pass --pack-samples to partita-torch tokenize too");
  if (!readsLengths && readsTokens && files.has(kSampleLengths))
    throw Error("'" + request.path() + "' holds packed rows, as its array '" +
                kSampleLengths +
                "' tells, and this model would let their samples attend to "
                "each other; pass --pack-samples to partita-torch export too, "
                "or tokenize without it");
}

/// Throws `Error` unless both or neither of the loss and the data are about
/// preferences.
void ArrayData::checkPreferences() const {
  if (!request.withLabels || program.tokenInput.empty())
    return;
  if (referenceInputOf(program) && !files.has(dpo::kPairs))
    throw Error(
        "--loss dpo needs pairs of a chosen and a rejected answer, and '" +
        request.path() + "' has no array '" + dpo::kPairs +
        "'; make it with partita-torch tokenize --preferences");
  if (!referenceInputOf(program) && files.has(dpo::kPairs) &&
      files.has(kSampleLengths))
    throw Error("'" + request.path() + "' holds preferences, as its array '" +
                dpo::kPairs +
                "' tells, and this loss would also teach the rejected answers; "
                "use --loss dpo");
}

void ArrayData::open() {
  checkPacking();
  checkPreferences();
  // The tokens decide how the others are read.
  std::vector<const Input *> inputs;
  for (const Input &input : program.inputs)
    if (request.wants(input))
      inputs.insert(&input == tokens ? inputs.begin() : inputs.end(), &input);
  std::string complaints;
  for (const Input *input : inputs)
    try {
      data.sources[input - program.inputs.data()] = openInput(*input);
    } catch (const Error &error) {
      complaints +=
          (complaints.empty() ? "" : "; ") + std::string(error.what());
      // The others would only fail with the tokens that they are made of.
      if (input == tokens && windows)
        break;
    }
  if (NameList others = files.unnamed(); anyMissing && !others.empty())
    complaints += "; found " + quoteNames(others) +
                  ": --array INPUT=NAME reads an array of another name";
  if (!complaints.empty())
    throw Error(complaints);
  if (masking)
    applyMasking(request, *masking, data);
  if (request.withLabels)
    prepareLabels(program, data, openExtraMask());
}
