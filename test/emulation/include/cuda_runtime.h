//===- cuda_runtime.h - CUDA's runtime, emulated ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Stands in for the header of the same name, so that sources for GPUs compile
// as C++ and run on a CPU. Declares what these sources use and nothing more:
// anything else does not compile. Values are those of CUDA 12.
//
// Kernels are plain functions. `cudaLaunchKernel` gets the kernel with its
// type, copies the arguments and queues the grid; the library runs it block by
// block, see library/Blocks.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_CUDA_RUNTIME_H
#define PARTITA_TEST_EMULATION_CUDA_RUNTIME_H

#include <cmath>
#include <cstddef>
#include <cstring>
#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

#define CUDART_VERSION 12040

//===----------------------------------------------------------------------===//
// Types
//===----------------------------------------------------------------------===//

enum cudaError : int {
  cudaSuccess = 0,
  cudaErrorInvalidValue = 1,
  cudaErrorMemoryAllocation = 2,
  cudaErrorInsufficientDriver = 35,
  cudaErrorDevicesUnavailable = 46,
  cudaErrorInvalidDeviceFunction = 98,
  cudaErrorNoDevice = 100,
  cudaErrorInvalidDevice = 101,
  cudaErrorNoKernelImageForDevice = 209,
  cudaErrorECCUncorrectable = 214,
  cudaErrorUnsupportedPtxVersion = 222,
  cudaErrorInvalidResourceHandle = 400,
  cudaErrorNotReady = 600,
  cudaErrorIllegalAddress = 700,
  cudaErrorAssert = 710,
  cudaErrorHardwareStackError = 714,
  cudaErrorIllegalInstruction = 715,
  cudaErrorMisalignedAddress = 716,
  cudaErrorLaunchFailure = 719,
  cudaErrorSystemDriverMismatch = 803,
  cudaErrorStreamCaptureUnsupported = 900,
  cudaErrorStreamCaptureInvalidated = 901,
  cudaErrorStreamCaptureMerge = 902,
  cudaErrorStreamCaptureUnmatched = 903,
  cudaErrorStreamCaptureUnjoined = 904,
  cudaErrorStreamCaptureIsolation = 905,
  cudaErrorCapturedEvent = 907,
  cudaErrorStreamCaptureWrongThread = 908,
};
typedef cudaError cudaError_t;

enum cudaMemcpyKind : int {
  cudaMemcpyHostToHost = 0,
  cudaMemcpyHostToDevice = 1,
  cudaMemcpyDeviceToHost = 2,
  cudaMemcpyDeviceToDevice = 3,
  cudaMemcpyDefault = 4,
};

enum cudaStreamCaptureMode : int {
  cudaStreamCaptureModeGlobal = 0,
  cudaStreamCaptureModeThreadLocal = 1,
  cudaStreamCaptureModeRelaxed = 2,
};

enum cudaStreamCaptureStatus : int {
  cudaStreamCaptureStatusNone = 0,
  cudaStreamCaptureStatusActive = 1,
  cudaStreamCaptureStatusInvalidated = 2,
};

#define cudaStreamNonBlocking 0x01
#define cudaEventDefault 0x00
#define cudaEventDisableTiming 0x02
#define cudaEventRecordDefault 0x00
#define cudaEventRecordExternal 0x01
#define cudaHostAllocDefault 0x00
#define cudaHostRegisterDefault 0x00
#define cudaGraphInstantiateFlagUseNodePriority 8

typedef struct CUstream_st *cudaStream_t;
typedef struct CUevent_st *cudaEvent_t;
typedef struct CUgraph_st *cudaGraph_t;
typedef struct CUgraphNode_st *cudaGraphNode_t;
typedef struct CUgraphExec_st *cudaGraphExec_t;

struct CUuuid_st {
  char bytes[16];
};
typedef struct CUuuid_st cudaUUID_t;

