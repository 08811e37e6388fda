//===- Runtime.cpp - The calls of CUDA's runtime ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements the host's side of cuda_runtime.h. What CUDA answers with a status
// gets that status; what CUDA leaves undefined, and flags that no program of
// ours uses, are faults.
//
//===----------------------------------------------------------------------===//

#include "cuda_runtime.h"

#include "Blocks.h"
#include "Crash.h"
#include "Fault.h"
#include "Graphs.h"
#include "Memory.h"
#include "Mishaps.h"
#include "Runtime.h"
#include "Sanitizers.h"
#include "Streams.h"

#include <cstdint>
#include <limits>
#include <unistd.h>

using namespace emulation;

static thread_local int deviceOfThread = 0;
static thread_local cudaError_t lastError = cudaSuccess;

cudaError_t emulation::note(cudaError_t error) {
  if (error != cudaSuccess && error != cudaErrorNotReady)
    lastError = error;
  return error;
}

int emulation::currentDevice() { return deviceOfThread; }

std::shared_ptr<Stream> emulation::usableStream(const char *call,
                                                cudaStream_t handle) {
  std::shared_ptr<Stream> stream = streamFor(call, handle);
  if (stream->device != deviceOfThread)
    fault(call, "found " + stream->name() + " while device " +
                    std::to_string(deviceOfThread) +
                    " is the thread's current one; expected a stream of the "
                    "current device");
  return stream;
}

//===----------------------------------------------------------------------===//
// Errors and devices
//===----------------------------------------------------------------------===//

namespace {
struct ErrorText {
  cudaError_t error;
  const char *name, *text;
};
constexpr ErrorText kErrors[] = {
    {cudaSuccess, "cudaSuccess", "no error"},
    {cudaErrorInvalidValue, "cudaErrorInvalidValue", "invalid argument"},
    {cudaErrorMemoryAllocation, "cudaErrorMemoryAllocation", "out of memory"},
    {cudaErrorNoDevice, "cudaErrorNoDevice",
     "no CUDA-capable device is detected"},
    {cudaErrorInvalidDevice, "cudaErrorInvalidDevice",
     "invalid device ordinal"},
    {cudaErrorInvalidResourceHandle, "cudaErrorInvalidResourceHandle",
     "invalid resource handle"},
    {cudaErrorStreamCaptureUnsupported, "cudaErrorStreamCaptureUnsupported",
     "operation not permitted when stream is capturing"},
    {cudaErrorStreamCaptureInvalidated, "cudaErrorStreamCaptureInvalidated",
     "operation failed due to a previous error during capture"},
    {cudaErrorStreamCaptureMerge, "cudaErrorStreamCaptureMerge",
     "operation would result in a merge of separate capture sequences"},
    {cudaErrorStreamCaptureUnmatched, "cudaErrorStreamCaptureUnmatched",
     "capture was not ended in the same stream as it began"},
    {cudaErrorStreamCaptureUnjoined, "cudaErrorStreamCaptureUnjoined",
     "capturing stream has unjoined work"},
    {cudaErrorStreamCaptureIsolation, "cudaErrorStreamCaptureIsolation",
     "dependency created on uncaptured work in another stream"},
    {cudaErrorCapturedEvent, "cudaErrorCapturedEvent",
     "operation not permitted on an event last recorded in a capturing "
     "stream"},
    {cudaErrorStreamCaptureWrongThread, "cudaErrorStreamCaptureWrongThread",
     "attempt to terminate a thread-local capture sequence from another "
     "thread"},
    {cudaErrorLaunchFailure, "cudaErrorLaunchFailure",
     "unspecified launch failure"},
    {cudaErrorNotReady, "cudaErrorNotReady", "device not ready"},
};
} // namespace

/// What is known of an error; the emulation returns no others.
static const ErrorText &textOf(cudaError_t error) {
  for (const ErrorText &text : kErrors)
    if (text.error == error)
      return text;
  static const ErrorText unknown = {cudaSuccess, "unrecognized error code",
                                    "unrecognized error code"};
  return unknown;
}

const char *cudaGetErrorName(cudaError_t error) { return textOf(error).name; }

