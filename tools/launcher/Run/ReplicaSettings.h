//===- ReplicaSettings.h - What a run keeps of DiLoCo -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A run is planned again when it resumes and when hosts come and go. What the
// user has left open about DiLoCo then stays as it was.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_REPLICASETTINGS_H
#define PARTITA_TOOLS_LAUNCHER_RUN_REPLICASETTINGS_H

#include "runtime/checkpoint/Index.h"
#include "tools/launcher/Hosts/Cluster.h"

namespace partita::launch {

/// Returns what the options need between the hosts, before there is a plan.
Reach reachOf(const Training &training);
/// Returns true if --zero-group and --pipeline leave a host a part of a
/// replica.
bool splitsReplicas(const Training &training);
/// Tells the compiler of --steps, if the period depends on them.
void expectSteps(const Flags &programFlags, PipelineOptions &options);
/// Turns --allow diloco into --sync diloco.
void demandDiloco(PipelineOptions &options);

/// Returns 0 if the directory has no checkpoint.
int64_t stepOfNewestCheckpoint(const std::string &folder);
/// Returns the index that a run would go on from. No tensor is read.
std::optional<CheckpointIndex> findLatestIndex(const std::string &path);

/// Gives `options` the settings of a run with DiLoCo, if they ask for it or
/// allow it. Returns false otherwise.
bool keepReplicas(const CheckpointIndex &index, PipelineOptions &options);
/// Returns whether a compiled plan has all those settings of `options`.
bool mixesAs(const plan::Plan &compiled, const PipelineOptions &options);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_REPLICASETTINGS_H
