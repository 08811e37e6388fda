//===- Store.cpp - A directory of checkpoints -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Store.h"

#include "io/File.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <fcntl.h>
#include <filesystem>

using namespace partita;
namespace fs = std::filesystem;

std::string partita::nameOfStep(std::int64_t step) {
  char name[32];
  std::snprintf(name, sizeof(name), "step-%09" PRId64, step);
  return name;
}

std::vector<std::string> partita::listCheckpoints(const std::string &folder) {
  std::map<std::int64_t, std::string, std::greater<>> byStep;
  std::error_code error;
  for (const fs::directory_entry &entry :
       fs::directory_iterator(folder, error)) {
    std::string name = entry.path().filename().string();
    std::int64_t step =
        std::strtoll(name.c_str() + (name.find('-') + 1), nullptr, 10);
    if (name == nameOfStep(step))
      byStep[step] = entry.path().string();
  }
  if (error)
    throw Error("cannot list the checkpoints in '" + folder +
                "': " + error.message());
  std::vector<std::string> paths;
  paths.reserve(byStep.size());
  for (const auto &each : byStep)
    paths.push_back(each.second);
  return paths;
}

static Checkpoint verifyCheckpoint(const std::string &path) {
  MappedFile text(joinPath(path, kIndexFile));
  Checkpoint checkpoint{path, parseCheckpointIndex(text.text(), text.path())};
  for (const auto &[name, expected] : checkpoint.index.files) {
    FileChecksum found = checksumOfFile(joinPath(path, name));
    if (found.bytes != expected.bytes)
      throw Error(name + " has " + std::to_string(found.bytes) +
                  " bytes, expected " + std::to_string(expected.bytes));
    if (found.hash != expected.hash)
      throw Error(name + " does not match its checksum");
  }
  return checkpoint;
}

CheckpointSearch partita::findCheckpoint(const std::string &path) {
  std::vector<std::string> candidates = listCheckpoints(path);
  if (candidates.empty() && fileExists(joinPath(path, kIndexFile)))
    candidates = {path};
  CheckpointSearch search;
  for (const std::string &candidate : candidates) {
    try {
      search.found = verifyCheckpoint(candidate);
      break;
    } catch (const NewerFormat &) {
      throw;
    } catch (const Error &error) {
      search.damaged[candidate] = error.what();
    }
  }
  return search;
}

static void renameFolder(const std::string &from, const std::string &to) {
  std::error_code error;
  fs::rename(from, to, error);
  if (error)
    throw Error("cannot rename '" + from + "' to '" + to +
                "': " + error.message());
}

CheckpointStore::CheckpointStore(std::string folder, std::int64_t keep)
    : path(std::move(folder)), keep(keep) {
  makeFolder(path);
  lock.emplace(path, "another run writes checkpoints to '" + path +
                         "'; stop it or choose another directory");
  clearScratch();
}

std::string CheckpointStore::pathOf(std::int64_t step) const {
  return joinPath(path, nameOfStep(step));
}

std::string CheckpointStore::scratch() const {
  return joinPath(path, ".incomplete");
}

void CheckpointStore::clearScratch() const {
  std::error_code ignored;
  fs::remove_all(scratch(), ignored);
}

void CheckpointStore::continueFrom(const CheckpointSearch &search) {
  for (const std::string &each : listCheckpoints(path)) {
    std::error_code ignored;
    if (search.found && fs::equivalent(each, search.found->path, ignored))
      return;
    if (std::none_of(search.damaged.begin(), search.damaged.end(),
                     [&](const auto &damaged) {
                       return fs::equivalent(each, damaged.first, ignored);
                     }))
      throw Error("--checkpoint: found '" + each +
                  "', which this run does not start from; continue it with "
                  "--resume auto, or choose another directory");
    fs::remove_all(each + ".damaged", ignored);
    renameFolder(each, each + ".damaged");
  }
}

static void syncCheckpoint(const std::string &folder,
                           const CheckpointIndex &index) {
  for (const std::string &name : index.tensorFiles())
    syncFile(joinPath(folder, name));
  syncFile(joinPath(folder, kIndexFile));
  syncFolder(folder);
}

void CheckpointStore::stage(CheckpointIndex &index,
                            const TensorWriter &writeTensors) const {
  makeFolder(scratch());
  writeTensors(scratch(), index);
  for (const std::string &name : index.tensorFiles())
    if (index.files[name].hash.empty())
      index.files[name] = checksumOfFile(joinPath(scratch(), name));
  writeFile(joinPath(scratch(), kIndexFile), dumpCheckpointIndex(index),
            /*syncs=*/false);
}

void CheckpointStore::replace(CheckpointIndex index,
                              const TensorWriter &writeTensors) {
  std::string target = pathOf(index.state.step), old = target + ".replaced";
  stage(index, writeTensors);
  syncCheckpoint(scratch(), index);
  // Network file systems cannot exchange two directories at once.
  if (renameat2(AT_FDCWD, scratch().c_str(), AT_FDCWD, target.c_str(),
                RENAME_EXCHANGE) != 0) {
    renameFolder(target, old);
    renameFolder(scratch(), target);
    renameFolder(old, scratch());
  }
  syncFolder(path);
  clearScratch();
}

void CheckpointStore::add(CheckpointIndex index, bool isUrgent,
                          const TensorWriter &writeTensors) {
  std::string target = pathOf(index.state.step);
  if (fileExists(target))
    return;
  try {
    stage(index, writeTensors);
    if (!isUrgent)
      syncCheckpoint(scratch(), index);
    renameFolder(scratch(), target);
  } catch (...) {
    clearScratch();
    throw;
  }
  if (isUrgent)
    syncCheckpoint(target, index);
  syncFolder(path);
  std::vector<std::string> all = listCheckpoints(path);
  for (; keep > 0 && std::int64_t(all.size()) > keep; all.pop_back()) {
    renameFolder(all.back(), scratch());
    clearScratch();
  }
}