const char *cudaGetErrorString(cudaError_t error) { return textOf(error).text; }

cudaError_t cudaGetLastError() { return std::exchange(lastError, cudaSuccess); }

cudaError_t cudaDriverGetVersion(int *version) {
  *version = CUDART_VERSION;
  return cudaSuccess;
}

cudaError_t cudaGetDeviceCount(int *count) {
  *count = settings().devices;
  return note(*count > 0 ? cudaSuccess : cudaErrorNoDevice);
}

cudaError_t cudaGetDevice(int *device) {
  *device = deviceOfThread;
  return cudaSuccess;
}

cudaError_t cudaSetDevice(int device) {
  if (device < 0 || device >= settings().devices)
    return note(cudaErrorInvalidDevice);
  deviceOfThread = device;
  return cudaSuccess;
}

cudaError_t cudaGetDeviceProperties(cudaDeviceProp *properties, int device) {
  if (device < 0 || device >= settings().devices)
    return note(cudaErrorInvalidDevice);
  *properties = {};
  std::string name = "emulated GPU " + std::to_string(device);
  std::memcpy(properties->name, name.c_str(), name.size());
  std::memcpy(properties->uuid.bytes, "emulated", 8);
  const int card = settings().firstDevice + device;
  std::memcpy(properties->uuid.bytes + 8, &card, sizeof(card));
  // Test hosts have names of their own, and so GPUs of their own.
  char host[256] = "";
  gethostname(host, sizeof(host) - 1);
  const auto ofHost = std::uint32_t(std::hash<std::string>()(host));
  std::memcpy(properties->uuid.bytes + 12, &ofHost, sizeof(ofHost));
  properties->totalGlobalMem = settings().memory;
  properties->major = settings().architecture / 10;
  properties->minor = settings().architecture % 10;
  // One thread does all of a device's work.
  properties->multiProcessorCount = 1;
  properties->l2CacheSize = 1 << 20;
  return cudaSuccess;
}

cudaError_t cudaDeviceGetStreamPriorityRange(int *lowest, int *highest) {
  *lowest = 0;
  *highest = -5;
  return cudaSuccess;
}

//===----------------------------------------------------------------------===//
// Memory
//===----------------------------------------------------------------------===//

cudaError_t cudaMalloc(void **memory, std::size_t bytes) {
  if (fails("cudaMalloc"))
    return note(cudaErrorLaunchFailure);
  if (isForbidden("cudaMalloc"))
    return note(cudaErrorStreamCaptureUnsupported);
  watchForCrashes();
  *memory = allocate(Kind::device, deviceOfThread, bytes);
  return note(*memory ? cudaSuccess : cudaErrorMemoryAllocation);
}

cudaError_t cudaFree(void *memory) {
  if (!memory)
    return cudaSuccess;
  if (isForbidden("cudaFree"))
    return note(cudaErrorStreamCaptureUnsupported);
  if (int device = deviceOf(memory); device >= 0)
    waitForStreams(device);
  freeMemory("cudaFree", Kind::device, memory);
  return cudaSuccess;
}

cudaError_t cudaHostAlloc(void **memory, std::size_t bytes, unsigned flags) {
  if (fails("cudaHostAlloc"))
    return note(cudaErrorLaunchFailure);
  if (isForbidden("cudaHostAlloc"))
    return note(cudaErrorStreamCaptureUnsupported);
  watchForCrashes();
  if (flags != cudaHostAllocDefault)
    fault("cudaHostAlloc", "found the flags " + std::to_string(flags) +
                               ", expected cudaHostAllocDefault");
  *memory = allocate(Kind::pinned, deviceOfThread, bytes);
  return note(*memory ? cudaSuccess : cudaErrorMemoryAllocation);
}

cudaError_t cudaFreeHost(void *memory) {
  if (!memory)
    return cudaSuccess;
  if (isForbidden("cudaFreeHost"))
    return note(cudaErrorStreamCaptureUnsupported);
  waitForStreams(deviceOfThread);
  freeMemory("cudaFreeHost", Kind::pinned, memory);
  return cudaSuccess;
}

