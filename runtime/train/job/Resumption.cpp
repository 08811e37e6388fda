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

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <set>
#include <sstream>

using namespace partita;

namespace {

using Texts = RunIdentity::Texts;

constexpr char kHowToRestart[] =
    "start anew with another --checkpoint (partita train: with --restart, or "
    "another --run-dir)";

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
  return digest.starts_with(RunIdentity::kOfCentres);
}

/// True if a block of samples that both runs have read differs in an input.
bool differInBlocks(const Texts &a, const Texts &b, const std::string &input) {
  const std::string key = RunIdentity::kBlocksOf + input;
  if (a.count(key) == 0 || b.count(key) == 0)
    return false;
  std::istringstream ofA(a.at(key)), ofB(b.at(key));
  for (std::string x, y;
       std::getline(ofA, x, ',') && std::getline(ofB, y, ',');)
    if (areKnownToDiffer(x, y))
      return true;
  return false;
}

/// True if two spellings mean the same, as "1e-3" and "0.001" do.
bool meanTheSame(const std::string &a, const std::string &b) {
  char *endOfA = nullptr, *endOfB = nullptr;
  const bool areEqual =
      std::strtold(a.c_str(), &endOfA) == std::strtold(b.c_str(), &endOfB);
  return a == b ||
         (areEqual && !a.empty() && !b.empty() && !*endOfA && !*endOfB);
}

/// Returns what an option of the recipe is if it is not given, or "".
std::string defaultOfRecipe(const std::string &name) {
  const Options usual;
  const LrSchedule &schedule = usual.schedule;
  const Texts defaults = {
      {"--seed", std::to_string(usual.seed)},
      {"--pad", std::to_string(usual.data.images.pad)},
      {"--validation-split", formatShortest(usual.data.validationSplit)},
      {"--lr-schedule", schedule.kind},
      {"--warmup", std::to_string(schedule.warmup)},
      {"--min-lr", formatShortest(schedule.minimum)},
      {"--lr-gamma", formatShortest(schedule.gamma)},
      {"--lr-power", formatShortest(schedule.power)},
      {"--plateau-metric", schedule.metric.name},
      {"--plateau-patience", std::to_string(schedule.patience)},
      {"--plateau-cooldown", std::to_string(schedule.cooldown)},
      {"--plateau-threshold", formatShortest(schedule.threshold)},
      {"--plateau-threshold-mode", schedule.thresholdMode}};
  auto found = defaults.find(name);
  return found == defaults.end() ? "" : found->second;
}

std::string nameOfTable(const ScheduleTable &table, std::int64_t lastStep) {
  return "a table with the checksum " + table.digestUpTo(lastStep);
}

/// True if --weights names a file that the run itself writes, and so no longer
/// has what the run started from.
bool overwritesItsWeights(const Options &options) {
  namespace fs = std::filesystem;
  std::error_code ignored;
  for (const std::string &folder : {options.save, options.keepBest})
    if (!folder.empty() &&
        (fs::equivalent(options.weights, folder, ignored) ||
         fs::equivalent(options.weights, joinPath(folder, kParametersFile),
                        ignored)))
      return true;
  return false;
}

/// Sorts the differences between a run and its checkpoint. Only evidence makes
/// one a change. Another release may export the same module to another graph,
/// read one input or tokenise the same text differently, and record further
/// settings, so against its checkpoints such differences are only notes.
class Comparison {
public:
  Comparison(const Checkpoint &resumed, const CheckpointIndex &now,
             const Options &options)
      : path(resumed.path), before(resumed.index), now(now), options(options),
        isOfThisRelease(before.identity.revision == now.identity.revision) {}

  Resumption run(const ScheduleTable &table, const OwnData *own) {
    if (std::string note = noteOnReplicas(before, now); !note.empty())
      result.notes.push_back(note);
    compare("the model", before.model, now.model, Kind::note);
    compare("the batch size", std::to_string(before.batch),
            std::to_string(now.batch), Kind::change);
    if (own)
      compareSites(*own);
    else
      compareData();
    compareRecipes();
    if (options.trains()) {
      compareRates();
      compareTables(table);
      noteAdopted();
    }
    compareSettings();
    compareWeights();
    compareBest();
    return std::move(result);
  }

private:
  /// These stand for the lists of a Resumption.
  enum class Kind { note, rounding, change };

  static Kind changeIf(bool isChange) {
    return isChange ? Kind::change : Kind::note;
  }

  void add(const std::string &difference, Kind kind,
           const std::string &consequence = "") {
    result.notes.push_back(difference + consequence);
    if (kind != Kind::note)
      (kind == Kind::change ? result.changes : result.roundings)
          .push_back(difference);
  }

