//===- MpiWorld.cpp - Ranks as processes of an MPI job ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The channel over MPI: communicators that hand their collectives to the comm
// stream, and the world of all processes.
//
//===----------------------------------------------------------------------===//

#include "comm/combine/Patterns.h"
#include "comm/messages/ChannelCommunicator.h"
#include "comm/mpi/CallerMpi.h"
#include "comm/mpi/MpiBeacon.h"
#include "comm/mpi/MpiChannel.h"

#include <algorithm>

using namespace partita;

namespace {

//===----------------------------------------------------------------------===//
// The world
//===----------------------------------------------------------------------===//

class MpiWorld final : public World {
public:
  /// Rank r runs on the node nodeOf[r].
  MpiWorld(MPI_Comm comm, int rank, std::vector<int> nodeOf, Failure &failure)
      : World(rank, static_cast<int>(nodeOf.size())), channel(comm, failure),
        nodeOf(std::move(nodeOf)), failure(failure) {}

  void maximum(std::int64_t *values, int count) override {
    reduce(values, count, DType::i64, Reduction::max);
  }

  void sum(double *values, int count) override {
    reduce(values, count, DType::f64, Reduction::sum);
  }

  void broadcast(void *data, std::size_t bytes, int root) override {
    channel.broadcast(data, static_cast<std::int64_t>(bytes), root);
  }

  std::vector<std::vector<std::byte>> gather(const void *data,
                                             std::size_t bytes) override {
    std::vector<std::int64_t> sizes(size);
    std::int64_t mine = static_cast<std::int64_t>(bytes);
    channel.allGather(&mine, sizes.data(), sizeof(mine));
    if (rank != 0) {
      channel.exchange({}, {{0, const_cast<void *>(data), mine}});
      return {};
    }
    std::vector<std::vector<std::byte>> all(size);
    std::vector<Message> receives;
    auto *own = static_cast<const std::byte *>(data);
    all[0].assign(own, own + mine);
    for (int peer = 1; peer < size; ++peer) {
      all[peer].resize(static_cast<std::size_t>(sizes[peer]));
      receives.push_back({peer, all[peer].data(), sizes[peer]});
    }
    channel.exchange(receives, {});
    return all;
  }

  std::unique_ptr<Communicator>
  communicator(const std::vector<int> &members) override {
    MPI_Comm part = channel.split(/*colour=*/members.front(), /*key=*/rank);
    auto place = std::find(members.begin(), members.end(), rank);
    std::vector<int> nodes;
    for (int member : members)
      nodes.push_back(nodeOf[member]);
    return makeCommunicatorOver(std::make_unique<MpiChannel>(part, failure),
                                static_cast<int>(place - members.begin()),
                                nodes);
  }

private:
  void reduce(void *values, int count, DType type, Reduction reduction) {
    std::int64_t bytes = count * std::int64_t(sizeOf(type));
    std::vector<char> all(static_cast<std::size_t>(bytes * size));
    channel.allGather(values, all.data(), bytes);
    std::vector<const void *> parts(size);
    for (int peer = 0; peer < size; ++peer)
      parts[peer] = all.data() + peer * bytes;
    combineInOrder(values, parts, count, type, reduction);
  }