struct cudaDeviceProp {
  char name[256];
  cudaUUID_t uuid;
  std::size_t totalGlobalMem;
  int major, minor;
  int multiProcessorCount;
  int l2CacheSize;
};

struct uint3 {
  unsigned x, y, z;
};

struct dim3 {
  constexpr dim3(unsigned x = 1, unsigned y = 1, unsigned z = 1)
      : x(x), y(y), z(z) {}
  unsigned x, y, z;
};

struct cudaKernelNodeParams {
  void *func;
  dim3 gridDim, blockDim;
  unsigned int sharedMemBytes;
  void **kernelParams;
  void **extra;
};

//===----------------------------------------------------------------------===//
// Calls of the host
//===----------------------------------------------------------------------===//

cudaError_t cudaDriverGetVersion(int *version);
cudaError_t cudaGetDeviceCount(int *count);
cudaError_t cudaGetDevice(int *device);
cudaError_t cudaSetDevice(int device);
cudaError_t cudaGetDeviceProperties(cudaDeviceProp *properties, int device);
cudaError_t cudaDeviceGetStreamPriorityRange(int *lowest, int *highest);

cudaError_t cudaGetLastError();
const char *cudaGetErrorName(cudaError_t error);
const char *cudaGetErrorString(cudaError_t error);

cudaError_t cudaMalloc(void **memory, std::size_t bytes);
cudaError_t cudaFree(void *memory);
cudaError_t cudaHostAlloc(void **memory, std::size_t bytes, unsigned flags);
cudaError_t cudaFreeHost(void *memory);
cudaError_t cudaHostRegister(void *memory, std::size_t bytes, unsigned flags);
cudaError_t cudaHostUnregister(void *memory);
cudaError_t cudaMemGetInfo(std::size_t *free, std::size_t *total);
cudaError_t cudaMemcpyAsync(void *to, const void *from, std::size_t bytes,
                            cudaMemcpyKind kind, cudaStream_t stream);
cudaError_t cudaMemsetAsync(void *memory, int value, std::size_t bytes,
                            cudaStream_t stream);

cudaError_t cudaStreamCreateWithFlags(cudaStream_t *stream, unsigned flags);
cudaError_t cudaStreamCreateWithPriority(cudaStream_t *stream, unsigned flags,
                                         int priority);
cudaError_t cudaStreamDestroy(cudaStream_t stream);
cudaError_t cudaLaunchHostFunc(cudaStream_t stream, void (*function)(void *),
                               void *argument);
cudaError_t cudaStreamQuery(cudaStream_t stream);
cudaError_t cudaStreamSynchronize(cudaStream_t stream);
cudaError_t cudaStreamWaitEvent(cudaStream_t stream, cudaEvent_t event,
                                unsigned flags);

cudaError_t cudaEventCreateWithFlags(cudaEvent_t *event, unsigned flags);
cudaError_t cudaEventDestroy(cudaEvent_t event);
cudaError_t cudaEventRecord(cudaEvent_t event, cudaStream_t stream);
cudaError_t cudaEventRecordWithFlags(cudaEvent_t event, cudaStream_t stream,
                                     unsigned flags);
cudaError_t cudaEventQuery(cudaEvent_t event);
cudaError_t cudaEventSynchronize(cudaEvent_t event);
cudaError_t cudaEventElapsedTime(float *milliseconds, cudaEvent_t from,
                                 cudaEvent_t to);

//===----------------------------------------------------------------------===//
// Graphs
//===----------------------------------------------------------------------===//

cudaError_t cudaStreamBeginCapture(cudaStream_t stream,
                                   cudaStreamCaptureMode mode);
cudaError_t cudaStreamEndCapture(cudaStream_t stream, cudaGraph_t *graph);
cudaError_t cudaStreamGetCaptureInfo_v2(
    cudaStream_t stream, cudaStreamCaptureStatus *status,
    unsigned long long *id = nullptr, cudaGraph_t *graph = nullptr,
    const cudaGraphNode_t **dependencies = nullptr,
    std::size_t *dependencyCount = nullptr);