  void compare(const std::string &what, const std::string &was,
               const std::string &is, Kind kind) {
    if (!meanTheSame(was, is))
      add(what + " was " + was + " in the checkpoint and is " + is + " now",
          kind);
  }

  void compareRecipes() {
    for (const auto &[name, value] : now.options) {
      if ((name == "--lr" && before.identity.lr) ||
          (before.options.count(name) == 0 && !value.empty() &&
           meanTheSame(value, defaultOfRecipe(name))))
        continue;
      const bool isLength =
          name == "--steps" || name == "--epochs" || name == "--schedule-steps";
      const bool isUnknown = name == "--lr" && before.options.count(name) == 0;
      compare(name, valueOf(before.options, name), valueOf(now.options, name),
              changeIf(!isLength && !isUnknown));
    }
  }

  void noteAdopted() {
    std::string flags;
    for (const std::string &word : options.adopted)
      flags += " " + word;
    if (!flags.empty())
      result.notes.push_back("the run keeps" + flags + " from its checkpoint");
  }

  /// Sites come and go, so the data are another run's only if none is known.
  void compareSites(const OwnData &own) {
    for (const OwnData::Owner &owner : own.owners)
      if (before.state.drawn.count(owner.digest) > 0)
        return;
    add("no site has training data that the checkpoint knows",
        changeIf(isOfThisRelease));
  }

  void compareData() {
    if (now.samples == 0)
      return;
    // A Dataset whose samples cannot be repeated has only its length before
    // ':'.
    auto differ = [](const std::string &a, const std::string &b) {
      auto isLengthOf = [](const std::string &length, const std::string &all) {
        return !length.empty() && length.back() == ':' &&
               all.starts_with(length);
      };
      return a != b && !isLengthOf(a, b) && !isLengthOf(b, a);
    };
    std::string inputs;
    std::size_t compared = 0, differing = 0;
    for (const auto &[name, digest] : now.identity.data) {
      auto was = before.identity.data.find(name);
      if (was == before.identity.data.end() ||
          name.starts_with(RunIdentity::kBlocksOf) ||
          isOfCentres(was->second) != isOfCentres(digest))
        continue;
      ++compared;
      if (differ(was->second, digest) ||
          differInBlocks(before.identity.data, now.identity.data, name))
        inputs += (differing++ == 0 ? "'" : ", '") + name + "'";
    }
    const bool isOther =
        compared == 0 ? before.samples != now.samples
        : isOfThisRelease
            ? differing > 0
            : differing == compared &&
                  before.identity.settings.count("tokenizer") == 0;
    compare("the number of samples", std::to_string(before.samples),
            std::to_string(now.samples), changeIf(isOther));
    if (differing > 0)
      add("the training data differs from the checkpoint's in " + inputs,
          changeIf(isOther),
          "; the run goes on at sample " +
              std::to_string(before.state.position.sample) + " of epoch " +
              std::to_string(before.state.position.epoch + 1));
  }

  void compareRates() {
    if (!before.identity.lr)
      return;
    std::string rate = formatShortest(options.lr);
    compare("--lr", formatShortest(*before.identity.lr), rate, Kind::change);
    std::string compiled = valueOf(now.identity.settings, "--lr");
    if (now.options.count("--lr") > 0 && before.identity.lr == options.lr &&
        now.identity.settings.count("--lr") > 0 && compiled != rate &&
        compiled != valueOf(before.identity.settings, "--lr") &&
        std::count(options.adopted.begin(), options.adopted.end(),
                   "--lr=" + now.options.at("--lr")) > 0)
      add("this program was compiled with --lr " + compiled +
              ", but the run keeps the --lr " + rate +
              " that it was started with",
          Kind::change, "; give the program --lr to change it");
  }

  /// A longer run has further rows, and is the same run.
  void compareTables(const ScheduleTable &table) {
    const Texts &was = before.identity.settings;
    const std::string earlier = valueOf(was, kScheduleTableFlag);
    // The new table must repeat all rows, and add none for steps that are done.
    if (auto end = was.find(kScheduleEndSetting);
        end != was.end() &&
        earlier == nameOfTable(table, std::max<std::int64_t>(
                                          before.state.step,
                                          std::atoll(end->second.c_str()))))
      return;
    if (!was.empty())
      compare(kScheduleTableFlag, earlier,
              valueOf(now.identity.settings, kScheduleTableFlag),
              changeIf(isOfThisRelease));
  }

