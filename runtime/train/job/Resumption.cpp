//===- Resumption.cpp - How a run continues a checkpoint ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/Resumption.h"

#include "checkpoint/ReplicaFile.h"
#include "io/File.h"
#include "text/Quantity.h"
#include "train/job/ScheduleTable.h"

#include <set>

using namespace partita;

namespace {

using Texts = RunIdentity::Texts;

std::string valueOf(const Texts &texts, const std::string &name) {
  auto found = texts.find(name);
  if (found == texts.end())
    return "not given";
  return found->second.empty() ? "given" : found->second;
}

bool areKnownToDiffer(const std::string &a, const std::string &b) {
  return !a.empty() && !b.empty() && a != b;
}

bool isOfCentres(const std::string &digest) {
  return digest.rfind(RunIdentity::kOfCentres, 0) == 0;
}

class Comparison {
public:
  Comparison(const Checkpoint &resumed, const CheckpointIndex &now,
             const Options &options)
      : path(resumed.path), before(resumed.index), now(now), options(options) {}

  Resumption run() {
    if (std::string note = noteOnReplicas(before, now); !note.empty())
      result.notes.push_back(note);
    compare("the model", before.model, now.model, /*changesTraining=*/false);
    compare("the batch size", std::to_string(before.batch),
            std::to_string(now.batch));
    compareData();
    for (const auto &each : now.options)
      if (each.first != "--lr" || !before.identity.lr)
        compare(each.first, valueOf(before.options, each.first),
                valueOf(now.options, each.first),
                each.first != "--steps" && each.first != "--epochs");
    if (options.trains()) {
      compareRates();
      noteAdopted();
    }
    compareSettings();
    compareWeights();
    compareBest();
    return std::move(result);
  }

private:
  void compare(const std::string &what, const std::string &was,
               const std::string &is, bool changesTraining = true) {
    if (was == is)
      return;
    result.notes.push_back(what + " was " + was + " in the checkpoint and is " +
                           is + " now");
    if (changesTraining)
      result.changes.push_back(result.notes.back());
  }

  void noteAdopted() {
    std::string flags;
    for (const std::string &word : options.adopted)
      flags += " " + word;
    if (!flags.empty())
      result.notes.push_back("the run keeps" + flags + " from its checkpoint");
  }

  void compareData() {
    if (now.samples == 0)
      return;
    compare("the number of samples", std::to_string(before.samples),
            std::to_string(now.samples));
    std::string inputs;
    for (const auto &[name, digest] : now.identity.data)
      if (auto was = before.identity.data.find(name);
          was != before.identity.data.end() && was->second != digest &&
          isOfCentres(was->second) == isOfCentres(digest))
        inputs += (inputs.empty() ? "'" : ", '") + name + "'";
    if (inputs.empty())
      return;
    result.changes.push_back(
        "the training data differs from the checkpoint's in " + inputs);
    result.notes.push_back(
        result.changes.back() + "; the run goes on at sample " +
        std::to_string(before.state.position.sample) + " of epoch " +
        std::to_string(before.state.position.epoch + 1));
  }

  void compareRates() {
    std::string rate = formatShortest(options.lr);
    bool isFromProgram = now.options.count("--lr") > 0;
    if (before.identity.lr)
      compare("--lr", formatShortest(*before.identity.lr), rate);
    else if (!isFromProgram)
      result.notes.push_back("the checkpoint does not tell the --lr that its "
                             "program was compiled with; it is " +
                             rate + " now");
    std::string compiled = valueOf(now.identity.settings, "--lr");
    if (isFromProgram && before.identity.lr == options.lr &&
        now.identity.settings.count("--lr") > 0 && compiled != rate &&
        compiled != valueOf(before.identity.settings, "--lr"))
      result.warnings.push_back(
          "this program was compiled with --lr " + compiled +
          ", but the run keeps the --lr " + rate +
          " that it was started with; give the program --lr to change it");
  }