cudaError_t cudaGraphInstantiate(cudaGraphExec_t *executable, cudaGraph_t graph,
                                 unsigned long long flags = 0);
cudaError_t
cudaGraphExecKernelNodeSetParams(cudaGraphExec_t executable,
                                 cudaGraphNode_t node,
                                 const cudaKernelNodeParams *parameters);
cudaError_t cudaGraphLaunch(cudaGraphExec_t executable, cudaStream_t stream);
cudaError_t cudaGraphExecDestroy(cudaGraphExec_t executable);
cudaError_t cudaGraphDestroy(cudaGraph_t graph);

//===----------------------------------------------------------------------===//
// Launches
//===----------------------------------------------------------------------===//

namespace emulation {

struct Launch;

/// A kernel with its arguments.
class KernelCall {
public:
  virtual ~KernelCall() = default;
  /// What one thread of the grid does.
  virtual void run() const = 0;
  /// A launch of the same kernel with other arguments.
  virtual Launch launch(dim3 grid, dim3 block, void **arguments,
                        std::size_t sharedBytes) const = 0;
};

/// One argument of a kernel, as the checks of a launch see it.
struct Argument {
  const void *value;
  std::size_t size;
  bool isPointer;
  /// Whether bytes between members may hold what lay there before, such as a
  /// part of a pointer.
  bool hasGarbage;
};

/// The argument that a kernel is given, without garbage where the compiler can
/// tell what belongs to the value.
template <typename T> Argument argumentFor(T &value) {
  bool hasGarbage = false;
  if constexpr (std::is_class_v<T> &&
                !std::has_unique_object_representations_v<T>) {
#if __has_builtin(__builtin_clear_padding)
    // Behind an array of structures GCC 12 clears the wrong bytes, except
    // inside a union.
    union {
      T value;
    } cleared{value};
    __builtin_clear_padding(&cleared);
    __builtin_memcpy(static_cast<void *>(&value), &cleared, sizeof(T));
#else
    hasGarbage = true;
#endif
  }
  return {&value, sizeof(T), std::is_pointer_v<T>, hasGarbage};
}

/// A launch as `cudaLaunchKernel` was given it.
struct Launch {
  const void *kernel;
  dim3 grid, block;
  std::size_t sharedBytes;
  std::vector<Argument> arguments;
  std::shared_ptr<const KernelCall> call;
};

template <typename... Parameters> class KernelCallOf final : public KernelCall {
public:
  using Kernel = void (*)(Parameters...);
  using Values = std::tuple<Parameters...>;

  KernelCallOf(Kernel kernel, const Values &values)
      : kernel(kernel), values(values) {}
  void run() const override { std::apply(kernel, values); }
  Launch launch(dim3 grid, dim3 block, void **arguments,
                std::size_t sharedBytes) const override {
    return make(kernel, grid, block, arguments, sharedBytes,
                std::index_sequence_for<Parameters...>());
  }

  template <std::size_t... places>
  static Launch make(Kernel kernel, dim3 grid, dim3 block, void **arguments,
                     std::size_t sharedBytes, std::index_sequence<places...>) {
    static_assert((std::is_trivially_copyable_v<Parameters> && ...),
                  "arguments of kernels are copied byte by byte");
    auto call = std::make_shared<KernelCallOf>(
        kernel, Values(*static_cast<Parameters *>(arguments[places])...));
    return {reinterpret_cast<const void *>(kernel),
            grid,
            block,
            sharedBytes,
            {argumentFor(std::get<places>(call->values))...},
            call};
  }

private:
  Kernel kernel;
  Values values;
};

/// Checks a launch and queues it.
cudaError_t launch(Launch launch, cudaStream_t stream);

} // namespace emulation

struct cudaFuncAttributes {
  int ptxVersion;
};

/// Emulated kernels have all that Ampere's have.
template <typename Kernel>
cudaError_t cudaFuncGetAttributes(cudaFuncAttributes *attributes, Kernel *) {
  attributes->ptxVersion = 80;
  return cudaSuccess;
}

