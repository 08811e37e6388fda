//===- CudaHostArena.cpp - Offloading from a GPU --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The host arena is pinned, so that the GPU's copy engines reach it in both
// directions while kernels run. Where the driver refuses that, as under WSL,
// each stream moves its copies through a small pinned buffer, which a host
// function fills or empties. CUDA's own copies of pageable memory would block
// the thread that launches the kernels.
//
//===----------------------------------------------------------------------===//

#include "device/cuda/CudaDevice.h"
#include "device/cuda/PinnedMemory.h"
#include "device/stream/HostArena.h"

#include <algorithm>
#include <cstring>
#include <deque>
#include <memory>
#include <optional>

using namespace partita;

namespace {

/// The copies of one direction.
class CopyLane final : CudaDevice::Watched {
public:
  CopyLane(CudaDevice &device, bool isUpload)
      : stream(device.makeCopyStream()), device(device), isUpload(isUpload) {
    device.watch(*this);
  }
  CopyLane(const CopyLane &) = delete;
  CopyLane &operator=(const CopyLane &) = delete;
  ~CopyLane() { device.unwatch(*this); }

  void addBounceBuffer() { bounceBuffer.emplace(kBounceBytes); }
  void copy(void *to, const void *from, std::size_t bytes);

  const std::unique_ptr<CudaStream> stream;

private:
  /// A piece takes far longer to copy than its host function takes to start.
  static constexpr std::size_t kBounceBytes = std::size_t(8) << 20;

  struct TracedCopy {
    CudaEvent begin{/*withTime=*/true}, end{/*withTime=*/true};
    std::int64_t step = 0, bytes = 0;
  };

  void issue(std::byte *to, const std::byte *from, std::size_t bytes);
  void copyOverBus(void *to, const void *from, std::size_t bytes);
  void copyOnHost(void *to, const void *from, std::size_t bytes);
  /// Tells the observer of the traced copies that are done.
  void poll() override;

  CudaDevice &device;
  const bool isUpload;
  std::optional<PinnedMemory> bounceBuffer;
  std::deque<TracedCopy> traced;
};

class CudaHostArena final : public HostArena {
public:
  CudaHostArena(CudaDevice &device, std::size_t bytes, Stream &compute)
      : HostArena(bytes, compute), up(device, /*isUpload=*/true),
        down(device, /*isUpload=*/false), isPinned(bytes > 0 && pin()) {
    if (bytes == 0 || isPinned)
      return;
    up.addBounceBuffer();
    down.addBounceBuffer();
  }
  ~CudaHostArena() override {
    if (isPinned)
      cudaHostUnregister(data());
  }

  Stream &uploads() override { return *up.stream; }
  Stream &downloads() override { return *down.stream; }
  void upload(void *onDevice, const void *host, std::size_t bytes) override {
    up.copy(onDevice, host, bytes);
  }
  void download(void *host, const void *onDevice, std::size_t bytes) override {
    down.copy(host, onDevice, bytes);
  }
  bool usesBounceBuffer() const override { return size() > 0 && !isPinned; }

private:
  bool pin();

  CopyLane up, down;
  const bool isPinned;
};

} // namespace

bool CudaHostArena::pin() {
  // Under a limit, the batches and NCCL need some pinned memory, too.
  constexpr std::size_t kHeadroom = std::size_t(32) << 20;
  void *headroom = nullptr;
  bool succeeds = false;
  if (cudaHostAlloc(&headroom, kHeadroom, cudaHostAllocDefault) ==
      cudaSuccess) {
    succeeds = cudaHostRegister(data(), size(), cudaHostRegisterDefault) ==
               cudaSuccess;
    cudaFreeHost(headroom);
  }
  // Drivers refuse with various errors, which concern these calls only.
  cudaGetLastError();
  return succeeds;
}

void CopyLane::copy(void *to, const void *from, std::size_t bytes) {
  if (bytes == 0 || cuda::isRepeated(*stream))
    return;
  Observer *observer = stream->toldOf();
  TracedCopy *timed = nullptr;
  if (observer && observer->tracesCopies()) {
    timed = &traced.emplace_back();
    timed->step = observer->issuedStep();
    timed->bytes = std::int64_t(bytes);
    timed->begin.record(cuda::nativeStream(*stream));
  }
  issue(static_cast<std::byte *>(to), static_cast<const std::byte *>(from),
        bytes);
  if (timed)
    timed->end.record(cuda::nativeStream(*stream));
}

void CopyLane::issue(std::byte *to, const std::byte *from, std::size_t bytes) {
  if (!bounceBuffer)
    return copyOverBus(to, from, bytes);
  std::byte *piece = bounceBuffer->data();
  for (std::size_t at = 0; at < bytes; at += kBounceBytes) {
    std::size_t size = std::min(kBounceBytes, bytes - at);
    if (isUpload) {
      copyOnHost(piece, from + at, size);
      copyOverBus(to + at, piece, size);
    } else {
      copyOverBus(piece, from + at, size);
      copyOnHost(to + at, piece, size);
    }
  }
}

void CopyLane::copyOverBus(void *to, const void *from, std::size_t bytes) {
  PARTITA_CHECK(cudaMemcpyAsync(to, from, bytes,
                                isUpload ? cudaMemcpyHostToDevice
                                         : cudaMemcpyDeviceToHost,
                                cuda::nativeStream(*stream)));
}

void CopyLane::copyOnHost(void *to, const void *from, std::size_t bytes) {
  struct Arguments {
    void *to;
    const void *from;
    std::size_t bytes;
  };
  auto run = [](void *given) {
    std::unique_ptr<Arguments> own(static_cast<Arguments *>(given));
    std::memcpy(own->to, own->from, own->bytes);
  };
  PARTITA_CHECK(cudaLaunchHostFunc(cuda::nativeStream(*stream), run,
                                   new Arguments{to, from, bytes}));
}

void CopyLane::poll() {
  for (; !traced.empty() && traced.front().end.isReached();
       traced.pop_front()) {
    const TracedCopy &done = traced.front();
    stream->toldOf()->copied(
        isUpload, done.step, done.bytes,
        {device.timeOf(done.begin), device.timeOf(done.end)});
  }
}

std::unique_ptr<HostArena> CudaDevice::makeHostArena(std::size_t bytes,
                                                     Stream &compute) {
  return std::make_unique<CudaHostArena>(*this, bytes, compute);
}