cudaError_t cudaHostRegister(void *memory, std::size_t bytes, unsigned flags) {
  if (fails("cudaHostRegister"))
    return note(cudaErrorInvalidValue);
  if (isForbidden("cudaHostRegister"))
    return note(cudaErrorStreamCaptureUnsupported);
  if (flags != cudaHostRegisterDefault)
    fault("cudaHostRegister", "found the flags " + std::to_string(flags) +
                                  ", expected cudaHostRegisterDefault");
  return note(registerMemory(memory, bytes) ? cudaSuccess
                                            : cudaErrorMemoryAllocation);
}

cudaError_t cudaHostUnregister(void *memory) {
  if (isForbidden("cudaHostUnregister"))
    return note(cudaErrorStreamCaptureUnsupported);
  unregisterMemory(memory);
  return cudaSuccess;
}

cudaError_t cudaMemGetInfo(std::size_t *free, std::size_t *total) {
  if (fails("cudaMemGetInfo"))
    return note(cudaErrorLaunchFailure);
  *free = bytesLeft(deviceOfThread);
  *total = settings().memory;
  return cudaSuccess;
}

cudaError_t cudaMemcpyAsync(void *to, const void *from, std::size_t bytes,
                            cudaMemcpyKind kind, cudaStream_t handle) {
  if (fails("cudaMemcpyAsync"))
    return note(cudaErrorLaunchFailure);
  const char *call = "cudaMemcpyAsync";
  std::shared_ptr<Stream> stream = usableStream(call, handle);
  Range target{call, "to", to, bytes}, source{call, "from", from, bytes};
  bool isPinned = true;
  switch (kind) {
  case cudaMemcpyHostToDevice:
    checkDeviceRange(target, stream->device);
    isPinned = checkHostRange(source);
    break;
  case cudaMemcpyDeviceToHost:
    checkDeviceRange(source, stream->device);
    isPinned = checkHostRange(target);
    break;
  case cudaMemcpyDeviceToDevice:
    checkDeviceRange(target, stream->device);
    checkDeviceRange(source, stream->device);
    break;
  default:
    fault(call, "found the kind " + std::to_string(kind) +
                    ", expected cudaMemcpyHostToDevice, "
                    "cudaMemcpyDeviceToHost or cudaMemcpyDeviceToDevice");
  }
  auto *toByte = static_cast<std::byte *>(to);
  auto *fromByte = static_cast<const std::byte *>(from);
  if (toByte < fromByte + bytes && fromByte < toByte + bytes)
    fault(call, "found " + std::to_string(bytes) + " bytes at " +
                    hexadecimal(to) + " and at " + hexadecimal(from) +
                    ", which overlap; expected them apart");
  if (bytes == 0)
    return cudaSuccess;
  if (isPinned) {
    stream->push("a copy", [=] { std::memcpy(to, from, bytes); });
    return note(statusOf(*stream));
  }
  if (stream->capturing().capture)
    fault(call, "found host memory that is not pinned in the work of a graph, "
                "which is not emulated");
  // Memory that is not pinned: the host waits for what comes before, and has
  // its bytes taken, or given, before the call returns.
  stream->waitUntilIdle();
  if (kind == cudaMemcpyHostToDevice) {
    std::vector<std::byte> taken(fromByte, fromByte + bytes);
    stream->push("a copy", [to, taken = std::move(taken)] {
      std::memcpy(to, taken.data(), taken.size());
    });
    return cudaSuccess;
  }
  stream->push("a copy", [=] { std::memcpy(to, from, bytes); });
  stream->waitUntilIdle();
  return cudaSuccess;
}

cudaError_t cudaMemsetAsync(void *memory, int value, std::size_t bytes,
                            cudaStream_t handle) {
  if (fails("cudaMemsetAsync"))
    return note(cudaErrorLaunchFailure);
  const char *call = "cudaMemsetAsync";
  std::shared_ptr<Stream> stream = usableStream(call, handle);
  checkDeviceRange({call, "memory", memory, bytes}, stream->device);
  if (bytes == 0)
    return cudaSuccess;
  stream->push("a memset", [=] { std::memset(memory, value, bytes); });
  return note(statusOf(*stream));
}

//===----------------------------------------------------------------------===//
// Streams
//===----------------------------------------------------------------------===//

