//===- Job.cpp - What the ranks of a process share ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/Job.h"

#include "base/HostShare.h"
#include "base/Replicas.h"
#include "base/ServerGroups.h"
#include "data/EntryData.h"
#include "data/FileNames.h"
#include "data/PythonDataset.h"
#include "io/PixelNotes.h"
#include "io/Settings.h"
#include "io/TrainingNotes.h"
#include "step/RankDevice.h"
#include "train/job/HostMemory.h"
#include "train/job/Identity.h"
#include "train/job/InputComparison.h"
#include "train/job/Vote.h"

#include <algorithm>
#include <filesystem>

using namespace partita;

bool Job::identifiesWeights() const {
  return !options.checkpoint.empty() || checkpoints.resumed ||
         !options.weights.empty() || !options.save.empty() ||
         !options.keepBest.empty();
}

/// Refuses pixels from 0 to 1 that the user has not chosen, unless they are
/// likely to suit the model.
static void checkPlainPixels(const Program &program, const std::string &data) {
  if (!settingOf(program, kDividesPixelsSetting).empty())
    throw Error("the model divides its pixels by 255, and those of " + data +
                " would be divided twice; pass --normalize 0..255, or "
                "--normalize 0..1 if that is meant");
  if (!settingOf(program, kLacksProcessorSetting).empty())
    throw Error("the model has no image processor that says how it takes the "
                "pixels of " +
                data +
                "; pass --normalize, such as imagenet, or 0/1 for pixels from "
                "0 to 1, or add its preprocessor_config.json and export again");
}

void Job::openInputs(const std::string &serverName,
                     const VariableFilter &needs) {
  if (checkpoints.resumed)
    continueOptions(options, checkpoints.resumed->index, program);
  threads = options.threads ? options.threads
                            : threadsPerRank(ranksOnMachine,
                                             oneProcess ? ranksOnMachine : 1);
  overlaps = options.commThread.value_or(
      overlapsByDefault(program, ranksOnMachine, threads));
  // Python starts while the weights are opened.
  std::shared_ptr<const SampleServer> server;
  if (!options.data.datasets().empty())
    server = std::make_shared<SampleServer>(
        entries, options.data, options.seed, serverName,
        /*hasOtherHosts=*/ranksOnMachine < program.ranks(),
        options.evaluates() || !options.predict.empty());
  values.emplace(program, options.weights, needs);
  if (!checkpoints.resumed && values->chosenFile())
    options.data.trainedClasses = values->chosenFile()->metadata(kClassesNote);
  if (options.trains()) {
    if (!options.schedule.table.empty())
      scheduleTable = {options.schedule.table, program.scheduleColumns};
    if (!options.optimizerState.empty() && !checkpoints.resumed)
      optimizerStart.emplace(program, options.optimizerState);
    training = openForEntries(entries,
                              {program, options.data, options.seed,
                               /*trains=*/true, /*withLabels=*/true,
                               /*predicts=*/false},
                              server);
    // A run that has begun so goes on.
    if (training.scalesPixels && training.pixels.mean.empty() &&
        !checkpoints.resumed)
      checkPlainPixels(program, training.name);
  }
  if (options.evaluates() || !options.predict.empty()) {
    // The best step is told by the subset val of --data, if it has one.
    DataOptions &source = evaluationOptions = options.data;
    const bool choosesBlindly = options.choosesBlindly();
    if (choosesBlindly && options.predict.empty() && !server)
      source.evalPath = source.path;
    evaluation = openForEntries(
        entries,
        {program, source, options.seed, /*trains=*/false,
         /*withLabels=*/options.evaluates(),
         /*predicts=*/!options.predict.empty() || options.asksForMetrics},
        server);
    if (evaluation.isEndless)
      throw Error(evaluation.name + " is the stream to train on, which has no "
                                    "end; give another as --eval-data");
    if (evaluation.samples == 0)
      throw Error(evaluation.name + " has no samples to evaluate");
    // A subset val may have the size of the training data. Those are opened
    // again, because augmentation would change their digest.
    auto isTrainingData = [&] {
      if (evaluation.allSamples() != training.allSamples())
        return false;
      if (source.evalPath.empty())
        return true;
      const DataSet plain =
          openForEntries(entries,
                         {program, options.data, options.seed, /*trains=*/false,
                          /*withLabels=*/true,
                          /*predicts=*/options.asksForMetrics},
                         server);
      return digestOfData(entries[plain.entry], plain) ==
             digestOfData(entries[evaluation.entry], evaluation);
    };
    // A run that has begun so goes on.
    if (choosesBlindly && options.patience > 0 && !checkpoints.resumed &&
        !source.synthetic && isTrainingData())
      throw Error(
          "--early-stopping would judge by the training data " + training.name +
          ", on which a model also improves while it overfits; give "
          "--eval-data, or hold out a share with --validation-split 0.1");
  }
  if (options.debugCollectives) {
    std::string certificate =
        options.certificate.empty() ? findCertificate() : options.certificate;
    for (std::size_t entry = 0; entry < entries.size() && !certificate.empty();
         ++entry) {
      std::filesystem::path path = certificate;
      if (entry > 0)
        path.replace_filename("entry-" + std::to_string(entry) +
                              ".certificate.json");
      expected.push_back(std::make_unique<Expected>(path, entries[entry]));
    }
  }
}

