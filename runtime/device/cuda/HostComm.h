//===- HostComm.h - GPUs whose host communicates for them -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// For ranks that share a GPU, which NCCL refuses. The comm stream is a thread
// of the host, as on CPUs: it waits for the GPU, copies, communicates through
// the host's memory, and launches the kernels of the comm stream.
//
// The GPU never waits for the host: where the compute stream has to wait for
// the comm stream, the rank's own thread waits before it issues more. A GPU
// maps streams to a few hardware queues, and what waits in one of them for
// another rank would hold up that rank's work in the same queue for ever.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_CUDA_HOSTCOMM_H
#define PARTITA_DEVICE_CUDA_HOSTCOMM_H

#include "device/cuda/CudaDevice.h"
#include "device/cuda/PinnedMemory.h"
#include "device/stream/WorkQueue.h"

#include <memory>

namespace partita {

/// The comm stream. Work is done by a thread of its own, in the order of issue;
/// that of `communicate` may use the functions for it.
class HostComm final : public CudaStream {
public:
  explicit HostComm(CudaDevice &device);

  void record(Event &event) override;
  void wait(Event &event) override;
  void sync() override;
  void finish() noexcept override;
  void communicate(const char *name, std::function<void()> work) override {
    enqueue(name, std::move(work));
  }
  void whenDone(std::function<void(const DeviceTimes *)> told) override;
  void tell() override;

  // For the work of `communicate`.

  /// Pinned memory of at least `bytes` bytes; what it holds lasts until the
  /// next call.
  std::byte *staging(std::size_t bytes);
  /// Queues a copy between staging memory and the GPU, behind the copies and
  /// kernels before it.
  void copy(void *to, const void *from, std::size_t bytes, cudaMemcpyKind kind);
  /// Returns when the GPU has done what this stream has given it; throws
  /// `JobEnded` after a failure.
  void settle();

protected:
  void enqueue(const char *name, std::function<void()> work) override;

private:
  CudaDevice &gpu;
  std::unique_ptr<PinnedMemory> pinned;
  std::size_t pinnedBytes = 0;
  WorkQueue queue;
};

/// A GPU with such a comm stream.
class HostCommDevice final : public CudaDevice {
public:
  using CudaDevice::CudaDevice;

  std::unique_ptr<Stream> makeCompute() override;
  std::unique_ptr<Stream> makeComm(Stream &compute) override;
  std::unique_ptr<CudaStream> makeCopyStream() override;
  std::unique_ptr<Event::State> makeEvent() override;
};

} // namespace partita

#endif // PARTITA_DEVICE_CUDA_HOSTCOMM_H