/// Priorities say what to prefer, not what comes first: streams ignore them.
static cudaError_t makeStream(const char *call, cudaStream_t *handle,
                              unsigned flags) {
  if (flags != cudaStreamNonBlocking)
    fault(call, "found the flags " + std::to_string(flags) +
                    ", expected cudaStreamNonBlocking: streams that wait for "
                    "the default stream are not emulated");
  std::shared_ptr<Stream> stream = Stream::make(deviceOfThread);
  *handle = reinterpret_cast<cudaStream_t>(stream.get());
  keepStream(stream);
  return cudaSuccess;
}

cudaError_t cudaStreamCreateWithFlags(cudaStream_t *stream, unsigned flags) {
  return makeStream("cudaStreamCreateWithFlags", stream, flags);
}

cudaError_t cudaStreamCreateWithPriority(cudaStream_t *stream, unsigned flags,
                                         int priority) {
  if (fails("cudaStreamCreateWithPriority"))
    return note(cudaErrorLaunchFailure);
  int lowest, highest;
  cudaDeviceGetStreamPriorityRange(&lowest, &highest);
  if (priority > lowest || priority < highest)
    fault("cudaStreamCreateWithPriority",
          "found the priority " + std::to_string(priority) + ", expected " +
              std::to_string(highest) + " to " + std::to_string(lowest));
  return makeStream("cudaStreamCreateWithPriority", stream, flags);
}

cudaError_t cudaStreamDestroy(cudaStream_t handle) {
  std::shared_ptr<Stream> stream = streamFor("cudaStreamDestroy", handle);
  stream->close();
  dropStream("cudaStreamDestroy", handle);
  Unseen unseen;
  stream.reset();
  return cudaSuccess;
}

cudaError_t cudaLaunchHostFunc(cudaStream_t handle, void (*function)(void *),
                               void *argument) {
  const char *call = "cudaLaunchHostFunc";
  std::shared_ptr<Stream> stream = usableStream(call, handle);
  if (stream->capturing().capture)
    fault(call, "found a stream that is captured: host functions in graphs are "
                "not emulated");
  stream->push("a host function", [=] { function(argument); });
  return cudaSuccess;
}

/// Whether a call that looks at a stream, or waits for it, comes while it is
/// captured, which ends the capture.
static bool disturbs(const char *call, const Stream &stream) {
  if (isForbidden(call))
    return true;
  Capturing capturing = stream.capturing();
  if (!capturing.capture)
    return false;
  capturing.capture->invalidate(std::string(call) + " was called meanwhile");
  return true;
}

cudaError_t cudaStreamQuery(cudaStream_t handle) {
  if (fails("cudaStreamQuery"))
    return note(cudaErrorLaunchFailure);
  std::shared_ptr<Stream> stream = streamFor("cudaStreamQuery", handle);
  if (disturbs("cudaStreamQuery", *stream))
    return note(cudaErrorStreamCaptureUnsupported);
  if (!stream->isIdle())
    return cudaErrorNotReady;
  noteWait("cudaStreamQuery", stream->device, launchesOf(stream->device));
  return cudaSuccess;
}

cudaError_t cudaStreamSynchronize(cudaStream_t handle) {
  if (fails("cudaStreamSynchronize"))
    return note(cudaErrorLaunchFailure);
  std::shared_ptr<Stream> stream = streamFor("cudaStreamSynchronize", handle);
  if (disturbs("cudaStreamSynchronize", *stream))
    return note(cudaErrorStreamCaptureUnsupported);
  stream->waitUntilIdle();
  noteWait("cudaStreamSynchronize", stream->device, launchesOf(stream->device));
  return cudaSuccess;
}

