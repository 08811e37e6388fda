//===- Index.cpp - The index of a checkpoint ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Index.h"

#include "base/Routes.h"
#include "io/Digest.h"
#include "io/File.h"
#include "io/Json.h"

#include <nlohmann/json.hpp>
#define XXH_INLINE_ALL
#include <xxhash.h>

using namespace partita;

static constexpr const char *kFormat = "partita-checkpoint";
static constexpr std::int64_t kVersion = 1;
static constexpr JsonLimits kIndexLimits = {8, 1 << 16};
/// Sums of counts stay far from overflow.
static constexpr std::int64_t kLargestCount = std::int64_t(1) << 53;

struct Checksummer::State {
  XXH3_state_t hash{};
  std::int64_t bytes = 0;
};

Checksummer::Checksummer() : state(std::make_unique<State>()) {
  XXH3_64bits_reset(&state->hash);
}

Checksummer::~Checksummer() = default;

void Checksummer::add(const void *data, std::size_t bytes) {
  XXH3_64bits_update(&state->hash, data, bytes);
  state->bytes += static_cast<std::int64_t>(bytes);
}

FileChecksum Checksummer::result() const {
  return {state->bytes, hexOf(XXH3_64bits_digest(&state->hash))};
}

FileChecksum partita::checksumOfFile(const std::string &path) {
  constexpr std::size_t kWindow = 8 << 20;
  MappedFile file(path);
  Checksummer sum;
  for (std::size_t at = 0; at < file.size(); at += kWindow) {
    sum.add(file.data() + at, std::min(kWindow, file.size() - at));
    file.evict();
  }
  return sum.result();
}

std::vector<std::string> CheckpointIndex::tensorFiles() const {
  if (isRescue)
    return {};
  std::vector<std::string> names(kTensorFiles.begin(), kTensorFiles.end());
  if (hasReplicas())
    names.emplace_back(kReplicasFile);
  return names;
}

/// Of everything but the checksum itself, whatever the white space.
static std::string checksumOfIndex(Json index) {
  index.erase("checksum");
  std::string text = dumpJson(index);
  return hexOf(XXH3_64bits(text.data(), text.size()));
}

std::string partita::dumpCheckpointIndex(const CheckpointIndex &index) {
  const RunState &state = index.state;
  Json root = {{"format", kFormat},
               {"version", kVersion},
               {"model", index.model},
               {"optimizer", index.optimizer},
               {"batch", index.batch},
               {"samples", index.samples},
               {"step", state.step},
               {"updates", state.updates},
               {"epoch", state.position.epoch},
               {"sample", state.position.sample},
               {"seconds", state.seconds},
               {"options", index.options}};
  if (state.bestValue)
    root["best_eval_loss"] = *state.bestValue;
  if (state.bestStep > 0 || state.staleEvaluations > 0)
    root["best"] = {{"step", state.bestStep},
                    {"evaluations_since", state.staleEvaluations}};
  if (const PlateauState &plateau = state.plateau; plateau.best)
    root["plateau"] = {{"best", *plateau.best},
                       {"bad_evaluations", plateau.badEvaluations},
                       {"cooldown", plateau.cooldown},
                       {"reductions", plateau.reductions}};
  if (const auto &first = state.firstEvaluation) {
    Json &figures =
        root["first_evaluation"] = {{"loss", first->loss},
                                    {"classifier", first->isClassifier},
                                    {"digest", first->digest}};
    if (first->accuracy)
      figures["accuracy"] = *first->accuracy;
    if (first->dice)
      figures["dice"] = *first->dice;
  }
  if (state.owesEvaluation || state.owesInspection)
    root["owes"] = {{"evaluation", state.owesEvaluation},
                    {"epoch_end", state.owesInspection}};
  if (state.endedBefore > 0)
    root["ended_before"] = state.endedBefore;
  if (!state.hasWholeBatches)
    root["short_batches"] = true;
  if (!state.drawn.empty())
    root["own_data"] = {{"epoch", state.samplesOfEpoch},
                        {"drawn", state.drawn}};
  if (index.isRescue)
    root["rescue"] = true;
  if (!state.engines.empty())
    root["engines"] = state.engines;
  const RunIdentity &identity = index.identity;
  if (identity.lr)
    root["identity"] = {{"lr", *identity.lr},
                        {"settings", identity.settings},
                        {"model_weights", identity.modelWeights},
                        {"start_weights", identity.startWeights},
                        {"data", identity.data},
                        {"evaluation", identity.evaluation},
                        {"revision", identity.revision}};
  if (index.hasReplicas())
    root["gossip"] = {{"plan", index.gossipPlan},
                      {"updates", state.updatesOfReplicas}};
  auto jsonOf = [](const FileChecksum &file) {
    return Json{{"bytes", file.bytes}, {"xxh3", file.hash}};
  };
  for (const std::vector<FileChecksum> &replica : state.siteFiles) {
    Json &files = root["sites"].emplace_back(Json::array());
    for (const FileChecksum &file : replica)
      files.push_back(jsonOf(file));
  }
  for (const auto &[name, file] : index.files)
    root["files"][name] = jsonOf(file);
  root["checksum"] = checksumOfIndex(root);
  return dumpJson(root, 2) + '\n';
}