  MpiChannel channel;
  const std::vector<int> nodeOf;
  Failure &failure;
};

//===----------------------------------------------------------------------===//
// Joining and leaving the job
//===----------------------------------------------------------------------===//

/// The ranks of `comm` that share this machine's memory.
MPI_Comm splitByMachine(MPI_Comm comm) {
  MPI_Comm made;
  checkMpi(MPI_Comm_split_type(comm, MPI_COMM_TYPE_SHARED, /*key=*/0,
                               MPI_INFO_NULL, &made),
           "MPI_Comm_split_type");
  return made;
}

MPI_Comm machine() {
  static MPI_Comm ranks = splitByMachine(MPI_COMM_WORLD);
  return ranks;
}

/// The node of every rank: the environment's, or the first rank on its machine.
std::vector<int> nodesOf(MPI_Comm comm, MPI_Comm local, int rank, int size) {
  std::vector<int> nodes = nodesByEnvironment(size);
  if (!nodes.empty())
    return nodes;
  nodes.resize(size);
  int first = rank;
  checkMpi(MPI_Bcast(&first, 1, MPI_INT, /*root=*/0, local), "MPI_Bcast");
  checkMpi(MPI_Allgather(&first, 1, MPI_INT, nodes.data(), 1, MPI_INT, comm),
           "MPI_Allgather");
  return nodes;
}

/// All processes, numbered by their ranks.
MPI_Comm jobRanks = MPI_COMM_NULL;

/// All MPI calls are made either by the rank's own thread, while its streams
/// are idle, or by its comm stream's worker: never by two threads at once.
std::unique_ptr<World> joinAs(const std::vector<int> &ranks, Failure &failure) {
  int provided = MPI_THREAD_SINGLE;
  checkMpi(MPI_Init_thread(nullptr, nullptr, MPI_THREAD_MULTIPLE, &provided),
           "MPI_Init_thread");
  if (provided < MPI_THREAD_SERIALIZED)
    throw Error("this MPI library does not let threads take turns in calling "
                "it, expected at least MPI_THREAD_SERIALIZED; use one that is "
                "built with thread support, as Debian's Open MPI and MPICH");
  int rank = 0, size = 0;
  checkMpi(MPI_Comm_rank(MPI_COMM_WORLD, &rank), "MPI_Comm_rank");
  checkMpi(MPI_Comm_size(MPI_COMM_WORLD, &size), "MPI_Comm_size");
  if (int(ranks.size()) == size)
    rank = ranks[rank];
  checkMpi(MPI_Comm_split(MPI_COMM_WORLD, /*color=*/0, /*key=*/rank, &jobRanks),
           "MPI_Comm_split");
  MPI_Comm comm;
  checkMpi(MPI_Comm_dup(jobRanks, &comm), "MPI_Comm_dup");
  return std::make_unique<MpiWorld>(
      comm, rank, nodesOf(comm, machine(), rank, size), failure);
}

std::unique_ptr<World> join(Failure &failure) { return joinAs({}, failure); }

std::unique_ptr<Beacon> makeBeacon() { return makeMpiBeacon(jobRanks); }

void leave() {
  int initialized = 0;
  MPI_Initialized(&initialized);
  if (initialized)
    MPI_Finalize();
}

void abortJob(int exitCode) {
  int initialized = 0;
  MPI_Initialized(&initialized);
  if (initialized)
    MPI_Abort(MPI_COMM_WORLD, exitCode);
}

int localRank() {
  int rank = 0;
  checkMpi(MPI_Comm_rank(machine(), &rank), "MPI_Comm_rank");
  return rank;
}

int localSize() {
  int size = 0;
  checkMpi(MPI_Comm_size(machine(), &size), "MPI_Comm_size");
  return size;
}

/// Up to the first comma or line break, behind which there are build details.
std::string library() {
  char text[MPI_MAX_LIBRARY_VERSION_STRING] = "";
  int length = 0;
  checkMpi(MPI_Get_library_version(text, &length), "MPI_Get_library_version");
  std::string all(text, static_cast<std::size_t>(std::max(length, 0)));
  return all.substr(0, all.find_first_of(",\n"));
}

} // namespace

const ProcessLauncher &partita::mpiLauncher() {
  static const ProcessLauncher launcher{
      join, leave, abortJob, localRank, localSize, makeBeacon, library, joinAs};
  return launcher;
}

JoinedWorld partita::joinCallerMpi(const void *address, int ranks,
                                   Failure &failure) {
  int initialized = 0, finalized = 0, provided = 0, rank = 0, size = 0;
  MPI_Initialized(&initialized);
  MPI_Finalized(&finalized);
  if (initialized && !finalized)
    MPI_Query_thread(&provided);
  if (!initialized || finalized || provided < MPI_THREAD_SERIALIZED)
    throw Error("ranks communicate on a thread of their own; call "
                "MPI_Init_thread with MPI_THREAD_SERIALIZED or more first");
  MPI_Comm given = *static_cast<const MPI_Comm *>(address), comm;
  if (given != MPI_COMM_NULL)
    checkMpi(MPI_Comm_size(given, &size), "MPI_Comm_size");
  if (size != ranks)
    throw Error("the MPI communicator has " + std::to_string(size) +
                " ranks, expected " + std::to_string(ranks) + " as compiled");
  checkMpi(MPI_Comm_rank(given, &rank), "MPI_Comm_rank");
  checkMpi(MPI_Comm_dup(given, &comm), "MPI_Comm_dup");
  JoinedWorld joined;
  MPI_Comm local = splitByMachine(comm);
  checkMpi(MPI_Comm_rank(local, &joined.localRank), "MPI_Comm_rank");
  checkMpi(MPI_Comm_size(local, &joined.localSize), "MPI_Comm_size");
  joined.world = std::make_unique<MpiWorld>(
      comm, rank, nodesOf(comm, local, rank, size), failure);
  MPI_Comm_free(&local);
  return joined;
}
