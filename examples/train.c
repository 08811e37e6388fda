// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
// Trains a classifier through the library of `partita compile --emit library`.
// docs/reference/library.md has the commands that build it.

#include <partita/library.h>

#include <stdio.h>
#include <stdlib.h>

static void check(PartitaStatus status) {
  if (status != PARTITA_OK) {
    fprintf(stderr, "error: %s\n", partita_error());
    exit(1);
  }
}

// Returns a tensor in host memory for the model's first one of a kind.
static DLTensor allocate(PartitaKind kind, const char **name, int64_t *count) {
  const PartitaTensorInfo *info = partita_describe(0)->tensors;
  while (info->kind != kind)
    ++info;
  *name = info->name;
  *count = 1;
  for (int dim = 0; dim < info->ndim; ++dim)
    *count *= info->shape[dim];
  return (DLTensor){.data = calloc(*count, info->dtype.bits / 8),
                    .device = {kDLCPU, 0},
                    .ndim = info->ndim,
                    .dtype = info->dtype,
                    .shape = (int64_t *)info->shape};
}

int main(void) {
  Partita *model;
  check(partita_open(NULL, &model)); // All ranks run as threads.
  const char *x_name, *labels_name;
  int64_t count, batch;
  DLTensor x = allocate(PARTITA_INPUT, &x_name, &count);
  DLTensor labels = allocate(PARTITA_LABELS, &labels_name, &batch);
  const int64_t features = count / batch;
  for (int step = 0; step < 20; ++step) {
    // Of three classes, each lights up every third feature.
    for (int64_t i = 0; i < count; ++i) {
      int64_t label = (step + i / features) % 3;
      ((int64_t *)labels.data)[i / features] = label;
      ((float *)x.data)[i] = i % features % 3 == label;
    }
    check(partita_write(model, x_name, &x, NULL));
    check(partita_write(model, labels_name, &labels, NULL));
    float loss;
    check(partita_step(model, &loss));
    printf("step %d: loss %.9g\n", step + 1, loss);
  }
  free(x.data);
  free(labels.data);
  check(partita_close(model));
}
