//===- CudaReadback.cpp - The results of a step, one step later -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "device/cuda/CudaDevice.h"
#include "device/cuda/PinnedMemory.h"

#include <cstring>

using namespace partita;

namespace {

std::size_t bytesOf(const std::vector<DeviceRange> &ranges) {
  std::size_t bytes = 0;
  for (const DeviceRange &range : ranges)
    bytes += range.bytes;
  return bytes;
}

class CudaReadback final : public Readback {
public:
  CudaReadback(CudaStream &compute, const std::vector<DeviceRange> &ranges)
      : device(static_cast<CudaDevice &>(compute.device)), compute(compute),
        ranges(ranges), slots{Slot(device, ranges), Slot(device, ranges)} {}

  void request(bool awaitsComm) override {
    CudaStream &comm = device.commFor("a step");
    if (awaitsComm) {
      commDone.record(cuda::nativeStream(comm));
      compute.waitFor(commDone);
    }
    Slot &slot = slots[requested++ % 2];
    cudaStream_t native = cuda::nativeStream(compute);
    std::byte *to = slot.pinned.data();
    for (const DeviceRange &range : ranges) {
      PARTITA_CHECK(cudaMemcpyAsync(to, range.data, range.bytes,
                                    cudaMemcpyDeviceToHost, native));
      to += range.bytes;
    }
    PARTITA_CHECK(cudaMemcpyAsync(slot.last.data(), ranges.back().data,
                                  ranges.back().bytes, cudaMemcpyDeviceToDevice,
                                  native));
    latest = slot.last.data();
    slot.arrived.record(native);
    slot.arrived.holdUp(cuda::nativeStream(comm));
    slot.waits = compute.issuedWaits();
    device.captured().alternate();
  }

  void collect(const std::vector<void *> &results) override {
    const Slot &slot = slots[collected++ % 2];
    cuda::await([&] { return slot.arrived.isReached(); },
                [this] { device.poll(); });
    device.poll();
    compute.countWaits(slot.waits);
    const std::byte *from = slot.pinned.data();
    for (std::size_t i = 0; i < ranges.size(); from += ranges[i++].bytes)
      std::memcpy(results[i], from, ranges[i].bytes);
  }

  const void *latestOnDevice() const override { return latest; }

private:
  struct Slot {
    Slot(Device &device, const std::vector<DeviceRange> &ranges)
        : pinned(bytesOf(ranges)), last(device, ranges.back().bytes) {}
    PinnedMemory pinned;
    Memory last;
    CudaEvent arrived;
    /// How many waits of the compute stream lie before `arrived`.
    std::size_t waits = 0;
  };

  CudaDevice &device;
  CudaStream &compute;
  const std::vector<DeviceRange> ranges;
  Slot slots[2];
  const void *latest = nullptr;
  CudaEvent commDone;
  std::size_t requested = 0, collected = 0;
};

} // namespace

std::unique_ptr<Readback>
partita::makeCudaReadback(Stream &compute,
                          const std::vector<DeviceRange> &ranges) {
  return std::make_unique<CudaReadback>(static_cast<CudaStream &>(compute),
                                        ranges);
}
