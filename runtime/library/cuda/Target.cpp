//===- Target.cpp - The library on GPUs -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/Target.h"

#include "comm/nccl/Casts.h"
#include "device/cuda/CudaDevice.h"

namespace partita::library::target {

namespace {

class AwaitingStream final : public CudaStream {
public:
  explicit AwaitingStream(CudaDevice &device)
      : CudaStream(device, Purpose::comm) {}

  void communicate(const char *name, std::function<void()> work) override {
    CudaStream::communicate(name, std::move(work));
    if (awaits)
      sync();
  }

  bool awaits = false;
};

class AwaitingDevice final : public CudaDevice {
public:
  using CudaDevice::CudaDevice;

  std::unique_ptr<Stream> makeComm(Stream & /*compute*/) override {
    auto stream = std::make_unique<AwaitingStream>(*this);
    // A collective in bf16 launches these itself, so they are loaded now.
    Memory numbers(*this, 2 * sizeof(float));
    std::byte *wide = numbers.data(), *narrow = wide + sizeof(float);
    castToBf16(*stream, wide, narrow, /*count=*/1);
    castFromBf16(*stream, narrow, wide, /*count=*/1);
    stream->sync();
    return adopt(std::move(stream));
  }
};

} // namespace

DLDeviceType deviceType() { return kDLCUDA; }

Backend backend(bool throughHost) {
  if (throughHost)
    return {"cuda", makeHostCommDevice, makeStagedCommunicator,
            makeThreadWorlds, nullptr};
  return {"cuda",
          [](int rank, const MachineShare &share,
             Failure &failure) -> std::unique_ptr<Device> {
            return std::make_unique<AwaitingDevice>(rank, share.localRank,
                                                    failure);
          },
          makeNcclCommunicator, makeThreadWorlds, nullptr};
}

int chooseGpu(const int *given, std::optional<int> localRank) {
  const int count = countGpus();
  if (given && (*given < 0 || *given >= count))
    throw Error("found the GPU " + std::to_string(*given) +
                " in the options, expected 0 to " + std::to_string(count - 1));
  if (given || localRank)
    return given ? *given : *localRank % count;
  int current = 0;
  PARTITA_CHECK(cudaGetDevice(&current));
  return current;
}

// A GPU that has failed says so at the next call that is checked.
ThreadSettings::ThreadSettings(const MachineShare &share) {
  cudaGetDevice(&former);
  cudaSetDevice(share.localRank);
}

ThreadSettings::~ThreadSettings() { cudaSetDevice(former); }

void awaitEachCollective(Stream &comm, bool isOn) {
  if (auto *stream = dynamic_cast<AwaitingStream *>(&comm))
    stream->awaits = isOn;
}

void poll(Device &device) { static_cast<CudaDevice &>(device).poll(); }

void order(void *first, void *then) {
  CudaEvent event;
  event.record(static_cast<cudaStream_t>(first));
  event.holdUp(static_cast<cudaStream_t>(then));
}

void upload(Stream &stream, void *onDevice, const void *host,
            std::size_t bytes) {
  if (bytes > 0)
    PARTITA_CHECK(cudaMemcpyAsync(onDevice, host, bytes, cudaMemcpyHostToDevice,
                                  cuda::nativeStream(stream)));
}

void copyNow(void *to, const void *from, std::size_t bytes, bool isUpload,
             void *stream) {
  auto *native = static_cast<cudaStream_t>(stream);
  PARTITA_CHECK(cudaMemcpyAsync(
      to, from, bytes,
      isUpload ? cudaMemcpyHostToDevice : cudaMemcpyDeviceToHost, native));
  PARTITA_CHECK(cudaStreamSynchronize(native));
}

} // namespace partita::library::target
