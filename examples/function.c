// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
// Calls the library of `partita compile --function` on CPUs, with made-up
// inputs and gradients, and prints the seconds that each pair of calls takes.
// docs/reference/library.md has the commands that build it.

#include <partita/library.h>

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static void check(PartitaStatus status) {
  if (status != PARTITA_OK) {
    fprintf(stderr, "error: %s\n", partita_error());
    exit(1);
  }
}

// Returns a rank's tile of a tensor. Integers are 0, which is a valid index.
static DLTensor make_tile(Partita *model, const PartitaTensorInfo *info,
                          int rank) {
  size_t count = 1;
  for (int dim = 0; dim < info->ndim; ++dim)
    count *= info->tile_shape[dim];
  const DLTensor tile = {.data = calloc(count, (info->dtype.bits + 7) / 8),
                         .device = {kDLCPU, 0},
                         .ndim = info->ndim,
                         .dtype = info->dtype,
                         .shape = (int64_t *)info->tile_shape};
  if (info->kind == PARTITA_WEIGHT || info->kind == PARTITA_BUFFER ||
      info->kind == PARTITA_STATE)
    check(partita_read_initial(model, info->name, rank, &tile, NULL));
  else if (info->dtype.code == kDLFloat && info->dtype.bits == 32)
    for (size_t i = 0; i < count; ++i)
      ((float *)tile.data)[i] = (float)(i * 37 % 101) / 101 - 0.5F;
  return tile;
}

static PartitaCall make_call(Partita *model, int rank) {
  const PartitaDescription *own = partita_describe(rank);
  DLTensor *tiles = calloc(own->tensor_count, sizeof(DLTensor));
  for (int i = 0; i < own->tensor_count; ++i)
    if (own->tensors[i].tile_shape)
      tiles[i] = make_tile(model, &own->tensors[i], rank);
  return (PartitaCall){.tensors = tiles,
                       .tensor_count = own->tensor_count,
                       .saved = malloc(own->saved_bytes),
                       .saved_bytes = own->saved_bytes};
}

static double now(void) {
  struct timespec time;
  timespec_get(&time, TIME_UTC);
  return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

int main(void) {
  Partita *model;
  check(partita_open(&(PartitaOptions){.threads = 1}, &model));
  const PartitaDescription *all = partita_describe(0);
  PartitaCall calls[all->ranks];
  for (int rank = 0; rank < all->ranks; ++rank)
    calls[rank] = make_call(model, rank);
  for (int round = 0; round < 5; ++round) {
    const double begin = now();
    check(partita_forward(model, calls));
    // Your loss computes the outputs' gradients here.
    if (all->has_backward)
      check(partita_backward(model, calls));
    // Your optimizer changes the weights here.
    printf("%.6f\n", now() - begin);
  }
  check(partita_close(model));
}
