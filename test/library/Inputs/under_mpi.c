// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
// Runs the example under the caller's MPI. The first process stays out of it.

#include <mpi.h>
#include <partita/library.h>

static MPI_Comm team;

static PartitaStatus open_in_team(Partita **handle) {
  PartitaOptions options = {
      .connection = PARTITA_MPI, .mpi_comm = &team, .threads = 1};
  return partita_open(&options, handle);
}

static int example(void);

int main(void) {
  int provided, rank;
  MPI_Init_thread(NULL, NULL, MPI_THREAD_SERIALIZED, &provided);
  MPI_Comm_rank(MPI_COMM_WORLD, &rank);
  MPI_Comm_split(MPI_COMM_WORLD, rank > 0, rank, &team);
  Partita *handle;
  if (rank > 0)
    example();
  else if (open_in_team(&handle) != PARTITA_BAD_CALL || handle)
    return 1;
  MPI_Barrier(MPI_COMM_WORLD);
  return MPI_Finalize();
}

#define partita_open(options, handle) open_in_team(handle)
#define main example
#include "train.c"