  Kind kindOfSetting(const std::string &name) const {
    static const std::set<std::string> kOfPlan = {"--sync", "--mix-every",
                                                  "--mix-delay", "--mix-bits",
                                                  "--comm-precision"},
                                       kOfDevices = {"--precision",
                                                     "--eval-precision",
                                                     "--loss-scale"};
    const Texts &was = before.identity.settings, &is = now.identity.settings;
    if (kOfPlan.count(name) > 0 || (!isOfThisRelease && was.count(name) == 0))
      return Kind::note;
    if (kOfDevices.count(name) > 0)
      return Kind::rounding;
    // A plan without DiLoCo has no outer optimizer.
    if (name.starts_with("--outer-"))
      return changeIf(was.count(name) > 0 && is.count(name) > 0);
    // The mode may be followed by the number of ranks.
    auto modeIn = [&](const Texts &texts) {
      const std::string value = valueOf(texts, name);
      return value.substr(0, value.find(' '));
    };
    return changeIf(name != "--batch-norm" || modeIn(was) != modeIn(is));
  }

  bool hasSameGraph() const {
    return valueOf(before.identity.settings, "graph") ==
           valueOf(now.identity.settings, "graph");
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
    names.erase(kScheduleTableFlag);
    if (!hasSameGraph())
      add("the operators or constants of the model differ from those of the "
          "checkpoint's",
          changeIf(isOfThisRelease));
    // The other names describe the model, for which its graph stands.
    for (const std::string &name : names)
      if (name.starts_with("--"))
        compare(name, valueOf(was, name), valueOf(is, name),
                kindOfSetting(name));
  }

  void compareWeights() {
    const RunIdentity &was = before.identity, &is = now.identity;
    const bool isEvidence = isOfThisRelease || hasSameGraph();
    const std::string areOthers =
        " are not those that the run of '" + path + "' started from";
    if (is.startWeights == was.startWeights)
      return;
    // A command that resumes need not repeat --weights.
    if (options.weights.empty() || overwritesItsWeights(options)) {
      if (areKnownToDiffer(was.modelWeights, is.modelWeights))
        add("the model's initial weights" + areOthers, changeIf(isEvidence),
            "; it goes on with the checkpoint's");
    } else if (isEvidence &&
               areKnownToDiffer(was.startWeights, is.startWeights)) {
      throw Error("the weights of '" + options.weights + "'" + areOthers +
                  "; to train them, " + kHowToRestart +
                  "; to continue that run, leave out --weights");
    }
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
  const bool isOfThisRelease;
  Resumption result;
};

} // namespace

void partita::continueOptions(Options &options, const CheckpointIndex &before,
                              const Program &program) {
  adoptRecipe(options, before.options, program);
  // Such a run leaves out the rest of an epoch anyway, so this is no change.
  if (before.state.hasWholeBatches)
    options.recipe.erase("--drop-last");
  options.data.countsCopies = before.state.hasWholeBatches;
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

void partita::describeSchedule(const ScheduleTable &table,
                               RunIdentity &identity) {
  if (table.end() == 0)
    return;
  identity.settings[kScheduleTableFlag] = nameOfTable(table, table.end());
  identity.settings[kScheduleEndSetting] = std::to_string(table.end());
}

Resumption partita::compareRuns(const Checkpoint &resumed, CheckpointIndex &now,
                                const Options &options,
                                const ScheduleTable &table,
                                const OwnData *own) {
  Resumption result = Comparison(resumed, now, options).run(table, own);
  const RunIdentity &before = resumed.index.identity;
  now.identity.startWeights = before.startWeights;
  // A model that has been accepted is the run's from here on. An amended run
  // has none, since each of its exports has other weights.
  if (before.lr &&
      (before.modelWeights.empty() || now.identity.modelWeights.empty()))
    now.identity.modelWeights = before.modelWeights;
  if (!options.tracksBest())
    now.identity.evaluation = before.evaluation;
  return result;
}

std::string partita::refusalOf(const Checkpoint &resumed,
                               const Resumption &resumption,
                               const Options &options, bool isFinished) {
  const bool onlyUsesModel = !options.trains() || options.epochs == 0 ||
                             options.steps == 0 ||
                             (isFinished && !options.predict.empty());
  const bool refuses = isFinished && !options.ifFinished.empty()
                           ? options.ifFinished == "refuse"
                           : options.resume == "auto";
  std::string changes;
  for (const std::string &change : resumption.changes)
    changes += change + "; ";
  if (isFinished)
    for (const std::string &change : resumption.roundings)
      changes += change + "; ";
  if (onlyUsesModel || !refuses || changes.empty())
    return "";
  const std::string step = std::to_string(resumed.index.state.step),
                    folder = options.resume == "auto" ? options.checkpoint
                                                      : options.resume;
  if (isFinished)
    return "the run has finished after step " + step +
           ", so no step would use what has changed: " + changes +
           kHowToRestart + ", go on with --resume " + folder +
           " and more --epochs or --steps, or only evaluate with --epochs 0";
  return "the checkpoint of step " + step +
         " belongs to another run: " + changes + kHowToRestart +
         ", or continue that run on purpose with --resume " + folder;
}