/// A wait that is captured, or for an event that was.
static cudaError_t waitCaptured(const std::shared_ptr<Stream> &stream,
                                const Capturing &event) {
  Unseen unseen;
  Capturing own = stream->capturing();
  if (!event.capture) {
    own.capture->invalidate("a wait for an event that was recorded outside");
    return cudaErrorStreamCaptureIsolation;
  }
  // The capture has ended when its first stream is free.
  if (event.capture->streams.front()->capturing().capture != event.capture) {
    if (own.capture)
      own.capture->invalidate("a wait for an event of an earlier capture");
    return own.capture ? cudaErrorStreamCaptureIsolation
                       : cudaErrorCapturedEvent;
  }
  if (own.capture && own.capture != event.capture) {
    own.capture->invalidate("a wait for an event of another capture");
    event.capture->invalidate("another capture has waited for its event");
    return cudaErrorStreamCaptureMerge;
  }
  if (own.capture) {
    own.capture->wait(own.branch, event.branch);
  } else {
    std::size_t branch = event.capture->join(stream, event.branch);
    stream->captureInto({event.capture, branch});
  }
  return statusOf(*stream);
}

cudaError_t cudaStreamWaitEvent(cudaStream_t streamHandle,
                                cudaEvent_t eventHandle, unsigned flags) {
  if (fails("cudaStreamWaitEvent"))
    return note(cudaErrorLaunchFailure);
  const char *call = "cudaStreamWaitEvent";
  std::shared_ptr<Stream> stream = streamFor(call, streamHandle);
  if (flags != 0)
    fault(call, "found the flags " + std::to_string(flags) + ", expected 0");
  std::shared_ptr<Event> event = eventFor(call, eventHandle);
  if (event->captured().capture || stream->capturing().capture)
    return note(waitCaptured(stream, event->captured()));
  std::shared_ptr<Mark> mark = event->mark();
  if (!mark)
    return cudaSuccess;
  stream->push(
      "a wait", [mark] { mark->wait(); }, nullptr,
      [mark] { return "for an event of " + mark->stream; });
  return cudaSuccess;
}

//===----------------------------------------------------------------------===//
// Events
//===----------------------------------------------------------------------===//

cudaError_t cudaEventCreateWithFlags(cudaEvent_t *handle, unsigned flags) {
  if (fails("cudaEventCreateWithFlags"))
    return note(cudaErrorLaunchFailure);
  if (flags != cudaEventDefault && flags != cudaEventDisableTiming)
    fault("cudaEventCreateWithFlags",
          "found the flags " + std::to_string(flags) +
              ", expected cudaEventDefault or cudaEventDisableTiming");
  auto event =
      std::make_shared<Event>(deviceOfThread, flags == cudaEventDefault);
  *handle = reinterpret_cast<cudaEvent_t>(event.get());
  keepEvent(event);
  return cudaSuccess;
}

cudaError_t cudaEventDestroy(cudaEvent_t event) {
  dropEvent("cudaEventDestroy", event);
  return cudaSuccess;
}

static cudaError_t record(const char *call, cudaEvent_t eventHandle,
                          cudaStream_t streamHandle, bool isExternal) {
  std::shared_ptr<Event> event = eventFor(call, eventHandle);
  std::shared_ptr<Stream> stream = streamFor(call, streamHandle);
  if (event->device != stream->device)
    fault(call, "found an event of device " + std::to_string(event->device) +
                    " and " + stream->name() + ", expected both of one device");
  Capturing by = stream->capturing();
  if (by.capture && isExternal) {
    // Until the graph comes to it, the event tells of its record before.
    stream->push("an event", [event, name = stream->name()] {
      auto mark = std::make_shared<Mark>(name);
      mark->reach();
      event->setMark(mark);
    });
    return note(statusOf(*stream));
  }
  if (by.capture) {
    Unseen unseen;
    event->setCaptured({by.capture, by.capture->mark(by.branch)});
    return note(statusOf(*stream));
  }
  auto mark = std::make_shared<Mark>(stream->name());
  mark->launches = launchesOf(stream->device);
  event->setMark(mark);
  stream->push("an event", [mark] { mark->reach(); });
  return cudaSuccess;
}

cudaError_t cudaEventRecord(cudaEvent_t event, cudaStream_t stream) {
  if (fails("cudaEventRecord"))
    return note(cudaErrorLaunchFailure);
  return record("cudaEventRecord", event, stream, /*isExternal=*/false);
}

