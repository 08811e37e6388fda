//===- MpiPortTest.cpp - Bytes that cross the network ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Started by mpirun on six ranks. MPI's profiling interface shows the messages
// of the collectives, in which no byte may enter or leave a node twice.
//
//===----------------------------------------------------------------------===//

#include "ChannelValues.h"
#include "comm/messages/Collectives.h"
#include "comm/mpi/MpiChannel.h"

#include <cstdio>
#include <numeric>

using namespace partita;

static constexpr int kRanks = 6;

/// The bytes that this rank has given to MPI, by receiver.
static std::int64_t sentTo[kRanks];

// NOLINTNEXTLINE(readability-identifier-naming)
int MPI_Isend(const void *data, int count, MPI_Datatype type, int peer, int tag,
              MPI_Comm comm, MPI_Request *request) {
  sentTo[peer] += count;
  return PMPI_Isend(data, count, type, peer, tag, comm, request);
}

/// Returns the bytes that have entered and left each node since the last call.
static auto takePortBytes(const Nodes &nodes) {
  std::int64_t sent[kRanks][kRanks];
  MPI_Allgather(sentTo, kRanks, MPI_INT64_T, sent, kRanks, MPI_INT64_T,
                MPI_COMM_WORLD);
  std::fill_n(sentTo, kRanks, 0);
  std::vector<std::int64_t> entered(nodes.count()), left(nodes.count());
  for (int from = 0; from < kRanks; ++from)
    for (int to = 0; to < kRanks; ++to)
      if (nodes.nodeOf(from) != nodes.nodeOf(to)) {
        left[nodes.nodeOf(from)] += sent[from][to];
        entered[nodes.nodeOf(to)] += sent[from][to];
      }
  return std::pair(entered, left);
}

static void check(Channel &channel, int rank, const Nodes &nodes,
                  const Counts &counts) {
  Collectives collectives(channel, rank, nodes);
  std::vector<int> all(kRanks);
  std::iota(all.begin(), all.end(), 0);
  std::vector<Shard> shards;
  std::vector<std::int64_t> owned(nodes.count());
  for (int owner : all) {
    shards.push_back({owner, counts.offset(owner), counts[owner]});
    owned[nodes.nodeOf(owner)] += 4 * counts[owner];
  }
  // Element i of rank r is (r + 1) i, so that the sum is 21 i.
  std::vector<std::int32_t> buffer(counts.total());
  auto fill = [&] {
    for (std::size_t i = 0; i < buffer.size(); ++i)
      buffer[i] = (rank + 1) * static_cast<std::int32_t>(i);
  };
  auto expectSums = [&](const std::string &what) {
    for (std::size_t i = 0; i < buffer.size(); ++i)
      expectSame(buffer[i], 21 * static_cast<std::int32_t>(i), what);
  };
  Elements elements{reinterpret_cast<char *>(buffer.data()), counts.total(),
                    DType::i32, Reduction::sum};
  std::int64_t bytes = elements.bytes(), others = nodes.count() - 1;

  fill();
  collectives.reduceScatter(elements, shards, all);
  auto [entered, left] = takePortBytes(nodes);
  for (int node = 0; node < nodes.count(); ++node) {
    expectSame(left[node], bytes - owned[node], "reduceScatter, out of a node");
    expectSame(entered[node], others * owned[node], "reduceScatter, into it");
  }

  collectives.allGather(elements, shards, all);
  expectSums("allGather");
  std::tie(entered, left) = takePortBytes(nodes);
  for (int node = 0; node < nodes.count(); ++node) {
    expectSame(entered[node], bytes - owned[node], "allGather, into a node");
    expectSame(left[node], others * owned[node], "allGather, out of it");
  }

  fill();
  collectives.allReduce(elements, Algorithm::automatic);
  expectSums("allReduce");
  left = takePortBytes(nodes).second;
  expectSame(std::accumulate(left.begin(), left.end(), std::int64_t(0)),
             2 * others * bytes, "allReduce, out of all nodes");
}

int main(int argc, char **argv) {
  MPI_Init(&argc, &argv);
  int rank = 0;
  MPI_Comm_rank(MPI_COMM_WORLD, &rank);
  MPI_Comm comm;
  MPI_Comm_dup(MPI_COMM_WORLD, &comm);
  Failure failure;
  try {
    MpiChannel channel(comm, failure);
    // Equal nodes, unequal ones, and ranks that are dealt out in turn.
    for (const Nodes &nodes :
         {Nodes({0, 0, 0, 1, 1, 1}), Nodes({0, 0, 1, 1, 2, 2}),
          Nodes({0, 0, 0, 0, 1, 2}), Nodes({0, 1, 2, 0, 1, 0})})
      for (const Counts &counts :
           {Counts(std::vector<std::int64_t>(kRanks, 30'000)),
            unevenCounts(kRanks, 9'001), Counts{0, 0, 0, 0, 50'000, 1}})
        check(channel, rank, nodes, counts);
  } catch (const std::exception &error) {
    std::fprintf(stderr, "rank %d: %s\n", rank, error.what());
    MPI_Abort(MPI_COMM_WORLD, 1);
  }
  MPI_Finalize();
  return 0;
}
