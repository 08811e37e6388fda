//===- ReplicaFile.cpp - Each replica's state in a checkpoint -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/ReplicaFile.h"

#include "base/Replicas.h"
#include "io/Digest.h"

#include <cstring>

using namespace partita;

std::vector<const Tensor *> partita::changingVariables(const Program &program) {
  std::vector<const Tensor *> tensors;
  for (const Variable &variable : program.variables)
    if (isChanging(variable))
      tensors.push_back(&variable.tensor);
  return tensors;
}

static constexpr std::string_view kMixingPrefix = "mixing-";

/// Identifies who mixes with whom, and when. Nothing else that a compiler
/// decides changes what the state of a replica means.
static std::string gossipPlanOf(const Program &program) {
  if (countSavedReplicas(program) == 1)
    return "";
  Digest digest;
  digest.add(std::to_string(program.gossip->every));
  for (const std::vector<int> &groups : program.gossip->rounds)
    digest.add(groups.data(), groups.size() * sizeof(int));
  return std::string(kMixingPrefix) + digest.str() + "/" +
         std::to_string(countReplicas(program));
}

/// Released programs stored the hash of their schedule, which a later compiler
/// does not reproduce. Of such a plan only the number of replicas is compared.
static bool mixesAlike(const std::string &stored, const std::string &own) {
  auto replicasOf = [](const std::string &plan) {
    return plan.substr(plan.rfind('/') + 1);
  };
  return stored.starts_with(kMixingPrefix)
             ? stored == own
             : replicasOf(stored) == replicasOf(own);
}

void partita::describeReplicas(const Program &program, CheckpointIndex &index) {
  index.gossipPlan = gossipPlanOf(program);
}

bool partita::hasReplicasOf(const CheckpointIndex &index,
                            const Program &program) {
  return index.hasReplicas() &&
         mixesAlike(index.gossipPlan, gossipPlanOf(program)) &&
         int(index.state.updatesOfReplicas.size()) == countReplicas(program);
}

std::string partita::noteOnReplicas(const CheckpointIndex &before,
                                    const CheckpointIndex &now) {
  if (!before.hasReplicas() || mixesAlike(before.gossipPlan, now.gossipPlan))
    return "";
  return "the plan has changed, so the run continues from the average of the "
         "checkpoint's " +
         std::to_string(before.state.updatesOfReplicas.size()) + " replicas";
}

void partita::readAverage(const Program &program, const ReplicaReader &read,
                          const Tensor &tensor, Range chunk, std::byte *out) {
  int replicas = countReplicas(program);
  if (replicas == 1 ||
      std::none_of(program.variables.begin(), program.variables.end(),
                   [&](const Variable &variable) {
                     return &variable.tensor == &tensor && isAveraged(variable);
                   }))
    return read(/*replica=*/0, tensor, chunk, out);
  std::vector<float> values(chunk.size());
  std::vector<double> sums(values.size());
  for (int replica = 0; replica < replicas; ++replica) {
    read(replica, tensor, chunk, reinterpret_cast<std::byte *>(values.data()));
    for (std::size_t i = 0; i < values.size(); ++i)
      sums[i] += values[i];
  }
  for (std::size_t i = 0; i < values.size(); ++i)
    values[i] = static_cast<float>(sums[i] / replicas);
  std::memcpy(out, values.data(), values.size() * sizeof(float));
}

static Dims storedDims(const Program &program, const Tensor &tensor) {
  Dims dims = savedDims(program, tensor);
  dims.insert(dims.begin(), countReplicas(program));
  return dims;
}

SafetensorsWriter ReplicaFile::announce(const Program &program) {
  SafetensorsWriter writer;
  for (const Tensor *tensor : changingVariables(program))
    writer.announce(tensor->name, tensor->type, storedDims(program, *tensor));
  writer.note("producer", "partita");
  return writer;
}

ReplicaFile::ReplicaFile(const Program &program, const std::string &path)
    : file(path) {
  for (const Tensor *tensor : changingVariables(program)) {
    const ArrayView *entry = file.find(tensor->name);
    Dims dims = storedDims(program, *tensor);
    if (!entry || entry->type != tensor->type || entry->dims != dims)
      throw Error("'" + path + "' lacks '" + tensor->name + "' as " +
                  toString(dims) + " of " + nameOf(tensor->type) +
                  "; start a new run from the average with --weights");
  }
}

void ReplicaFile::read(int replica, const Tensor &tensor, Range chunk,
                       std::byte *out) const {
  file.find(tensor.name)
      ->read(replica * elementsOf(tensor.dims) + chunk.begin, chunk.size(),
             tensor.type, out);
  file.evict();
}