cudaError_t cudaEventRecordWithFlags(cudaEvent_t event, cudaStream_t stream,
                                     unsigned flags) {
  if (fails("cudaEventRecordWithFlags"))
    return note(cudaErrorLaunchFailure);
  const char *call = "cudaEventRecordWithFlags";
  if (flags != cudaEventRecordDefault && flags != cudaEventRecordExternal)
    fault(call, "found the flags " + std::to_string(flags) +
                    ", expected cudaEventRecordDefault or "
                    "cudaEventRecordExternal");
  return record(call, event, stream, flags == cudaEventRecordExternal);
}

/// The status of a call that looks at an event, or waits for it: an error while
/// this thread captures, and for events that were captured.
static cudaError_t lookAt(const char *call, const Event &event) {
  if (isForbidden(call))
    return cudaErrorStreamCaptureUnsupported;
  Capturing by = event.captured();
  if (!by.capture)
    return cudaSuccess;
  by.capture->invalidate(std::string(call) + " was given its event");
  return cudaErrorCapturedEvent;
}

cudaError_t cudaEventQuery(cudaEvent_t event) {
  if (fails("cudaEventQuery"))
    return note(cudaErrorLaunchFailure);
  std::shared_ptr<Event> looked = eventFor("cudaEventQuery", event);
  if (cudaError_t status = lookAt("cudaEventQuery", *looked))
    return note(status);
  std::shared_ptr<Mark> mark = looked->mark();
  if (mark && !mark->isReached())
    return cudaErrorNotReady;
  // Events with time are looked at in passing, to measure.
  if (mark && !looked->hasTime)
    noteWait("cudaEventQuery", looked->device, mark->launches);
  return cudaSuccess;
}

cudaError_t cudaEventSynchronize(cudaEvent_t event) {
  if (fails("cudaEventSynchronize"))
    return note(cudaErrorLaunchFailure);
  std::shared_ptr<Event> awaited = eventFor("cudaEventSynchronize", event);
  if (cudaError_t status = lookAt("cudaEventSynchronize", *awaited))
    return note(status);
  if (std::shared_ptr<Mark> mark = awaited->mark()) {
    mark->wait();
    noteWait("cudaEventSynchronize", awaited->device, mark->launches);
  }
  return cudaSuccess;
}

cudaError_t cudaEventElapsedTime(float *milliseconds, cudaEvent_t from,
                                 cudaEvent_t to) {
  if (fails("cudaEventElapsedTime"))
    return note(cudaErrorLaunchFailure);
  const char *call = "cudaEventElapsedTime";
  std::shared_ptr<Event> events[] = {eventFor(call, from), eventFor(call, to)};
  std::shared_ptr<Mark> marks[] = {events[0]->mark(), events[1]->mark()};
  if (!events[0]->hasTime || !events[1]->hasTime || !marks[0] || !marks[1] ||
      events[0]->device != events[1]->device)
    return note(cudaErrorInvalidResourceHandle);
  if (!marks[0]->isReached() || !marks[1]->isReached())
    return cudaErrorNotReady;
  *milliseconds = std::chrono::duration<float, std::milli>(marks[1]->time() -
                                                           marks[0]->time())
                      .count();
  return cudaSuccess;
}

//===----------------------------------------------------------------------===//
// Launches
//===----------------------------------------------------------------------===//

/// For reports only: looking up the name takes long.
static std::string nameOf(const Launch &launch) {
  return "kernel '" + kernelName(launch.kernel) + "'";
}

/// Faults for grids that no GPU takes.
static void checkGrid(const Launch &launch) {
  auto text = [](const dim3 &size) {
    return std::to_string(size.x) + " x " + std::to_string(size.y) + " x " +
           std::to_string(size.z);
  };
  constexpr std::uint64_t kMostX = std::numeric_limits<int>::max();
  constexpr unsigned kMostYZ = 65535, kMostThreadsZ = 64;
  const dim3 &grid = launch.grid, &block = launch.block;
  if (grid.x == 0 || grid.y == 0 || grid.z == 0 || grid.x > kMostX ||
      grid.y > kMostYZ || grid.z > kMostYZ)
    fault(nameOf(launch),
          "found a grid of " + text(grid) +
              " blocks, expected 1 to 2147483647 x 65535 x 65535");
  std::uint64_t threads = std::uint64_t(block.x) * block.y * block.z;
  if (threads == 0 || threads > kMostThreads || block.z > kMostThreadsZ)
    fault(nameOf(launch), "found blocks of " + text(block) +
                              " threads, expected 1 to " +
                              std::to_string(kMostThreads) + ", at most " +
                              std::to_string(kMostThreadsZ) + " of them in z");
  if (launch.sharedBytes != 0)
    fault(nameOf(launch),
          "found " + std::to_string(launch.sharedBytes) +
              " bytes of dynamic shared memory, expected 0: it is not "
              "emulated");
}

