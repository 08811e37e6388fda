//===- Index.h - The index of a checkpoint ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// index.json says where the run stood and what the tensor files must hash to.
// Its format is in docs/reference/file-formats.md.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_INDEX_H
#define PARTITA_RUNTIME_CHECKPOINT_INDEX_H

#include "partita/types.h"

#include <array>
#include <map>
#include <memory>
#include <optional>
#include <string_view>

namespace partita {

constexpr const char *kIndexFile = "index.json";
constexpr const char *kParametersFile = "parameters.safetensors";
constexpr const char *kOptimizerFile = "optimizer.safetensors";
constexpr std::array<const char *, 2> kTensorFiles = {kParametersFile,
                                                      kOptimizerFile};
/// Under gossip, beside these two, which hold the average.
constexpr const char *kReplicasFile = "replicas.safetensors";

/// The next sample to train on: a place in the order of an epoch, both from 0.
struct DataPosition {
  std::int64_t epoch = 0, sample = 0;
};

struct FileChecksum {
  std::int64_t bytes = 0;
  /// XXH3 with 64 bits, in hexadecimal.
  std::string hash;
};

/// This is what ReduceLROnPlateau remembers.
struct PlateauState {
  std::optional<double> best;
  std::int64_t badEvaluations = 0, cooldown = 0, reductions = 0;
};

/// The figures by which two evaluations are compared.
struct EvaluationSummary {
  double loss = 0;
  /// True if the loss is a cross-entropy.
  bool isClassifier = false;
  std::optional<double> accuracy, dice;
  /// The accuracy is a share of so many labels.
  double labels = 0;
  /// This digest identifies the data and the loss.
  std::string digest;
};

/// The state of a run beside its tensors. Random numbers need none: they are
/// functions of seed, step and position.
struct RunState {
  std::int64_t step = 0;
  /// Steps that loss scaling did not skip.
  std::int64_t updates = 0;
  DataPosition position;
  /// Training time since the start of the whole run.
  double seconds = 0;
  /// The best value of --best-metric, and its step, which is 0 if not known.
  std::optional<double> bestValue;
  std::int64_t bestStep = 0;
  /// The evaluations of --eval-every since that step.
  std::int64_t staleEvaluations = 0;
  /// Under gossip, `updates` of each replica at the last snapshot.
  std::vector<std::int64_t> updatesOfReplicas;
  /// Under DiLoCo, the file that each rank of each replica has at its site. One
  /// that could not be written has no hash.
  std::vector<std::vector<FileChecksum>> siteFiles;
  /// The engines that were timed, or that replace faulty ones, by
  /// "PLATFORM: CALL"; see `engineChoices`.
  std::map<std::string, int> engines = {};
  PlateauState plateau = {};
  /// These are true from the end of a step until its evaluation is done, and
  /// until the caller has seen its state. A resumed run makes up for them.
  bool owesEvaluation = false, owesInspection = false;
  /// Under --own-data, so many samples have been read of each site's, by their
  /// digest.
  std::map<std::string, std::int64_t> drawn = {};
  std::int64_t samplesOfEpoch = 0;
  /// Under --try-first, the model had this evaluation before step 1.
  std::optional<EvaluationSummary> firstEvaluation = std::nullopt;
  /// If the caller has ended the run, this is the last step that was planned.
  /// Only a start that asks for more steps than that trains on.
  std::int64_t endedBefore = 0;
  /// True if the run has begun under a release that left out the rest of an
  /// epoch. It goes on so, since its steps and its schedule count on that.
  bool hasWholeBatches = false;
};

/// The checksum of the bytes that are added, however they are divided.
class Checksummer {
public:
  Checksummer();
  ~Checksummer();
  void add(const void *data, std::size_t bytes);
  FileChecksum result() const;

private:
  struct State;
  std::unique_ptr<State> state;
};

FileChecksum checksumOfFile(const std::string &path);

/// What defines a run besides the options that it was given. Whatever is empty
/// is unknown, as all of it is in the checkpoints of released programs.
struct RunIdentity {
  using Texts = std::map<std::string, std::string>;

  /// The learning rate before the schedule, wherever it came from.
  std::optional<double> lr;
  /// See Program::settings.
  Texts settings;
  /// Digests of the model's own weights, and of those that step 1 began with.
  std::string modelWeights, startWeights;
  /// A digest of the training samples for each input.
  Texts data;
  /// Begins the digest of large samples, of which released programs read all.
  static constexpr const char *kOfCentres = "centres:";
  /// Precedes an input's name in a further key of `data`. That lists digests
  /// of blocks of a Dataset's samples, with commas; an empty one is unknown.
  static constexpr const char *kBlocksOf = "blocks:";
  /// A digest of the data and the metric with which `bestValue` was measured.
  std::string evaluation;
  /// A release raises this if it exports models, prepares data or records
  /// settings differently, so that its own changes are not taken for the
  /// user's.
  static constexpr std::int64_t kRevision = 1;
  std::int64_t revision = 0;
};

struct CheckpointIndex {
  RunState state;
  std::string model, optimizer;
  std::int64_t batch = 0, samples = 0;
  /// The options that define the run, as given: "--warmup" to "100".
  std::map<std::string, std::string> options;
  /// Of each of `tensorFiles()`.
  std::map<std::string, FileChecksum> files;
  /// Identifies the plan whose replicas are stored; empty without gossip.
  std::string gossipPlan = {};
  RunIdentity identity = {};
  /// A rescue has all its tensors at the sites; see Rescue.h.
  bool isRescue = false;

  /// Returns true if the checkpoint has kReplicasFile.
  bool hasReplicas() const { return !gossipPlan.empty(); }
  std::vector<std::string> tensorFiles() const;
};

/// A checkpoint of a later Partita, which must not be taken for a damaged one.
class NewerFormat : public Error {
public:
  using Error::Error;
};

/// Throws `Error` naming `path`.
CheckpointIndex parseCheckpointIndex(std::string_view text,
                                     const std::string &path);
std::string dumpCheckpointIndex(const CheckpointIndex &index);

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_INDEX_H
