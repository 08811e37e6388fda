//===- Amendment.cpp - What a caller changes in a paused run --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Amendment.h"

#include "checkpoint/Store.h"
#include "io/Digest.h"
#include "io/Json.h"
#include "io/Safetensors.h"
#include "io/TrainingNotes.h"

#include <nlohmann/json.hpp>

#include <algorithm>

using namespace partita;

/// Writes the tensors of `changes`, and those of `stored` that it lacks.
static void mergeFiles(const Safetensors &stored, const Safetensors &changes,
                       const std::string &path) {
  std::map<std::string, ArrayView> merged = changes.all();
  merged.insert(stored.all().begin(), stored.all().end());
  std::vector<std::pair<std::string, ArrayView>> tensors(merged.begin(),
                                                         merged.end());
  // With the widest elements first, every tensor is aligned in the file.
  std::stable_sort(tensors.begin(), tensors.end(),
                   [](const auto &a, const auto &b) {
                     return sizeOf(a.second.type) > sizeOf(b.second.type);
                   });
  SafetensorsWriter writer;
  for (const auto &[name, array] : tensors)
    writer.announce(name, array.type, array.dims);
  for (auto [key, text] : stored.metadata()) {
    // The digests of omitted tensors would tell the new model from the old.
    if (Json omitted; key == kOmittedKey && !parseJson(text, omitted)) {
      for (const auto &each : changes.all())
        omitted.erase(each.first);
      text = dumpJson(omitted);
    }
    writer.note(key, text);
  }
  writer.note(kAmendedNote, "true");
  writer.begin(path, FileKind::unpublished);
  for (const auto &each : tensors)
    writer.append(each.second.data, each.second.bytes);
  writer.commit();
}

void partita::amendCheckpoint(const std::string &checkpoints,
                              const std::string &amendment) {
  Safetensors parameters(joinPath(amendment, kParametersFile));
  auto note = parameters.metadata().find(kStepNote);
  if (note == parameters.metadata().end())
    throw Error("--amend: '" + parameters.path() +
                "' lacks the step in its metadata");
  std::int64_t step = std::strtoll(note->second.c_str(), nullptr, 10);
  CheckpointStore store(checkpoints, /*keep=*/0);
  std::optional<Checkpoint> paused = findCheckpoint(checkpoints).found;
  if (!paused || paused->index.state.step < step)
    throw Error("--amend: '" + checkpoints +
                "' has no intact checkpoint of step " + note->second +
                "; restore it from a copy, or begin anew with --restart");
  CheckpointIndex index = paused->index;
  if (index.state.step > step ||
      Safetensors(joinPath(paused->path, kParametersFile))
              .metadata()
              .count(kAmendedNote) > 0)
    return;
  index.state.owesInspection = false;
  // The model may be exported again, with the weights of this step.
  index.identity.modelWeights.clear();
  index.files.clear();
  store.replace(index, [&](const std::string &folder, CheckpointIndex &) {
    for (const std::string &name : index.tensorFiles()) {
      std::string from = joinPath(paused->path, name),
                  changes = joinPath(amendment, name);
      if (name != kReplicasFile && fileExists(changes))
        mergeFiles(Safetensors(from), Safetensors(changes),
                   joinPath(folder, name));
      else
        copyFile(from, joinPath(folder, name));
    }
  });
}