  void compareSettings() {
    const Texts &was = before.identity.settings, &is = now.identity.settings;
    if (was.empty() || is.empty())
      return;
    std::set<std::string> names;
    for (const Texts *texts : {&was, &is})
      for (const auto &each : *texts)
        names.insert(each.first);
    names.erase("--lr");
    if (valueOf(was, "graph") != valueOf(is, "graph"))
      result.changes.push_back(
          result.notes.emplace_back("the operators or constants of the model "
                                    "differ from those of the checkpoint's"));
    // The other names describe the model, for which its graph stands.
    for (const std::string &name : names)
      if (name.rfind("--", 0) == 0)
        compare(name, valueOf(was, name), valueOf(is, name));
  }

  void compareWeights() {
    const RunIdentity &was = before.identity, &is = now.identity;
    // A command that resumes need not repeat --weights.
    bool isOwn = options.weights.empty();
    if (isOwn ? is.startWeights == was.startWeights ||
                    !areKnownToDiffer(was.modelWeights, is.modelWeights)
              : !areKnownToDiffer(was.startWeights, is.startWeights))
      return;
    result.changes.push_back(
        (isOwn ? "the model's initial weights"
               : "the weights of '" + options.weights + "'") +
        " are not those that the run of '" + path + "' started from");
    result.warnings.push_back(
        result.changes.back() +
        ", and are not used: the run goes on with the "
        "checkpoint's. To train them, start a new run with another "
        "--checkpoint "
        "(partita train: --run-dir)");
  }

  void compareBest() {
    if (!options.tracksBest() || !before.state.bestValue)
      return;
    std::string reason;
    if (areKnownToDiffer(before.identity.evaluation, now.identity.evaluation))
      reason = "the evaluation data or the loss has changed";
    else if (!options.keepBest.empty() &&
             !fileExists(joinPath(options.keepBest, kParametersFile)))
      reason = "'" + options.keepBest + "' does not have the best parameters";
    result.keepsBest = reason.empty();
    if (!result.keepsBest)
      result.notes.push_back(
          (options.keepBest.empty() ? "--early-stopping" : "--keep-best") +
          (" starts afresh, because " + reason));
  }

  const std::string &path;
  const CheckpointIndex &before, &now;
  const Options &options;
  Resumption result;
};

} // namespace

void partita::continueOptions(Options &options, const CheckpointIndex &before,
                              const Program &program) {
  adoptRecipe(options, before.options, program);
  // Such a run leaves out the rest of an epoch anyway, so this is no change.
  if (before.state.hasWholeBatches)
    options.recipe.erase("--drop-last");
  if (options.trains() && options.schedule.table.empty() &&
      before.identity.settings.count(kScheduleTableFlag) > 0)
    throw Error("the run of the checkpoint follows a --schedule-table; give "
                "that again, or another");
  if (options.trains() && options.schedule.followsPlateaus() &&
      !options.evaluatesRegularly())
    throw Error("the run of the checkpoint has --lr-schedule plateau; give "
                "--eval-every again, or another schedule");
  Texts settings(program.settings.begin(), program.settings.end());
  // A program without settings does not tell whether its rate was chosen.
  if (options.recipe.count("--lr") == 0 && !settings.empty() &&
      settings.count("--lr") == 0 && before.identity.lr &&
      *before.identity.lr != options.lr) {
    options.lr = *before.identity.lr;
    options.adopted.push_back("--lr=" + formatShortest(options.lr));
  }
}

Resumption partita::compareRuns(const Checkpoint &resumed, CheckpointIndex &now,
                                const Options &options) {
  Resumption result = Comparison(resumed, now, options).run();
  const RunIdentity &before = resumed.index.identity;
  now.identity.startWeights = before.startWeights;
  if (before.lr)
    now.identity.modelWeights = before.modelWeights;
  if (!options.tracksBest())
    now.identity.evaluation = before.evaluation;
  return result;
}

void partita::refuseChanges(const Checkpoint &finished,
                            const Resumption &resumption,
                            const Options &options) {
  bool onlyUsesModel =
      options.epochs == 0 || options.steps == 0 || !options.predict.empty();
  if (options.ifFinished != "refuse" || onlyUsesModel ||
      resumption.changes.empty())
    return;
  std::string changes;
  for (const std::string &change : resumption.changes)
    changes += change + "; ";
  throw Error("the run has finished after step " +
              std::to_string(finished.index.state.step) +
              ", so no step would use what has changed: " + changes +
              "start anew with --restart or another --run-dir, go on with more "
              "--epochs or --steps, or only evaluate with --epochs 0");
}
