//===- Rescue.cpp - What sites save when another is lost ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Rescue.h"

#include "io/File.h"

using namespace partita;

CheckpointIndex
partita::mergeRescues(const std::vector<CheckpointIndex> &ofSites) {
  CheckpointIndex merged = ofSites.front();
  auto &all = merged.state.siteFiles;
  for (const CheckpointIndex &site : ofSites)
    for (std::size_t i = 0;
         i < std::min(all.size(), site.state.siteFiles.size()); ++i)
      if (all[i].empty())
        all[i] = site.state.siteFiles[i];
  return merged;
}

std::optional<CheckpointIndex>
partita::findRescue(const std::string &checkpoints, std::int64_t step) {
  std::string path = joinPath(checkpoints, kRescueFile);
  try {
    CheckpointIndex index = parseCheckpointIndex(MappedFile(path).text(), path);
    return index.state.step > step ? std::optional(index) : std::nullopt;
  } catch (const Error &) {
    return std::nullopt;
  }
}
