//===- FaultReport.cpp - Why a rank on a GPU has failed -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/FaultReport.h"

#include "io/Json.h"

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <nlohmann/json.hpp>

using namespace partita;

/// One write keeps the line whole among those of other processes.
static void append(const char *variable, const std::string &line) {
  if (const char *path = std::getenv(variable))
    std::ofstream(path, std::ios::app) << line + '\n';
}

static Json lineOf(int rank, Cause cause, const RouteInfo *route,
                   std::int64_t steps) {
  Json line = {{"rank", rank}, {"cause", spellingOf(cause)}, {"steps", steps}};
  if (cause == Cause::route && route)
    line["route"] = route->name;
  return line;
}

void FaultReport::suspect(int rank, Cause cause, const RouteInfo *route) {
  if (!isForGpus)
    return;
  std::lock_guard<std::mutex> lock(mutex);
  History &history = ranks[rank];
  if (cause != history.suspect || route != history.route)
    append(kFaultReportVariable,
           dumpJson(lineOf(rank, cause, route, history.steps)));
  history = {history.steps, cause, route, history.steps};
}

void FaultReport::noteStep(int rank) {
  if (!isForGpus)
    return;
  std::unique_lock<std::mutex> lock(mutex);
  History &history = ranks[rank];
  if (++history.steps != history.suspectedAt + kStepsOfProof)
    return;
  lock.unlock();
  acquit(rank);
}

int FaultReport::patience() {
  std::lock_guard<std::mutex> lock(mutex);
  const bool isProven =
      !ranks.empty() &&
      std::all_of(ranks.begin(), ranks.end(), [](const auto &each) {
        return each.second.steps >= kStepsOfProof &&
               each.second.suspect == Cause::other;
      });
  return isForGpus && isSlowStart && !isProven ? kPatience : 1;
}

Cause FaultReport::blame(const History &history, const GpuError &error) {
  if (error.cause == Cause::memory || error.cause == Cause::graph)
    return error.cause;
  if (history.suspect != Cause::other)
    return history.suspect;
  // After a completed step the links are known to work. A link error then means
  // a lost connection, which no fallback mends.
  return history.steps == 0 ? error.cause : Cause::other;
}

static bool isInEffect(const Fallback &row) {
  return !row.flag && row.cause == Cause::link &&
         std::all_of(
             std::begin(row.variables), std::end(row.variables),
             [](const Fallback::Variable &each) {
               const char *value = each.name ? std::getenv(each.name) : nullptr;
               return !each.name || (value && std::string(value) == each.value);
             });
}

/// Returns advice to avoid the routes that this rank has used, or "". A kernel
/// that has passed its check may still fail at sizes that the check did not
/// try.
static std::string adviceOnRoutes() {
  std::string names;
  for (const RouteInfo &each : kRoutes)
    if (each.canBeAvoided && takenRoutes()[std::size_t(each.route)] &&
        each.route != Route::graphs && each.route != Route::copiesPinned)
      names += (names.empty() ? "" : ",") + std::string(each.name);
  return names.empty() ? ""
                       : std::string(". Slower kernels may work: try ") +
                             kAvoidRoutesVariable + "=" + names;
}

std::string FaultReport::adviceFor(Cause cause, const RouteInfo *route) const {
  if (cause == Cause::memory)
    return ". To leave more room beside the arena, lower the GPU's memory in "
           "the file of --machine";
  if (cause == Cause::link ? !usesNccl : cause == Cause::route && !route)
    return "";
  const std::string name = cause == Cause::route ? route->name : "";
  std::string text;
  for (const Fallback &row : kFallbacks)
    if (row.cause == cause && !isInEffect(row))
      text += (text.empty() ? ". Try " : ", then ") + row.switches() + name;
  if (cause == Cause::link)
    text += ". NCCL_DEBUG=INFO shows what NCCL tries, and NCCL_SOCKET_IFNAME "
            "chooses its network interface";
  return text;
}

FaultReport::Diagnosis
FaultReport::diagnose(int rank, const std::exception &error, bool isTimeOut) {
  if (!isForGpus)
    return {causeOf(error), error.what()};
  std::lock_guard<std::mutex> lock(mutex);
  const History &history = ranks[rank];
  const auto *ofGpu = dynamic_cast<const GpuError *>(&error);
  const Cause cause = ofGpu ? blame(history, *ofGpu) : causeOf(error);
  Json line = lineOf(rank, cause, history.route, history.steps);
  const bool failsEarly =
      ofGpu && cause == Cause::other && history.steps < kStepsOfProof;
  const std::string message =
      error.what() + (failsEarly ? adviceOnRoutes() : "");
  line["message"] = message;
  if (isTimeOut)
    line["timed_out"] = true;
  if (ofGpu && cause == Cause::memory) {
    const auto room = std::int64_t(ofGpu->roomForArena);
    line["room"] = room;
    line["had_arena"] = ofGpu->hadArena;
    // This file's format has been released, and users' own launchers may read
    // it.
    append("PARTITA_MEMORY_REPORT",
           std::to_string(rank) + ' ' + std::to_string(room));
  }
  append(kFaultReportVariable, dumpJson(line));
  const bool needsAdvice = cause != Cause::memory || (ofGpu && ofGpu->hadArena);
  return {cause,
          message + (needsAdvice ? adviceFor(cause, history.route) : "")};
}