void Job::divideData(
    DataSet &data, int rank,
    const std::function<std::string(const std::string &)> &collect) {
  if (data.sources.empty())
    return;
  if (options.ownData && (data.order || data.entry > 0))
    throw Error("--own-data takes batches of one shape; compile for one");
  std::string datasets =
      collect(data.dataset ? data.dataset->introduction() : "");
  if (options.ownData)
    owners.try_emplace(&data, program, data, rank,
                       collect(OwnData::introduce(program, data)));
  if (!data.dataset)
    return;
  data.dataset->compareHosts(entries[data.entry], datasets, data,
                             options.ownData ? ranksOfModel(program, rank)
                                             : std::vector<int>());
  for (const DataSet &other : data.others)
    other.dataset->localRanks = data.dataset->localRanks;
}

const OwnData *Job::ownersOf(const DataSet &data) const {
  auto found = owners.find(&data);
  return found == owners.end() ? nullptr : &found->second;
}

void Job::planSteps() {
  const OwnData *own = ownersOf(training);
  if (options.trains())
    plan.emplace(options, training, program.globalBatch, checkpoints.start(),
                 own);
  if (hasOuterStep(program))
    outerOptimizer.emplace(program, plan ? plan->last : 0,
                           checkpoints.resumed ? &checkpoints.resumed->index
                                               : nullptr);
  if (own)
    training.notes.push_back(own->describe(plan->perEpoch));
  // The watchdog would take the time to reach a stream's place for a hang.
  if (training.dataset && plan->first > 0 && plan->first < plan->last)
    training.dataset->skipTo(plan->sampleAfter(plan->first, /*place=*/0));
}

/// What the data does not say is kept from the weights that the run starts
/// from.
static safetensors::Metadata trainingNotesOf(const Program &program,
                                             const DataSet &training,
                                             const WeightsFile *start) {
  safetensors::Metadata notes = training.description;
  for (const char *key : {kClassesNote, kChatNote})
    if (std::string text = start ? start->metadata(key) : ""; !text.empty())
      notes.emplace(key, text);
  for (const auto &[flag, value] : program.settings)
    if (flag == "--lora-dropout")
      notes[kLoraDropoutNote] = value;
    else if (flag == kOpenAxesNote || flag == kNewHeadNote)
      notes[flag] = value;
  return notes;
}

bool Job::isFinished() const {
  bool hasStopped = options.patience > 0 && resumption.keepsBest &&
                    checkpoints.start().staleEvaluations >= options.patience;
  return plan && plan->first > 0 && (plan->first == plan->last || hasStopped);
}

