//===- Masking.cpp - Masked language modelling ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Masking.h"

#include "data/FileNames.h"
#include "data/Purposes.h"
#include "data/Sequences.h"
#include "io/ArrayView.h"
#include "io/File.h"
#include "io/Json.h"
#include "partita/philox.h"
#include "text/Quantity.h"
#include "text/Spelling.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cmath>
#include <filesystem>

using namespace partita;

namespace {

/// The ignore index of a model whose own loss names none.
constexpr std::int64_t kUsualIgnoreIndex = -100;

/// One sample as the model sees it, and its labels.
struct MaskedSample {
  std::vector<double> tokens, labels;
};

class Masker {
public:
  Masker(const DataRequest &request, const Masking &masking,
         std::unique_ptr<SampleSource> text, Sequences attention)
      : masking(masking), text(std::move(text)), attention(attention),
        seed(request.seed),
        purpose(request.trains ? kPurposeOfTrainingMasks
                               : kPurposeOfEvaluationMasks) {}

  std::int64_t samples() const { return text->samples(); }

  MaskedSample mask(std::int64_t id) const {
    const Tensor &tensor = masking.tokens->tensor;
    std::int64_t length = tensor.dims[1];
    auto ignored = masking.labels->ignoreIndex.value_or(kUsualIgnoreIndex);
    MaskedSample sample{Sequences{text.get(), tensor.type}.read(id, 0, length),
                        std::vector<double>(length, double(ignored))};
    std::vector<std::int64_t> places = candidatesOf(sample.tokens, id);
    auto left = std::int64_t(places.size());
    auto wanted = std::max<std::int64_t>(
        std::llrint(masking.probability * double(left)), 1);
    // This is selection sampling, under which all subsets are equally likely.
    for (std::int64_t place : places) {
      Random4 random = philox(seed, purpose, place, id);
      if (below(left--, random.word[0]) >= wanted)
        continue;
      --wanted;
      double &token = sample.tokens[place];
      sample.labels[place] = token;
      // Of ten chosen tokens, eight are masked, one is replaced and one stays.
      if (std::int64_t tenth = below(10, random.word[1]); tenth < 8)
        token = double(masking.maskToken);
      else if (tenth == 8)
        token = double(below(masking.vocabulary, random.word[2]));
    }
    return sample;
  }

private:
  static std::int64_t below(std::int64_t end, std::uint32_t word) {
    return std::int64_t(std::uint64_t(end) * word >> 32);
  }

  /// Returns the positions that hold neither padding nor a special token.
  std::vector<std::int64_t> candidatesOf(const std::vector<double> &tokens,
                                         std::int64_t id) const {
    auto length = std::int64_t(tokens.size());
    std::vector<double> attends = attention.read(id, 0, length);
    const std::vector<std::int64_t> &special = masking.specialTokens;
    std::vector<std::int64_t> places;
    for (std::int64_t place = 0; place < length; ++place) {
      std::int64_t token = std::llrint(tokens[place]);
      if ((attention.source && attends[place] == 0) ||
          std::binary_search(special.begin(), special.end(), token))
        continue;
      if (std::int64_t limit = masking.labels->limit;
          token < 0 || (limit > 0 && token >= limit))
        throw Error("sample " + std::to_string(id % samples()) + " beside '" +
                    masking.path + "' has the token " + std::to_string(token) +
                    ", which the model does not predict");
      places.push_back(place);
    }
    return places;
  }

  Masking masking;
  std::unique_ptr<SampleSource> text;
  Sequences attention;
  std::uint64_t seed;
  std::uint32_t purpose;
};

/// Gives either the tokens or the labels of masked samples.
class MaskedSource final : public SampleSource {
public:
  MaskedSource(std::shared_ptr<const Masker> masker,
               std::vector<double> MaskedSample::*member, DType type)
      : masker(std::move(masker)), member(member), type(type) {}

