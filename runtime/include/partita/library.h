//===- library.h - The C interface of a compiled model --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// `partita compile --emit library` builds a shared object that exports these
// functions and nothing else. docs/reference/library.md explains them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_LIBRARY_H
#define PARTITA_LIBRARY_H

// The installation has a copy for hosts that lack DLPack.
#if __has_include(<dlpack/dlpack.h>)
#include <dlpack/dlpack.h>
#else
#include "partita/dlpack.h"
#endif

#include <stddef.h>
#include <stdint.h>

// NOLINTBEGIN(modernize-*, readability-identifier-naming): this is C.

#ifdef __cplusplus
extern "C" {
#endif

/// It changes whenever a declaration of this file does.
#define PARTITA_INTERFACE_VERSION 1

typedef enum {
  PARTITA_OK = 0,
  /// The call has changed nothing, and has sent nothing to other ranks.
  PARTITA_BAD_CALL = 1,
  /// The call has run to its end, but a loss or a gradient is not finite, or
  /// a sample breaks an assumption of the model. The handle is still usable.
  PARTITA_BAD_VALUES = 2,
  /// A device or a connection has failed. The handle can only be closed.
  PARTITA_FAILED = 3
} PartitaStatus;

/// Returns why the calling thread's latest failed call has failed.
const char *partita_error(void);

//===----------------------------------------------------------------------===//
// What was compiled
//===----------------------------------------------------------------------===//

typedef enum {
  PARTITA_INPUT = 0,
  PARTITA_LABELS = 1,
  PARTITA_OUTPUT = 2,
  /// A parameter, trained or frozen.
  PARTITA_WEIGHT = 3,
  /// The model never changes it.
  PARTITA_BUFFER = 4,
  /// A step or a forward call changes it in place, as running statistics. In
  /// a function, so is a trained weight that the model itself writes.
  PARTITA_STATE = 5,
  PARTITA_OPTIMIZER_STATE = 6,
  PARTITA_METRIC = 7,
  /// A gradient has the name of what it is the gradient of.
  PARTITA_OUTPUT_GRADIENT = 8,
  PARTITA_INPUT_GRADIENT = 9,
  PARTITA_WEIGHT_GRADIENT = 10
} PartitaKind;

typedef struct {
  const char *name;
  PartitaKind kind;
  DLDataType dtype;
  int ndim;
  /// The shape of the whole tensor.
  const int64_t *shape;
  /// The rank's tile of a function's tensor. Both are null if it has none,
  /// and in a program.
  const int64_t *tile_start, *tile_shape;
  /// Whether these calls of a function take the tile. None takes an empty one.
  int in_forward, in_backward;
  /// A variable's initializer in the ONNX file, and whether that is its
  /// transpose. The name is empty if the file has none, and null for any other
  /// tensor.
  const char *onnx_name;
  int onnx_transposed;
} PartitaTensorInfo;

typedef struct {
  /// This is PARTITA_INTERFACE_VERSION as the library has it.
  int version;
  const char *name;
  /// This is kDLCPU or kDLCUDA.
  DLDeviceType device_type;
  int ranks;
  /// The rank's device in the machine that was planned for.
  int planned_device;
  int is_function, has_backward;
  /// All ranks list the same tensors in the same order.
  int tensor_count;
  const PartitaTensorInfo *tensors;
  /// The sizes of `saved` and `temporaries` in this rank's PartitaCall.
  size_t saved_bytes, temporary_bytes;
  /// The samples of a program's step over all ranks, and the places among
  /// them, in ascending order, of those that the rank reads.
  int64_t batch, sample_count;
  const int64_t *samples;
} PartitaDescription;

/// Describes the model as `rank` sees it, or returns null. It needs no device,
/// and the result lasts as long as the process.
const PartitaDescription *partita_describe(int rank);

//===----------------------------------------------------------------------===//
// Opening
//===----------------------------------------------------------------------===//

typedef enum {
  /// The handle has all ranks, and runs them as threads.
  PARTITA_THREADS = 0,
  /// Over MPI, NCCL or the caller's messages, each handle has one rank. All
  /// ranks must then make the same calls in the same order.
  PARTITA_MPI = 1,
  PARTITA_NCCL = 2,
  PARTITA_MESSAGES = 3
} PartitaConnection;

/// The caller's transport for host memory. `send` and `receive` begin a
/// transfer without waiting for the peer, and `wait` ends it. Messages of one
/// sender and tag must arrive in order. Each function returns 0 for success,
/// and may be called on any thread, by one at a time.
typedef struct {
  void *context;
  int (*send)(void *context, int peer, int tag, const void *data, size_t bytes,
              void **request);
  int (*receive)(void *context, int peer, int tag, void *data, size_t bytes,
                 void **request);
  int (*wait)(void *context, void *request);
} PartitaMessages;

typedef struct {
  char bytes[128];
} PartitaNcclId;

/// One rank makes the identifier for PARTITA_NCCL, and the caller passes it on.
PartitaStatus partita_make_nccl_id(PartitaNcclId *id);

/// Zero selects the default of each field.
typedef struct {
  /// Initial weights, in any form that a training program's --weights takes.
  const char *weights;
  /// The emitted folder. The default is the library's path and ".src".
  const char *folder;
  /// The seed of a program's random numbers.
  uint64_t seed;
  /// The threads of each CPU rank. By default the ranks divide the cores.
  int threads;
  /// The GPU of each rank of the handle.
  const int *gpus;
  /// If set, GPUs communicate through host memory, and may be shared by ranks.
  int through_host;

  PartitaConnection connection;
  /// The address of an MPI_Comm, for PARTITA_MPI.
  const void *mpi_comm;
  /// The handle's rank, for PARTITA_NCCL and PARTITA_MESSAGES.
  int rank;
  const PartitaNcclId *nccl_id;
  const PartitaMessages *messages;
} PartitaOptions;

typedef struct PartitaHandle Partita;

/// `options` may be null. After an error `*handle` is null.
PartitaStatus partita_open(const PartitaOptions *options, Partita **handle);
/// Waits for the handle's work and frees it. A null handle is no error.
PartitaStatus partita_close(Partita *handle);

//===----------------------------------------------------------------------===//
// Programs
//===----------------------------------------------------------------------===//

// These calls return when their work is done. A tensor may lie on a GPU, and is
// then copied in the order of `stream`, a cudaStream_t.

/// Copies a whole tensor, of which each rank keeps its part. Inputs and labels
/// may instead have only the samples that the handle's one rank reads.
PartitaStatus partita_write(Partita *handle, const char *name,
                            const DLTensor *from, void *stream);
/// Gives each caller a whole tensor.
PartitaStatus partita_read(Partita *handle, const char *name,
                           const DLTensor *to, void *stream);

/// Trains on the inputs and labels that were written last. `loss` may be null.
PartitaStatus partita_step(Partita *handle, float *loss);
/// Computes the outputs for those inputs, in eval mode.
PartitaStatus partita_predict(Partita *handle);

/// The numbers are "lr", other columns of a schedule table, and the counts
/// "steps" and "updates". "gradient_norm" and "loss_scale" can only be read.
PartitaStatus partita_set(Partita *handle, const char *name, double value);
PartitaStatus partita_get(Partita *handle, const char *name, double *value);

//===----------------------------------------------------------------------===//
// Functions
//===----------------------------------------------------------------------===//

/// One rank's arguments of a forward call, and later of its backward call.
typedef struct {
  /// One for each tensor of the description. Those that the pass does not take
  /// are not looked at.
  const DLTensor *tensors;
  int tensor_count;
  /// The block of saved values, and its size.
  void *saved;
  size_t saved_bytes;
  /// If this is null, the handle allocates temporaries once and keeps them.
  void *temporaries;
  size_t temporary_bytes;
  /// On GPUs, the call's work is ordered as if it ran on this cudaStream_t.
  void *stream;
  /// These two decide the masks of dropout, and are equal on all ranks. For a
  /// `step` of 0, the handle takes one that it has not chosen before.
  uint64_t seed;
  int64_t step;
  /// A forward call fills this in, and its backward call uses it up.
  struct {
    uint64_t ticket, seed;
    int64_t step;
  } forward;
} PartitaCall;

/// `calls` has one element for each rank of the handle. On GPUs these return
/// when the work is queued.
PartitaStatus partita_forward(Partita *handle, PartitaCall *calls);
PartitaStatus partita_backward(Partita *handle, PartitaCall *calls);

/// Waits for the calls so far, and reports what has gone wrong in them.
PartitaStatus partita_synchronize(Partita *handle);

/// Copies the initial value of a weight, a buffer or a state: the tile of
/// `rank`, or all of it for a rank of -1.
PartitaStatus partita_read_initial(Partita *handle, const char *name, int rank,
                                   const DLTensor *to, void *stream);

#ifdef __cplusplus
}
#endif

// NOLINTEND(modernize-*, readability-identifier-naming)

#endif // PARTITA_LIBRARY_H