void Job::describe(const std::string &digests) {
  const std::optional<Checkpoint> &resumed = checkpoints.resumed;
  ModelValues model(program, *values);
  model.adoptDigests(digests);
  if (const WeightsFile *chosen = values->chosenFile()) {
    model.check(*chosen);
    // A run that has begun without some of it goes on so.
    if (!resumed)
      model.requireAllOf(*chosen);
  }
  const WeightsFile *stored =
      checkpoints.reader ? checkpoints.reader->parameters.get() : nullptr;
  if (stored)
    model.check(*stored);
  if (!options.save.empty() || !options.keepBest.empty() || checkpoints.store)
    hostState =
        model.toSave(options.saveFrozen, stored, checkpoints.start().step);
  hostState.notes = trainingNotesOf(program, training,
                                    stored ? stored : values->chosenFile());
  if (!options.data.scalesAllBytes)
    hostState.notes[kScaledBytesNote] = "pictures";
  index = {checkpoints.start(),
           program.name,
           program.hyper.optimizer,
           program.globalBatch,
           plan ? plan->samples : training.samples,
           options.recipe,
           {}};
  describeReplicas(program, index);
  if (resumed || checkpoints.store)
    index.identity = identifyRun(entries, options, model, training, evaluation);
  if (outerOptimizer)
    outerOptimizer->describe(index.identity);
  // Which site has rank 0 must not matter.
  if (const OwnData *own = ownersOf(training))
    index.identity.data = {{"--own-data", own->digest()}};
  if (const OwnData *own = ownersOf(evaluation); own && options.tracksBest())
    index.identity.evaluation = own->digest() + options.bestMetric.name;
  describeSchedule(scheduleTable, index.identity);
  if (!resumed)
    return;
  hasStartWeights =
      index.identity.startWeights == resumed->index.identity.startWeights;
  resumption =
      compareRuns(*resumed, index, options, scheduleTable, ownersOf(training));
  if (std::string refusal = refusalOf(*resumed, resumption, options,
                                      isFinished() && !resumed->index.isRescue);
      !refusal.empty()) {
    findings["resumption"] = "refused";
    throw Error(refusal);
  }
}

/// A resumed run numbers its classes as it began.
static std::string classesOf(const RunCheckpoints &checkpoints) {
  const auto &reader = checkpoints.reader;
  return reader && reader->parameters
             ? reader->parameters->metadata(kClassesNote)
             : "";
}

/// It also reads bytes as it began.
static bool scalesAllBytes(const RunCheckpoints &checkpoints) {
  const auto &reader = checkpoints.reader;
  return reader && reader->parameters &&
         reader->parameters->metadata(kScaledBytesNote).empty();
}

void Job::openForThreads() {
  ranksOnMachine = program.ranks();
  checkRoomForOffloading(program, /*world=*/nullptr);
  checkOutputs(options, program);
  checkpoints = openCheckpoints(options, program);
  options.data.trainedClasses = classesOf(checkpoints);
  options.data.scalesAllBytes = scalesAllBytes(checkpoints);
  openInputs(SampleServer::newName());
  for (DataSet *data : {&training, &evaluation})
    divideData(*data, /*rank=*/0, [](const std::string &line) { return line; });
  planSteps();
  describe();
  beacons = makeThreadBeacons(program.ranks());
}

/// Returns an error on rank 0 if a process has other arguments than it, such as
/// another seed, and "" otherwise.
static std::string
differingArguments(World &world, const std::vector<std::string> &arguments) {
  // Arguments hold no zero byte.
  std::string mine;
  for (const std::string &argument : arguments)
    mine += argument + '\0';
  auto all = world.gather(mine.data(), mine.size());
  for (std::size_t rank = 1; rank < all.size(); ++rank) {
    std::string text(reinterpret_cast<const char *>(all[rank].data()),
                     all[rank].size());
    if (text == mine)
      continue;
    std::vector<std::string> theirs;
    for (std::size_t at = 0; at < text.size(); at += theirs.back().size() + 1)
      theirs.push_back(text.c_str() + at);
    auto [found, expected] = std::mismatch(theirs.begin(), theirs.end(),
                                           arguments.begin(), arguments.end());
    auto nameOf = [](bool isThere, const auto &argument) {
      return isThere ? "'" + *argument + "'" : std::string("nothing");
    };
    return "rank " + std::to_string(rank) +
           " was started with other options than rank 0: found " +
           nameOf(found != theirs.end(), found) + ", expected " +
           nameOf(expected != arguments.end(), expected) +
           "; give all ranks the same options";
  }
  return "";
}

