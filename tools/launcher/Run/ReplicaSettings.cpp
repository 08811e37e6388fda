//===- ReplicaSettings.cpp - What a run keeps of DiLoCo -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/ReplicaSettings.h"
#include "runtime/checkpoint/Rescue.h"
#include "runtime/checkpoint/Store.h"
#include "runtime/io/File.h"
#include "runtime/text/Quantity.h"

namespace partita::launch {

bool splitsReplicas(const Training &training) {
  plan::Plan asked = training.pipeline.merged();
  int64_t size = std::max<int64_t>(asked.zeroGroup, 1) *
                 std::max<int64_t>(asked.pipeline.numPipeRanks(), 1);
  return llvm::any_of(training.hosts, [&](const HostSlots &host) {
    return host.slots % size != 0;
  });
}

Reach reachOf(const Training &training) {
  const PipelineOptions &options = training.pipeline;
  plan::Plan asked = options.merged();
  if (!training.relays || (!asked.isDiloco() && !options.allowsDiloco))
    return Reach::direct;
  bool holdReplicas = asked.isDiloco() && !options.hasGrid() &&
                      options.planFile.empty() && !splitsReplicas(training);
  return holdReplicas ? Reach::ssh : Reach::sites;
}

void expectSteps(const Flags &programFlags, PipelineOptions &options) {
  std::string hint;
  if (plan::Plan asked = options.merged();
      asked.isDiloco() && asked.mixEvery == 0 && options.expectedSteps == 0)
    options.expectedSteps =
        parseWholeNumber(programFlags.find("--steps").value_or(""), hint)
            .value_or(0);
}

void demandDiloco(PipelineOptions &options) {
  options.gossip = dist::GossipChoice::diloco();
  options.outer.bits =
      options.outer.bits.value_or(dist::OuterChoice::kAllowedBits);
}

static std::optional<CheckpointIndex>
findNewestCheckpoint(const std::string &path) {
  std::vector<std::string> candidates;
  if (isFolder(path))
    candidates = listCheckpoints(path);
  candidates.push_back(path);
  for (const std::string &each : candidates)
    try {
      return parseCheckpointIndex(MappedFile(joinPath(each, kIndexFile)).text(),
                                  each);
    } catch (const Error &) {
      // The program reports what is wrong with a checkpoint.
      continue;
    }
  return std::nullopt;
}

int64_t stepOfNewestCheckpoint(const std::string &folder) {
  return findNewestCheckpoint(folder).value_or(CheckpointIndex()).state.step;
}

std::optional<CheckpointIndex> findLatestIndex(const std::string &path) {
  std::optional<CheckpointIndex> rescue =
      findRescue(path, stepOfNewestCheckpoint(path));
  return rescue ? rescue : findNewestCheckpoint(path);
}

bool keepReplicas(const CheckpointIndex &index, PipelineOptions &options) {
  plan::Plan asked = options.merged();
  if (index.state.siteFiles.empty() ||
      !(asked.gossip ? asked.isDiloco() : options.allowsDiloco))
    return false;
  auto number = [&](const char *flag) {
    auto found = index.identity.settings.find(flag);
    // A period of 1 is not listed.
    return found == index.identity.settings.end()
               ? 1
               : std::strtod(found->second.c_str(), nullptr);
  };
  if (!asked.gossip && asked.zeroGroup == 0)
    for (const std::vector<FileChecksum> &replica : index.state.siteFiles)
      if (auto size = int64_t(replica.size());
          size > 1 && options.ranks % size == 0)
        options.zeroGroup = size;
  options.gossip = dist::GossipChoice::diloco(/*isSolo=*/true);
  options.mixEvery = asked.mixEvery > 0
                         ? asked.mixEvery
                         : std::max(int64_t(number("--mix-every")),
                                    asked.outer.delay.value_or(0));
  options.outer = {number("--outer-lr"), number("--outer-momentum"),
                   std::min(int64_t(number("--mix-delay")), options.mixEvery),
                   int64_t(number("--mix-bits"))};
  options.outer.overrideWith(asked.outer);
  return true;
}

bool mixesAs(const plan::Plan &compiled, const PipelineOptions &options) {
  const dist::OuterChoice &a = compiled.outer, &b = options.outer;
  // A program that chooses its momentum takes that of its checkpoint.
  return compiled.isDiloco() && compiled.mixEvery == options.mixEvery &&
         std::tie(a.lr, a.delay, a.bits) == std::tie(b.lr, b.delay, b.bits) &&
         (a.momentum == b.momentum ||
          a.momentum == dist::OuterChoice::kAutomatic);
}

} // namespace partita::launch
