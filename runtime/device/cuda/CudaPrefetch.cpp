//===- CudaPrefetch.cpp - Samples that travel ahead -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Two places of pinned host memory, one of device memory where a batch waits,
// and a stream between them. A copy inside the GPU, which takes next to no
// time, puts the batch into the arena, where the step before may use the inputs
// up to its end.
//
// Copies inside a step become nodes of its graph. Their addresses are fixed, so
// each of the two slots needs a graph of its own.
//
//===----------------------------------------------------------------------===//

#include "device/cuda/CudaDevice.h"
#include "device/cuda/PinnedMemory.h"

#include <cstring>

using namespace partita;

namespace {

class CudaPrefetch final : public StepPrefetch, CudaDevice::Watched {
public:
  CudaPrefetch(CudaDevice &device, const std::vector<DeviceRange> &inputs);
  ~CudaPrefetch() override;

  std::byte *host(int slot, std::size_t input) override {
    return batchIn(slot, input / inputs.size()) +
           offsets[input % inputs.size()];
  }
  void reserve(std::int64_t batches) override;
  void awaitSlot(int slot) override;
  void send(int slot) override;
  void deliver(int slot, Stream &compute) override;
  void awaitDelivery() override;
  void beginStep(int slot, Stream &compute,
                 const std::function<void()> &fill) override;
  void deliverInStep(int slot, std::int64_t batch, Stream &compute) override;

private:
  struct CopyStream {
    CopyStream() {
      PARTITA_CHECK(cudaStreamCreateWithFlags(&native, cudaStreamNonBlocking));
    }
    CopyStream(const CopyStream &) = delete;
    CopyStream &operator=(const CopyStream &) = delete;
    ~CopyStream() { cudaStreamDestroy(native); }
    cudaStream_t native = nullptr;
  };

  struct Slot {
    std::unique_ptr<PinnedMemory> pinned;
    /// Around the slot's latest copy.
    CudaEvent begin{/*withTime=*/true}, end{/*withTime=*/true};
  };

  std::byte *batchIn(int slot, std::size_t batch) const {
    return slots[slot].pinned->data() + batch * offsets.back();
  }
  /// Tells of the latest batch, once it has arrived.
  void poll() override;
  void copyToDevice(int slot, std::int64_t batch);
  void copyToInputs(cudaStream_t compute);

  CudaDevice &device;
  const std::vector<DeviceRange> inputs;
  std::int64_t batchesPerSlot = 0;
  /// Where each input begins in a batch; the last one is the size of all.
  std::vector<std::size_t> offsets;
  Memory arrived;
  Slot slots[2];
  CopyStream copies;
  /// What has arrived last lies in the arena.
  CudaEvent delivered;
  /// These order the copies inside a step. An event that a graph has captured
  /// cannot be awaited outside it.
  CudaEvent arrivedInStep, deliveredInStep;
  /// The slot whose copy the observer has not been told of, and the stream that
  /// has one; -1 for none.
  int untold = -1;
  const CudaStream *taker = nullptr;
};

} // namespace

/// Where each range begins in a buffer for all, each aligned as new memory is,
/// and the size of the buffer.
static std::vector<std::size_t>
offsetsOf(const std::vector<DeviceRange> &ranges) {
  constexpr std::size_t kAlignment = 256;
  std::vector<std::size_t> offsets = {0};
  for (const DeviceRange &range : ranges)
    offsets.push_back(offsets.back() +
                      (range.bytes + kAlignment - 1) / kAlignment * kAlignment);
  return offsets;
}

CudaPrefetch::CudaPrefetch(CudaDevice &device,
                           const std::vector<DeviceRange> &inputs)
    : device(device), inputs(inputs), offsets(offsetsOf(inputs)),
      arrived(device, offsets.back()) {
  reserve(1);
  device.watch(*this);
}

void CudaPrefetch::reserve(std::int64_t batches) {
  batchesPerSlot = batches;
  std::size_t bytes = batches * offsets.back();
  for (Slot &slot : slots) {
    slot.pinned = std::make_unique<PinnedMemory>(bytes);
    // Inputs that nobody is asked for travel as zeros.
    std::memset(slot.pinned->data(), 0, bytes);
  }
}

CudaPrefetch::~CudaPrefetch() {
  device.unwatch(*this);
  // The last batches may have been sent for nothing and still be on their way.
  cudaStreamSynchronize(copies.native);
}

void CudaPrefetch::awaitSlot(int slot) {
  device.makeCurrent();
  cuda::await([&] { return slots[slot].end.isReached(); },
              [this] { device.failure.check(); });
}

void CudaPrefetch::copyToDevice(int slot, std::int64_t batch) {
  PARTITA_CHECK(cudaMemcpyAsync(arrived.data(), batchIn(slot, batch),
                                offsets.back(), cudaMemcpyHostToDevice,
                                copies.native));
}

void CudaPrefetch::copyToInputs(cudaStream_t compute) {
  for (std::size_t i = 0; i < inputs.size(); ++i)
    if (inputs[i].bytes > 0)
      PARTITA_CHECK(cudaMemcpyAsync(inputs[i].data, arrived.data() + offsets[i],
                                    inputs[i].bytes, cudaMemcpyDeviceToDevice,
                                    compute));
}

void CudaPrefetch::send(int slot) {
  delivered.holdUp(copies.native);
  slots[slot].begin.record(copies.native);
  copyToDevice(slot, 0);
  slots[slot].end.record(copies.native);
}

void CudaPrefetch::deliver(int slot, Stream &compute) {
  auto &stream = static_cast<CudaStream &>(compute);
  stream.waitFor(slots[slot].end);
  cudaStream_t native = cuda::nativeStream(compute);
  copyToInputs(native);
  delivered.record(native);
  untold = slot;
  taker = &stream;
}

void CudaPrefetch::awaitDelivery() {
  cuda::await([this] { return delivered.isReached(); },
              [this] { device.poll(); });
  device.poll();
}

void CudaPrefetch::beginStep(int slot, Stream &compute,
                             const std::function<void()> &fill) {
  slots[1 - slot].end.record(cuda::nativeStream(compute));
  // The GPU may still run the step before, so only its idle time counts.
  static_cast<CudaStream &>(compute).measureWait(fill);
}

void CudaPrefetch::deliverInStep(int slot, std::int64_t batch,
                                 Stream &compute) {
  if (cuda::isRepeated(compute))
    return;
  cudaStream_t native = cuda::nativeStream(compute);
  auto startCopy = [&](std::int64_t next) {
    deliveredInStep.record(native);
    deliveredInStep.holdUp(copies.native);
    copyToDevice(slot, next);
    arrivedInStep.record(copies.native);
  };
  if (batch == 0)
    startCopy(0);
  arrivedInStep.holdUp(native);
  copyToInputs(native);
  if (batch + 1 < batchesPerSlot)
    startCopy(batch + 1);
}

void CudaPrefetch::poll() {
  // Nobody may look at events while streams are captured.
  if (untold < 0 || device.captured().isCapturing() ||
      !slots[untold].end.isReached())
    return;
  const Slot &slot = slots[std::exchange(untold, -1)];
  if (Observer *told = taker->toldOf())
    told->prefetched(static_cast<std::int64_t>(offsets.back()),
                     {device.timeOf(slot.begin), device.timeOf(slot.end)});
}

std::unique_ptr<Prefetch>
CudaDevice::makePrefetch(const std::vector<DeviceRange> &inputs) {
  return std::make_unique<CudaPrefetch>(*this, inputs);
}
