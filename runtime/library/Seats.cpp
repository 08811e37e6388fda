//===- Seats.cpp - Where the ranks of a handle run ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/Seats.h"

#include "base/Grid.h"
#include "base/HostShare.h"
#include "comm/mpi/CallerMpi.h"
#include "library/CallerChannel.h"
#include "library/Errors.h"
#include "library/Target.h"
#include "step/RankDevice.h"

namespace partita::library {

static void checkOptions(const PartitaOptions &options, int ranks) {
  auto require = [](bool holds, const std::string &complaint) {
    if (!holds)
      throw BadCall(complaint);
  };
  require(options.threads >= 0,
          "found " + std::to_string(options.threads) +
              " threads, expected 0 for the default, or more");
  const PartitaMessages *messages = options.messages;
  switch (options.connection) {
  case PARTITA_THREADS:
    // Each process would otherwise train all ranks by itself.
    return require(!options.mpi_comm && !options.nccl_id && !messages &&
                       options.rank == 0,
                   "PARTITA_THREADS takes no rank, mpi_comm, nccl_id or "
                   "messages; set the connection that they are for");
  case PARTITA_MPI:
    return require(options.mpi_comm, "PARTITA_MPI needs mpi_comm");
  case PARTITA_NCCL:
    require(
        target::deviceType() == kDLCUDA,
        "PARTITA_NCCL needs a library for GPUs; compile with --target cuda");
    require(options.nccl_id, "PARTITA_NCCL needs nccl_id");
    require(!options.through_host,
            "through_host needs another connection than PARTITA_NCCL");
    break;
  case PARTITA_MESSAGES:
    require(messages && messages->send && messages->receive && messages->wait,
            "PARTITA_MESSAGES needs messages with all three functions");
    break;
  default:
    throw BadCall("found the connection " +
                  std::to_string(int(options.connection)) +
                  ", expected a PartitaConnection");
  }
  require(options.rank >= 0 && options.rank < ranks,
          "found rank " + std::to_string(options.rank) + ", expected 0 to " +
              std::to_string(ranks - 1));
}

static JoinedWorld join(const PartitaOptions &options, int ranks,
                        Failure &failure) {
  if (options.connection == PARTITA_NCCL)
    return {};
  if (options.connection == PARTITA_MESSAGES)
    return joinOverChannels(options.rank, ranks,
                            callerChannels(*options.messages, failure));
#ifdef PARTITA_HAVE_MPI
  return checkingCall(
      [&] { return joinCallerMpi(options.mpi_comm, ranks, failure); });
#else
  throw BadCall("this library was built without MPI; install MPI (Debian: "
                "libopenmpi-dev) and build Partita again");
#endif
}

std::vector<Seat> takeSeats(const Program &program,
                            const PartitaOptions &options, Failure &failure) {
  const int ranks = program.ranks();
  checkOptions(options, ranks);
  auto shareOf = [&](int index, std::optional<int> localRank, int onMachine,
                     int inProcess) {
    const int threads = options.threads > 0
                            ? options.threads
                            : threadsPerRank(onMachine, inProcess);
    const int gpu = checkingCall([&] {
      return target::chooseGpu(options.gpus ? options.gpus + index : nullptr,
                               localRank);
    });
    return MachineShare{gpu, threads,
                        overlapsByDefault(program, onMachine, threads)};
  };
  std::vector<Seat> seats;
  if (options.connection != PARTITA_THREADS) {
    auto [world, localRank, localSize] = join(options, ranks, failure);
    const int rank = world ? world->rank : options.rank;
    const MachineShare share = shareOf(
        0, world ? std::optional(localRank) : std::nullopt, localSize, 1);
    seats.push_back({rank, share, std::move(world)});
    return seats;
  }
  const std::vector<int> order = ranksByDevice(program);
  for (std::unique_ptr<World> &world : makeThreadWorlds(ranks, failure)) {
    const int rank = world->rank;
    const auto device = int(std::ranges::find(order, rank) - order.begin());
    seats.push_back(
        {rank, shareOf(rank, device, ranks, ranks), std::move(world)});
  }
  return seats;
}

} // namespace partita::library
