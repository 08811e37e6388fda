//===- Launch.cpp - Who has started this process --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Launch.h"

#include <algorithm>
#include <cstdlib>
#include <sstream>
#include <unistd.h>

using namespace partita;

/// No more nodes of a Slurm job are searched for its first task.
static constexpr std::size_t kMostHosts = 65536;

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

/// Returns the number of a variable that holds nothing else.
static std::optional<int> plainNumberIn(const char *variable) {
  std::string text = textIn(variable);
  if (text.find_first_not_of("-0123456789") != std::string::npos)
    return std::nullopt;
  return numberIn(variable);
}

/// Returns "07", "08" and "15" for Slurm's ranges "07-08,15".
static std::vector<std::string> expandRanges(const std::string &ranges) {
  std::vector<std::string> numbers;
  std::istringstream parts(ranges);
  for (std::string part; std::getline(parts, part, ',');) {
    std::string first = part.substr(0, part.find('-'));
    long last = std::atol(part.substr(part.find('-') + 1).c_str());
    for (long each = std::atol(first.c_str());
         each <= last && numbers.size() < kMostHosts; ++each) {
      std::string digits = std::to_string(each);
      if (digits.size() < first.size())
        digits.insert(0, first.size() - digits.size(), '0');
      numbers.push_back(digits);
    }
  }
  return numbers;
}

/// Returns r1n07, r1n08, r2n07, r2n08 and b for Slurm's list
/// "r[1-2]n[07-08],b".
static std::vector<std::string> expandHostList(const std::string &list) {
  std::vector<std::string> hosts, beginnings = {""};
  for (std::size_t at = 0; !list.empty() && at <= list.size(); ++at) {
    if (at == list.size() || list[at] == ',') {
      hosts.insert(hosts.end(), beginnings.begin(), beginnings.end());
      beginnings = {""};
      continue;
    }
    std::vector<std::string> endings = {{list[at]}}, longer;
    if (std::size_t end = list.find(']', at);
        list[at] == '[' && end != std::string::npos) {
      endings = expandRanges(list.substr(at + 1, end - at - 1));
      at = end;
    }
    for (const std::string &beginning : beginnings)
      for (const std::string &ending : endings)
        if (hosts.size() + longer.size() < kMostHosts)
          longer.push_back(beginning + ending);
    beginnings = std::move(longer);
  }
  return hosts;
}

static Launch launchOfSrun(int rank, int tasks, bool isJoinable) {
  Launch launch{"srun", rank, tasks, isJoinable};
  // The list is sorted by name, but the tasks of a heterogeneous job, or with
  // --distribution=arbitrary, begin on any of its nodes.
  launch.firstHost = expandHostList(textIn("SLURM_STEP_NODELIST"));
  if (std::string name = textIn("MASTER_ADDR"); !name.empty())
    launch.firstHost.insert(
        launch.firstHost.begin() + !launch.firstHost.empty(), name);
  // A requeued job keeps its id, and numbers its steps from 0 again.
  launch.job = textIn("SLURM_JOB_ID") + "." + textIn("SLURM_STEP_ID") + "." +
               textIn("SLURM_RESTART_COUNT");
  launch.identifiesAttempt = true;
  launch.isOnOneHost = numberIn("SLURM_STEP_NUM_NODES") == 1;
  return launch;
}

/// Returns true if `size` copies that look for `address` are all on one host.
static bool areOnOneHost(const std::string &address, int size) {
  if (std::optional<int> local = numberIn("LOCAL_WORLD_SIZE"))
    return local == size;
  // Some operators of Kubernetes give just the first pod this address.
  return (address == "localhost" || address.starts_with("127.")) &&
         !std::getenv("KUBERNETES_SERVICE_HOST");
}

/// Reads the variables of torch.distributed, whose address has a `prefix`.
static std::optional<Launch> launchOfTorch(const char *launcher,
                                           const char *rank, int size,
                                           const std::string &prefix = "") {
  if (size < 2)
    return std::nullopt;
  std::string address = textIn(prefix + "MASTER_ADDR");
  Launch launch{launcher,
                plainNumberIn(rank).value_or(-1),
                size,
                /*isJoinable=*/false,
                {address},
                textIn(prefix + "MASTER_PORT") + "." +
                    textIn("TORCHELASTIC_RUN_ID"),
                areOnOneHost(address, size)};
  std::string several = "this process is one of " + std::to_string(size);
  if (!plainNumberIn(rank))
    launch.fault = several + ", but " + rank + " is '" + textIn(rank) +
                   "'; give each its own number from 0, or start them with "
                   "torchrun";
  else if (address.empty())
    launch.fault = several + ", but " + prefix +
                   "MASTER_ADDR is not set; give all the address of the first";
  return launch;
}

/// Kubeflow starts one copy in each pod, and sets the variables that are
/// torchrun's options. Its WORLD_SIZE counts the processes that torchrun would
/// start.
static std::optional<Launch> launchOfPods() {
  std::string nodes = textIn("PET_NNODES");
  int most = std::atoi(nodes.substr(nodes.find(':') + 1).c_str());
  if (numberIn("PET_NODE_RANK")) {
    int pods =
        plainNumberIn("PET_NNODES")
            .value_or(numberIn("WORLD_SIZE").value_or(most) /
                      std::max(numberIn("PET_NPROC_PER_NODE").value_or(1), 1));
    return launchOfTorch("the scheduler", "PET_NODE_RANK", pods,
                         std::getenv("PET_MASTER_ADDR") ? "PET_" : "");
  }
  if (most < 2)
    return std::nullopt;
  Launch launch{"the scheduler", -1, most, /*isJoinable=*/false};
  launch.fault =
      "this pod is one of up to " + std::to_string(most) +
      " in an elastic job, which gives it no rank; start the command "
      "through torchrun, as in 'torchrun --no-python partita train'";
  return launch;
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
  int world = numberIn("WORLD_SIZE").value_or(0);
  if (std::getenv("TORCHELASTIC_RUN_ID"))
    return launchOfTorch("torchrun", "RANK", world);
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
  // Another launcher within a pod gives its processes a LOCAL_RANK.
  bool hasRank = !textIn("RANK").empty();
  if (hasRank ? numberIn("PET_NODE_RANK") && !numberIn("LOCAL_RANK")
              : std::getenv("PET_NNODES") != nullptr)
    return launchOfPods();
  // A batch script may export WORLD_SIZE alone, for the tasks that it starts.
  if (hasRank || numberIn("NODE_RANK"))
    return launchOfTorch("the scheduler", "RANK", world);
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
                                         "NODE_RANK=",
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
  unsetenv(kJobKeyVariable);
  if (std::getenv("OMPI_COMM_WORLD_RANK"))
    return;
  std::vector<std::string> names;
  for (char **each = environ; *each; ++each) {
    std::string_view entry = *each;
    auto begins = [&](const char *with) { return entry.starts_with(with); };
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
  if (!fault.empty())
    return fault + ". If each process is a run of its own, set "
                   "PARTITA_COPIES=off";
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

int partita::nodesOfBatchScript() {
  return std::getenv("SLURM_STEP_ID")
             ? 0
             : numberIn("SLURM_JOB_NUM_NODES").value_or(0);
}

std::optional<int> partita::coresOfTask() {
  std::optional<int> cores = numberIn("SLURM_CPUS_PER_TASK");
  std::optional<Launch> launch = detectLaunch();
  // Under mpirun, several ranks may share what Slurm takes for one task.
  if (cores < 1 || (launch && launch->launcher != "srun"))
    return std::nullopt;
  return cores;
}