template <typename... Parameters>
cudaError_t cudaLaunchKernel(void (*kernel)(Parameters...), dim3 grid,
                             dim3 block, void **arguments,
                             std::size_t sharedBytes, cudaStream_t stream) {
  return emulation::launch(emulation::KernelCallOf<Parameters...>::make(
                               kernel, grid, block, arguments, sharedBytes,
                               std::index_sequence_for<Parameters...>()),
                           stream);
}

//===----------------------------------------------------------------------===//
// Kernels
//===----------------------------------------------------------------------===//

#ifdef __CUDACC__

#define __host__
#define __device__
#define __global__
#define __launch_bounds__(threads)
// A block is run by one thread of the operating system.
#define __shared__                                                             \
  ::emulation::useSharedMemory();                                              \
  static thread_local

/// Where the thread that runs now lies in its grid. Not `thread_local`, which
/// would call a function for every use of a variable from another file.
extern __thread uint3 threadIdx, blockIdx;
extern __thread uint3 blockDim, gridDim;
constexpr int warpSize = 32;

namespace emulation {

enum class Shuffle { index, up, down, exclusive };

void useSharedMemory();
void syncThreads();
void syncWarp(unsigned mask);
/// Gives every lane of the mask the bytes that the lane it asks for has
/// brought.
void shuffle(Shuffle kind, unsigned mask, void *value, std::size_t bytes,
             int number, int width);
/// The lanes of the mask whose predicate is true.
unsigned vote(unsigned mask, bool predicate);

template <typename T>
T shuffled(Shuffle kind, unsigned mask, T value, int number, int width) {
  static_assert(std::is_arithmetic_v<T> && sizeof(T) >= 4 && sizeof(T) <= 8,
                "shuffles take numbers of 4 or 8 bytes");
  shuffle(kind, mask, &value, sizeof(T), number, width);
  return value;
}

} // namespace emulation

inline void __syncthreads() { emulation::syncThreads(); }
inline void __syncwarp(unsigned mask = 0xFFFFFFFFu) {
  emulation::syncWarp(mask);
}
template <typename T>
T __shfl_sync(unsigned mask, T value, int lane, int width = warpSize) {
  return emulation::shuffled(emulation::Shuffle::index, mask, value, lane,
                             width);
}
template <typename T>
T __shfl_up_sync(unsigned mask, T value, unsigned delta, int width = warpSize) {
  return emulation::shuffled(emulation::Shuffle::up, mask, value,
                             static_cast<int>(delta), width);
}
template <typename T>
T __shfl_down_sync(unsigned mask, T value, unsigned delta,
                   int width = warpSize) {
  return emulation::shuffled(emulation::Shuffle::down, mask, value,
                             static_cast<int>(delta), width);
}
template <typename T>
T __shfl_xor_sync(unsigned mask, T value, int lanes, int width = warpSize) {
  return emulation::shuffled(emulation::Shuffle::exclusive, mask, value, lanes,
                             width);
}
inline unsigned long long atomicMin(unsigned long long *address,
                                    unsigned long long value) {
  unsigned long long old = __atomic_load_n(address, __ATOMIC_RELAXED);
  while (value < old &&
         !__atomic_compare_exchange_n(address, &old, value, /*weak=*/true,
                                      __ATOMIC_RELAXED, __ATOMIC_RELAXED)) {
  }
  return old;
}
inline int __all_sync(unsigned mask, int predicate) {
  return emulation::vote(mask, predicate != 0) == mask;
}
inline int __any_sync(unsigned mask, int predicate) {
  return emulation::vote(mask, predicate != 0) != 0;
}
inline unsigned __ballot_sync(unsigned mask, int predicate) {
  return emulation::vote(mask, predicate != 0);
}

#endif // __CUDACC__

#endif // PARTITA_TEST_EMULATION_CUDA_RUNTIME_H