CheckpointIndex partita::parseCheckpointIndex(std::string_view text,
                                              const std::string &path) {
  Json root;
  if (auto error = parseJson(text, root, kIndexLimits))
    throw Error(path + ":" + error->str());
  auto lacks = [&](const std::string &key, const char *what) {
    return Error("'" + path + "': expected " + what + " as " + dumpJson(key));
  };
  auto countOf = [&](const Json &found, const char *key) {
    std::int64_t value = integerOf(found).value_or(-1);
    if (value < 0 || value > kLargestCount)
      throw lacks(key, "a whole number from 0 to 2^53");
    return value;
  };
  auto count = [&](const Json &object, const char *key) {
    return countOf(memberOf(object, key), key);
  };
  auto string = [&](const Json &object, const std::string &key) {
    if (!memberOf(object, key).is_string())
      throw lacks(key, "a string");
    return memberOf(object, key).get<std::string>();
  };
  auto strings = [&](const Json &object) {
    RunIdentity::Texts texts;
    for (const auto &each : object.items())
      texts[each.key()] = string(object, each.key());
    return texts;
  };
  auto number = [&](const Json &object, const char *key) {
    if (!memberOf(object, key).is_number())
      throw lacks(key, "a number");
    return memberOf(object, key).get<double>();
  };
  if (string(root, "format") != kFormat)
    throw lacks("format", kFormat);
  bool isIntact = string(root, "checksum") == checksumOfIndex(root);
  if (std::int64_t version = count(root, "version"); version != kVersion) {
    std::string message = "'" + path + "' has format version " +
                          std::to_string(version) + ", expected " +
                          std::to_string(kVersion);
    if (isIntact)
      throw NewerFormat(message + "; resume it with the Partita that wrote it");
    throw Error(message);
  }

  CheckpointIndex index;
  index.model = string(root, "model");
  index.optimizer = string(root, "optimizer");
  index.batch = count(root, "batch");
  index.samples = count(root, "samples");
  index.state.step = count(root, "step");
  index.state.updates = count(root, "updates");
  index.state.position = {count(root, "epoch"), count(root, "sample")};
  if (index.state.position.epoch > kLargestCount / (index.samples + 1))
    throw lacks("epoch", "at most 2^53 / samples");
  index.state.seconds = number(root, "seconds");
  if (root.contains("best_eval_loss"))
    index.state.bestValue = number(root, "best_eval_loss");
  if (root.contains("best")) {
    index.state.bestStep = count(root["best"], "step");
    index.state.staleEvaluations = count(root["best"], "evaluations_since");
  }
  if (const Json &plateau = memberOf(root, "plateau"); !plateau.is_null())
    index.state.plateau = {
        number(plateau, "best"), count(plateau, "bad_evaluations"),
        count(plateau, "cooldown"), count(plateau, "reductions")};
  if (const Json &figures = memberOf(root, "first_evaluation");
      !figures.is_null()) {
    EvaluationSummary &first = index.state.firstEvaluation.emplace();
    first.loss = number(figures, "loss");
    first.isClassifier = memberOf(figures, "classifier") == true;
    first.digest = string(figures, "digest");
    if (figures.contains("accuracy"))
      first.accuracy = number(figures, "accuracy");
    if (figures.contains("dice"))
      first.dice = number(figures, "dice");
  }
  if (root.contains("ended_before"))
    index.state.endedBefore = count(root, "ended_before");
  index.state.hasWholeBatches = !root.contains("short_batches");
  const Json &owed = memberOf(root, "owes");
  index.state.owesEvaluation = memberOf(owed, "evaluation") == true;
  index.state.owesInspection = memberOf(owed, "epoch_end") == true;
  for (const auto &each : memberOf(root, "engines").items())
    index.state.engines[each.key()] = int(std::min<std::int64_t>(
        count(root["engines"], each.key().c_str()), kMostEngineChoices - 1));
  index.options = strings(memberOf(root, "options"));
  if (root.contains("identity")) {
    const Json &identity = memberOf(root, "identity");
    index.identity = {number(identity, "lr"),
                      strings(memberOf(identity, "settings")),
                      string(identity, "model_weights"),
                      string(identity, "start_weights"),
                      strings(memberOf(identity, "data")),
                      string(identity, "evaluation")};
    if (identity.contains("revision"))
      index.identity.revision = count(identity, "revision");
  }
  index.isRescue = root.contains("rescue");
  if (root.contains("own_data")) {
    const Json &own = memberOf(root, "own_data");
    index.state.samplesOfEpoch = count(own, "epoch");
    for (const auto &each : memberOf(own, "drawn").items())
      index.state.drawn[each.key()] = countOf(each.value(), "drawn");
  }
  if (root.contains("gossip")) {
    const Json &gossip = memberOf(root, "gossip");
    index.gossipPlan = string(gossip, "plan");
    for (const Json &updates : memberOf(gossip, "updates"))
      index.state.updatesOfReplicas.push_back(countOf(updates, "updates"));
  }
  auto checksum = [&](const Json &file) {
    return FileChecksum{count(file, "bytes"), string(file, "xxh3")};
  };
  for (const Json &replica : memberOf(root, "sites")) {
    std::vector<FileChecksum> &files = index.state.siteFiles.emplace_back();
    for (const Json &file : replica)
      files.push_back(checksum(file));
  }
  for (const std::string &name : index.tensorFiles())
    index.files[name] = checksum(memberOf(memberOf(root, "files"), name));
  if (!isIntact)
    throw Error("'" + path + "' does not match its checksum");
  return index;
}