void Job::compareFiles(World &world) const {
  // A bad sample is found when it is read, but a differing copy never is. So
  // this also runs under --check-data off.
  std::int64_t budget =
      std::max(options.data.checkedBytes, DataOptions::kQuickCheck);
  for (const DataSet *data : {&training, &evaluation})
    for (std::size_t entry = 0; entry < entries.size(); ++entry)
      if (const DataSet *part = data->partFor(entry);
          part && part->isOnDisk && !part->dataset && !options.ownData)
        compareDataFiles(world, *part, budget);
  compareStartValues(world, program, *values, budget);
}

void Job::openTogether(World &world, const Launch &launch,
                       const std::vector<std::string> &arguments) {
  if (std::string obstacle =
          launch.obstacle(sites ? sites->site->size : world.size);
      !obstacle.empty())
    throw AgreedError(obstacle);
  if (world.size != program.ranks())
    throw AgreedError(
        launch.launcher + " started " + std::to_string(world.size) +
        " processes, " +
        expectedRanks(program, world.size,
                      "use " + launch.command(program.ranks()) + " or "));
  oneProcess = false;
  ranksOnMachine = backend.processes->localSize();
  // The first rank that cannot start says why, and all end in good order.
  auto together = [&](const std::function<void()> &work) {
    std::string complaint;
    try {
      work();
    } catch (const std::exception &error) {
      complaint = (world.size > 1 ? program.nameOf(world.rank) + ": " : "") +
                  error.what();
    }
    complaint = agreeOnText(world, complaint);
    if (!complaint.empty())
      throw AgreedError(complaint);
  };
  together([&] { checkRoomForOffloading(program, &world); });
  together([&] {
    if (std::string differing = differingArguments(world, arguments);
        !differing.empty())
      throw Error(differing);
    if (world.rank != 0)
      return;
    checkOutputs(options, program);
    checkpoints = openCheckpoints(options, program);
  });
  std::string text =
      agreeOnText(world, checkpoints.resumed
                             ? dumpCheckpointIndex(checkpoints.resumed->index)
                             : "");
  if (world.rank != 0 && !text.empty())
    checkpoints.resumed = {"", parseCheckpointIndex(text, kIndexFile)};
  options.data.trainedClasses = agreeOnText(world, classesOf(checkpoints));
  options.data.scalesAllBytes =
      !agreeOnText(world, scalesAllBytes(checkpoints) ? "all" : "").empty();
  // A stage needs only its own weights. Rank 0 saves the frozen ones of all.
  bool hasStages = !program.placement.empty();
  VariableFilter needs;
  if (hasStages && (world.rank != 0 || !identifiesWeights()))
    needs = [&](const Variable &variable) {
      return !variable.tensor.offsets.empty() &&
             hasTile(program, variable.tensor, world.rank);
    };
  std::string digests, serverName = agreeOnText(world, SampleServer::newName());
  together([&] {
    openInputs(serverName, needs);
    if (hasStages && world.rank != 0 && identifiesWeights())
      digests = ModelValues(program, *values).digestsOfStages(world.rank);
  });
  if (world.size > 1)
    compareFiles(world);
  for (DataSet *data : {&training, &evaluation})
    together([&] {
      divideData(*data, world.rank, [&](const std::string &line) {
        return agreeOnText(world, concatenateTexts(world, line));
      });
    });
  together([&] { planSteps(); });
  digests = concatenateTexts(world, digests);
  together([&] {
    if (world.rank == 0)
      describe(digests);
  });
  if (sites) {
    CheckpointIndex shared = index;
    shared.isRescue = true;
    text =
        agreeOnText(world, world.rank == 0 ? dumpCheckpointIndex(shared) : "");
    if (world.rank != 0)
      index = parseCheckpointIndex(text, kIndexFile);
  }
  beacons.resize(world.size);
  if (options.trains())
    beacons[world.rank] = makeBeacon();
}

std::unique_ptr<Beacon> Job::makeBeacon() const {
  std::unique_ptr<Beacon> inside = backend.processes->makeBeacon();
  return sites ? sites->extend(std::move(inside)) : std::move(inside);
}

void Job::setSaver(Saver *to) {
  std::lock_guard<std::mutex> lock(saverMutex);
  saver = to;
}

void Job::rescue() {
  std::lock_guard<std::mutex> lock(saverMutex);
  if (saver)
    saver->rescue();
}