/// Returns true if a word inside a structure is an address of the host. Sizes
/// and strides are far smaller than those of its heap, stack and libraries.
static bool isHostAddress([[maybe_unused]] const void *word) {
#if defined(EMULATION_TSAN) || defined(EMULATION_ASAN)
  // A sanitizer maps so much that a pair of small numbers may look like one.
  return false;
#else
  constexpr std::uintptr_t kLowest = std::uintptr_t(1) << 46;
  const auto number = reinterpret_cast<std::uintptr_t>(word);
  return number >= kLowest && number < 4 * kLowest && isMapped(word);
#endif
}

/// Faults for pointers that the kernel must not use, also those inside of other
/// arguments as far as they can be known. Returns the allocations that the
/// arguments name.
static std::vector<std::shared_ptr<const Allocation>>
checkArguments(const Launch &launch, int device) {
  std::vector<std::shared_ptr<const Allocation>> named;
  for (std::size_t i = 0; i < launch.arguments.size(); ++i) {
    const Argument &argument = launch.arguments[i];
    if (argument.hasGarbage)
      continue;
    auto *bytes = static_cast<const std::byte *>(argument.value);
    for (std::size_t at = 0; at + sizeof(void *) <= argument.size;
         at += sizeof(void *)) {
      const void *pointer;
      std::memcpy(&pointer, bytes + at, sizeof(pointer));
      if (!pointer)
        continue;
      std::shared_ptr<const Allocation> found = allocationAt(pointer);
      bool isWrong =
          found ? found->isFreed || found->kind == Kind::registered ||
                      (found->kind == Kind::device && found->device != device)
                : !settings().usesHostMemory &&
                      (argument.isPointer || isHostAddress(pointer));
      if (isWrong)
        fault(nameOf(launch), "found " + hexadecimal(pointer) +
                                  " in argument " + std::to_string(i) +
                                  ", which lies " + placeOf(pointer) +
                                  "; expected live memory of device " +
                                  std::to_string(device) + " or pinned memory");
      if (found)
        named.push_back(std::move(found));
    }
  }
  return named;
}

std::shared_ptr<Node> emulation::nodeOf(Launch launch, int device) {
  Unseen unseen;
  std::vector<std::shared_ptr<const Allocation>> named =
      checkArguments(launch, device);
  checkGrid(launch);
  // The stream's thread is the one that frees what it has used.
  launch.arguments.clear();
  auto node = std::make_shared<Node>();
  node->name = "kernel";
  node->kernel = launch.kernel;
  node->call = launch.call;
  node->run = [queued = std::move(launch), named = std::move(named)] {
    runGrid(queued, currentStream()->random);
    for (const auto &allocation : named)
      if (!hasIntactEdges(*allocation))
        complainOfEdges(nameOf(queued), *allocation);
  };
  return node;
}

cudaError_t emulation::launch(Launch launch, cudaStream_t handle) {
  if (fails("cudaLaunchKernel"))
    return note(cudaErrorLaunchFailure);
  std::shared_ptr<Stream> stream = usableStream("cudaLaunchKernel", handle);
  std::shared_ptr<Node> node = nodeOf(std::move(launch), stream->device);
  if (Capturing by = stream->capturing(); by.capture) {
    Unseen unseen;
    by.capture->add(by.branch, std::move(node));
    return note(statusOf(*stream));
  }
  std::function<void()> work;
  {
    Unseen unseen;
    work = std::move(node->run);
  }
  stream->push("kernel", std::move(work), node->kernel);
  noteLaunch();
  Unseen unseen;
  node.reset();
  return cudaSuccess;
}
