//===- CheckpointLoading.cpp - Resuming the tensors -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/callbacks/CheckpointLoading.h"

#include "base/Replicas.h"
#include "checkpoint/Rescue.h"
#include "checkpoint/Scatter.h"
#include "train/state/Variables.h"

#include <filesystem>

#include <cstdio>

using namespace partita;

static std::string identityOfCheckpoint(const Checkpoint &checkpoint) {
  std::string identity;
  for (const std::string &name : checkpoint.index.tensorFiles())
    identity += identityOfFile(joinPath(checkpoint.path, name));
  return identity;
}

/// Returns a reader in each further process that sees the very files whose
/// checksums rank 0 has verified, and null elsewhere.
static std::unique_ptr<CheckpointReader>
openSharedCheckpoint(RankContext &run) {
  Checkpoint checkpoint = *run.job.checkpoints.resumed;
  checkpoint.path = agreeOnText(
      run.world,
      run.isFirst() ? std::filesystem::absolute(checkpoint.path).string() : "");
  std::string identity = identityOfCheckpoint(checkpoint);
  if (agreeOnText(run.world, run.isFirst() ? identity : "") != identity ||
      run.isFirst())
    return nullptr;
  try {
    return std::make_unique<CheckpointReader>(run.program, checkpoint);
  } catch (const Error &) {
    // This host may lack the right to read them.
    return nullptr;
  }
}

/// No replica of a checkpoint of DiLoCo has found its state. Another kind of
/// plan could not use that anyway, but the same kind has lost files.
static void acceptSharedParameters(RankContext &run) {
  const Job &job = run.job;
  const auto &files = job.checkpoints.resumed->index.state.siteFiles;
  const bool couldContinue =
      hasOuterStep(run.program) &&
      int(files.front().size()) * countReplicas(run.program) ==
          run.program.ranks();
  if (couldContinue && job.options.resume == "auto" && job.plan &&
      job.plan->first < job.plan->last) {
    if (run.isFirst())
      run.job.findings["resumption"] = "refused";
    throw AgreedError(
        "no replica finds its state of step " +
        std::to_string(job.plan->first) +
        ", so the run would lose the outer momentum and what the replicas have "
        "not sent yet; use the hosts, the --site-dir and the --zero that it "
        "had, "
        "or go on from the shared parameters with --resume " +
        job.options.checkpoint);
  }
  if (run.isFirst())
    std::fprintf(
        stderr,
        "note: no replica of the checkpoint continues, because the plan "
        "has changed or its files are not in --site-dir; the run starts "
        "from the shared parameters, without their momentum\n");
}

void partita::loadCheckpoint(RankContext &run) {
  const Program &program = run.program;
  RunCheckpoints &checkpoints = run.job.checkpoints;
  World &world = run.world;
  bool sharesFiles = run.job.options.sharedFiles != "off";
  std::unique_ptr<CheckpointReader> opened;
  bool isRescue = checkpoints.resumed->index.isRescue;
  if (sharesFiles && !run.job.oneProcess && !isRescue)
    opened = openSharedCheckpoint(run);
  const CheckpointReader *reader =
      run.isFirst() || (sharesFiles && run.job.oneProcess)
          ? checkpoints.reader.get()
          : opened.get();
  if (run.isFirst() && reader && !checkpoints.reader->conversion.empty())
    std::fprintf(stderr, "note: %s\n", checkpoints.reader->conversion.c_str());

  bool hasReplicas =
      run.sync->resumeReplicas(checkpoints.resumed->index, reader, run.state);
  if (isRescue && !hasReplicas) {
    if (run.isFirst())
      run.job.findings["rescue"] = "unfit";
    throw AgreedError(
        "no replica finds what it has saved when a site was lost; without " +
        std::string(kRescueFile) +
        " in --checkpoint, the run goes on from its last checkpoint");
  }
  if (!hasReplicas)
    run.state.updatesOfReplicas.clear();
  if (!std::exchange(run.state.siteFiles, {}).empty() && !hasReplicas)
    acceptSharedParameters(run);

  // For each variable: whether the files have it, and whether a rank without a
  // reader needs it.
  std::vector<std::int64_t> marks;
  for (const Variable &variable : program.variables) {
    marks.push_back(reader && reader->has(variable.tensor));
    marks.push_back(!reader &&
                    !shardsOf(program, variable.tensor, world.rank).empty());
  }
  world.maximum(marks.data(), int(marks.size()));

  auto readTile = [&](const Variable &variable, const Tile &tile, Range range,
                      std::byte *out) {
    reader->readTile(variable, tile, range, out);
  };
  std::vector<const Tensor *> sent;
  for (std::size_t i = 0; i < program.variables.size(); ++i) {
    const Variable &variable = program.variables[i];
    // Replicas have all that changes.
    if (!marks[2 * i] || (hasReplicas && isChanging(variable)))
      continue;
    if (marks[2 * i + 1])
      sent.push_back(&variable.tensor);
    else
      run.resumedBytes += loadVariable(program, variable, readTile, run.rank);
  }
  scatterVariables(
      program, sent,
      [&](const Tensor &tensor, Range chunk, std::byte *out) {
        reader->read(tensor, chunk, out);
        run.resumedBytes += chunk.size() * std::int64_t(sizeOf(tensor.type));
      },
      run.rank, world);

  // A mapped file would keep its disk space after --keep has removed it.
  world.barrier();
  if (run.isFirst())
    checkpoints.reader.reset();
}