  std::int64_t samples() const override { return masker->samples(); }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    for (std::int64_t id : ids) {
      MaskedSample sample = masker->mask(id);
      viewOf(sample.*member).read(tile.start[1], tile.size[1], type, out);
      out += tile.size[1] * sizeOf(type);
    }
  }

private:
  std::shared_ptr<const Masker> masker;
  std::vector<double> MaskedSample::*member;
  DType type;
};

/// Returns the input that takes a label for each token. Throws `Error` if the
/// program has none.
const Input &tokenLabelsOf(const Program &program, const Input &tokens,
                           const std::string &path) {
  for (const Input &input : program.inputs)
    if (isTarget(program, input) && !isNextTokens(program, input) &&
        input.tensor.dims == tokens.tensor.dims)
      return input;
  throw Error("'" + path +
              "' asks for masked language modelling, which this program does "
              "not do; compile with --loss cross_entropy --class-axis -1, or "
              "remove the file");
}

void readMasking(Masking &masking) {
  const std::string &path = masking.path;
  Json json;
  if (auto error = parseJson(standardJson(MappedFile(path).text()), json))
    throw Error(path + ":" + error->str());
  auto refuse = [&](const std::string &key, const std::string &expected) {
    throw Error("'" + path + "': found " +
                dumpJson(memberOf(json, key)).substr(0, 60) + " under '" + key +
                "', expected " + expected);
  };
  std::int64_t most = INT32_MAX;
  for (const Input *input : {masking.tokens, masking.labels})
    if (input->limit > 0)
      most = std::min(most, input->limit);
  auto integer = [&](const char *key, std::int64_t low, std::int64_t high) {
    std::int64_t value = integerOf(memberOf(json, key)).value_or(-1);
    if (value < low || value > high)
      refuse(key, std::to_string(low) + " to " + std::to_string(high) +
                      " for this model");
    return value;
  };
  masking.maskToken = integer("mask_token_id", 0, most - 1);
  masking.vocabulary = integer("vocab_size", 1, most);
  const Json &probability = memberOf(json, "probability");
  masking.probability = probability.is_number() ? probability.get<double>() : 0;
  if (masking.probability <= 0 || masking.probability > 1)
    refuse("probability", "a number above 0 and at most 1");
  const Json &special = memberOf(json, "special_token_ids");
  auto isToken = [](const Json &token) { return integerOf(token).has_value(); };
  if (!special.is_array() ||
      !std::all_of(special.begin(), special.end(), isToken))
    refuse("special_token_ids", "a list of whole numbers");
  masking.specialTokens = special.get<std::vector<std::int64_t>>();
  std::sort(masking.specialTokens.begin(), masking.specialTokens.end());
}

} // namespace

std::optional<Masking> partita::findMasking(const DataRequest &request,
                                            const Input &tokens,
                                            const std::string &tokenFile) {
  Masking masking;
  masking.path =
      std::filesystem::path(tokenFile).replace_filename(kMaskingFile);
  if (!fileExists(masking.path))
    masking.path = joinPath(request.path(), kMaskingFile);
  if (!fileExists(masking.path))
    return std::nullopt;
  masking.tokens = &tokens;
  masking.labels = &tokenLabelsOf(request.program, tokens, masking.path);
  readMasking(masking);
  return masking;
}

void partita::applyMasking(const DataRequest &request, const Masking &masking,
                           DataSet &data) {
  const Program &program = request.program;
  auto sourceOf = [&](const Input *input) -> std::unique_ptr<SampleSource> & {
    return data.sources[input - program.inputs.data()];
  };
  auto masker = std::make_shared<const Masker>(
      request, masking, std::move(sourceOf(masking.tokens)),
      sequencesOf(program, data, kAttentionMask));
  sourceOf(masking.tokens) = std::make_unique<MaskedSource>(
      masker, &MaskedSample::tokens, masking.tokens->tensor.type);
  sourceOf(masking.labels) = std::make_unique<MaskedSource>(
      masker, &MaskedSample::labels, masking.labels->tensor.type);
  data.arrays.push_back({openRawFile(masking.path)});
}
