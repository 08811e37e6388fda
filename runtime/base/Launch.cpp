//===- Launch.cpp - Who has started this process --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Launch.h"

#include <algorithm>
#include <cstdlib>
#include <unistd.h>

using namespace partita;

static std::optional<int> numberIn(const char *variable) {
  const char *text = std::getenv(variable);
  if (!text || !*text)
    return std::nullopt;
  return std::atoi(text);
}

static std::string textIn(const std::string &variable) {
  const char *text = std::getenv(variable.c_str());
  return text ? text : "";
}

/// Returns "r1n07" for Slurm's list "r[1-2]n[07-12,15],other".
static std::string firstOfHostList(const std::string &list) {
  std::string name;
  for (std::size_t at = 0; at < list.size() && list[at] != ','; ++at) {
    if (list[at] != '[') {
      name += list[at];
      continue;
    }
    name += list.substr(at + 1, list.find_first_of("-,]", at) - at - 1);
    at = std::min(list.find(']', at), list.size());
  }
  return name;
}

static Launch launchOfSrun(int rank, int tasks, bool isJoinable) {
  Launch launch{"srun", rank, tasks, isJoinable};
  for (const std::string &name :
       {firstOfHostList(textIn("SLURM_STEP_NODELIST")), textIn("MASTER_ADDR")})
    if (!name.empty())
      launch.firstHost.push_back(name);
  launch.job = textIn("SLURM_JOB_ID") + "." + textIn("SLURM_STEP_ID");
  launch.isOnOneHost = numberIn("SLURM_STEP_NUM_NODES") == 1;
  return launch;
}

/// Reads the variables of torch.distributed, whose address has a `prefix`.
static std::optional<Launch> launchOfTorch(const char *launcher,
                                           const char *rank, const char *size,
                                           const std::string &prefix = "") {
  if (numberIn(size) < 2 || !numberIn(rank))
    return std::nullopt;
  return Launch{launcher,
                numberIn(rank).value_or(0),
                numberIn(size).value_or(0),
                /*isJoinable=*/false,
                {textIn(prefix + "MASTER_ADDR")},
                textIn(prefix + "MASTER_PORT") + "." +
                    textIn("TORCHELASTIC_RUN_ID"),
                numberIn("LOCAL_WORLD_SIZE") == numberIn(size)};
}

std::optional<Launch> partita::detectLaunch() {
  // mpirun comes first: in a Slurm job it starts its helpers through srun,
  // whose variables the ranks inherit.
  if (auto rank = numberIn("OMPI_COMM_WORLD_RANK"))
    return Launch{"mpirun", *rank,
                  numberIn("OMPI_COMM_WORLD_SIZE").value_or(0)};
  if (!textIn(kCopiesVariable).empty())
    return std::nullopt;
  // For the same reason, torchrun comes before srun.
  if (std::getenv("TORCHELASTIC_RUN_ID"))
    return launchOfTorch("torchrun", "RANK", "WORLD_SIZE");
  // Unlike SLURM_NTASKS, this is not set in a batch script.
  int tasks = numberIn("SLURM_STEP_NUM_TASKS").value_or(0);
  std::optional<int> rank = numberIn("PMI_RANK"), size = numberIn("PMI_SIZE");
  if (rank && size.value_or(tasks) != tasks)
    return Launch{"mpirun", *rank, *size};
  if (!rank)
    rank = numberIn("PMIX_RANK");
  if (rank && tasks == 0)
    return Launch{"mpirun", *rank, 0};
  if (tasks > 1)
    return launchOfSrun(rank.value_or(numberIn("SLURM_PROCID").value_or(0)),
                        tasks, /*isJoinable=*/rank.has_value());
  if (std::getenv("MASTER_ADDR") && numberIn("RANK"))
    return launchOfTorch("the scheduler", "RANK", "WORLD_SIZE");
  // Kubeflow Trainer sets only the variables that are torchrun's options.
  if (std::getenv("PET_MASTER_ADDR"))
    return launchOfTorch("the scheduler", "PET_NODE_RANK", "PET_NNODES",
                         "PET_");
  return std::nullopt;
}

void partita::forgetScheduler() {
  // SLURM_JOB_ID and the like stay, since Datasets find their files by them.
  constexpr const char *kBeginnings[] = {"GROUP_RANK=",
                                         "GROUP_WORLD_SIZE=",
                                         "LOCAL_RANK=",
                                         "LOCAL_WORLD_",
                                         "MASTER_ADDR=",
                                         "MASTER_PORT=",
                                         "PET_",
                                         "PMI_",
                                         "PMIX_",
                                         "RANK=",
                                         "ROLE_RANK=",
                                         "ROLE_WORLD_SIZE=",
                                         "SLURM_JOBID=",
                                         "SLURM_LOCALID=",
                                         "SLURM_NODELIST=",
                                         "SLURM_PROCID=",
                                         "SLURM_STEP",
                                         "TORCHELASTIC_",
                                         "WORLD_SIZE="};
  // These configure or locate the PMIx library itself.
  constexpr const char *kKept[] = {"PMIX_MCA_", "PMIX_INSTALL_",
                                   "PMIX_PREFIX=", "PMIX_PKG"};
  if (std::getenv("OMPI_COMM_WORLD_RANK"))
    return;
  std::vector<std::string> names;
  for (char **each = environ; *each; ++each) {
    std::string_view entry = *each;
    auto begins = [&](const char *with) { return entry.rfind(with, 0) == 0; };
    if (std::any_of(std::begin(kBeginnings), std::end(kBeginnings), begins) &&
        std::none_of(std::begin(kKept), std::end(kKept), begins))
      names.emplace_back(entry.substr(0, entry.find('=')));
  }
  for (const std::string &name : names)
    unsetenv(name.c_str());
}

std::string Launch::command(int ranks) const {
  return (launcher == "srun" ? "srun -n " : "mpirun -np ") +
         std::to_string(ranks);
}

std::string Launch::obstacle(std::optional<int> joined) const {
  std::string found =
      launcher + " started " + std::to_string(size) + " processes";
  if (!isJoinable && launcher == "srun")
    return found +
           " that cannot find each other, expected an MPI plugin; use srun "
           "--mpi=pmix (srun --mpi=list shows the plugins), mpirun in the "
           "job script, or srun partita train. If each task is a run of its "
           "own, set "
           "PARTITA_COPIES=off";
  if (!isJoinable)
    return found + " that cannot find each other; start partita train in place "
                   "of the program, or use mpirun. If each process is a run of "
                   "its own, set PARTITA_COPIES=off";
  if (!joined || size == 0 || *joined == size)
    return "";
  return found + ", but MPI found " + std::to_string(*joined) +
         "; use the mpirun of the MPI library that the program is linked "
         "with, or srun with the plugin for that library (Open MPI: "
         "--mpi=pmix, MPICH: --mpi=pmi2)";
}

std::optional<int> partita::coresOfTask() {
  std::optional<int> cores = numberIn("SLURM_CPUS_PER_TASK");
  std::optional<Launch> launch = detectLaunch();
  // Under mpirun, several ranks may share what Slurm takes for one task.
  if (cores < 1 || (launch && launch->launcher != "srun"))
    return std::nullopt;
  return cores;
}
