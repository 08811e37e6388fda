//===- HostComm.cpp - GPUs whose host communicates for them -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements HostComm.h.
//
//===----------------------------------------------------------------------===//

#include "device/cuda/HostComm.h"

using namespace partita;

namespace {

/// A point in one of a rank's streams.
struct Mark {
  /// Of a stream of the GPU, and that stream.
  std::optional<CudaEvent> onDevice;
  const Stream *stream = nullptr;
  /// Of the comm stream: 1 when it has been reached.
  Progress onHost;
};

/// Waits keep the mark that they were issued for: the comm stream may come to
/// them when the event has moved on.
struct MarkedEvent final : Event::State {
  std::shared_ptr<Mark> latest;
};

/// Orders itself after the comm stream by making the host wait.
class GpuStream final : public CudaStream {
public:
  GpuStream(CudaDevice &device, Purpose purpose)
      : CudaStream(device, purpose), gpu(device), there(device), back(device) {}

  void record(Event &event) override;
  void wait(Event &event) override;
  void communicate(const char *name, std::function<void()> work) override;

private:
  CudaDevice &gpu;
  /// The ends of the way to the comm stream and back; see communicate.
  Event there, back;
};

} // namespace

static std::shared_ptr<Mark> &markOf(Event &event) {
  return static_cast<MarkedEvent &>(event.state()).latest;
}

//===----------------------------------------------------------------------===//
// The streams that compute and copy
//===----------------------------------------------------------------------===//

void GpuStream::record(Event &event) {
  auto mark = std::make_shared<Mark>();
  mark->onDevice.emplace().record(cuda::nativeStream(*this));
  mark->stream = this;
  markOf(event) = std::move(mark);
}

void GpuStream::wait(Event &event) {
  std::shared_ptr<Mark> mark = markOf(event);
  // What this stream has marked itself lies before what comes now.
  if (!mark || mark->stream == this || mark->onHost.value() > 0)
    return;
  if (mark->onDevice)
    return mark->onDevice->holdUp(cuda::nativeStream(*this));
  measureWait([&] {
    if (observer)
      observer->hostWaitBegan();
    mark->onHost.await(1, gpu.failure);
    if (observer)
      observer->hostWaitEnded();
  });
}

void GpuStream::communicate(const char *name, std::function<void()> work) {
  CudaStream &comm = gpu.commFor(name);
  record(there);
  comm.wait(there);
  comm.communicate(name, std::move(work));
  comm.record(back);
  wait(back);
}

//===----------------------------------------------------------------------===//
// The comm stream
//===----------------------------------------------------------------------===//

HostComm::HostComm(CudaDevice &device)
    : CudaStream(device, Purpose::comm), gpu(device),
      queue(device.rank, device.failure, [&device] { device.makeCurrent(); }) {
  queues = true;
  onlyLaunches = true;
}

void HostComm::enqueue(const char *name, std::function<void()> work) {
  queue.add(name, [this, name, work = std::move(work)] {
    current = name;
    work();
  });
}

void HostComm::record(Event &event) {
  auto mark = std::make_shared<Mark>();
  markOf(event) = mark;
  queue.add("record", [this, mark] {
    settle();
    mark->onHost.advanceTo(1);
  });
}

void HostComm::wait(Event &event) {
  std::shared_ptr<Mark> mark = markOf(event);
  if (!mark || !mark->onDevice)
    return;
  queue.add("wait", [this, mark] {
    if (mark->onDevice->isReached())
      return;
    ObservedWait observed(*this);
    cuda::await([&] { return mark->onDevice->isReached(); },
                [this] { gpu.failure.check(); });
  });
}

void HostComm::settle() {
  cuda::await([this] { return isIdle(); }, [this] { gpu.failure.check(); });
}

void HostComm::sync() {
  queue.sync();
  CudaStream::sync();
}

void HostComm::finish() noexcept {
  queue.finish();
  CudaStream::finish();
}

void HostComm::whenDone(std::function<void(const DeviceTimes *)> told) {
  settle();
  told(nullptr);
}

// The GPU waits for nobody in this mode: as long as it works, it computes.
void HostComm::tell() {
  if (observer)
    observer->deviceIsBusy();
}

std::byte *HostComm::staging(std::size_t bytes) {
  if (!pinned || bytes > pinnedBytes) {
    settle();
    // Freed first: pinned memory is scarce.
    pinned.reset();
    pinned = std::make_unique<PinnedMemory>(bytes);
    pinnedBytes = bytes;
  }
  return pinned->data();
}

void HostComm::copy(void *to, const void *from, std::size_t bytes,
                    cudaMemcpyKind kind) {
  if (bytes > 0)
    PARTITA_CHECK(
        cudaMemcpyAsync(to, from, bytes, kind, cuda::nativeStream(*this)));
}

//===----------------------------------------------------------------------===//
// The device
//===----------------------------------------------------------------------===//

std::unique_ptr<Stream> HostCommDevice::makeCompute() {
  return std::make_unique<GpuStream>(*this, CudaStream::Purpose::compute);
}

std::unique_ptr<CudaStream> HostCommDevice::makeCopyStream() {
  return std::make_unique<GpuStream>(*this, CudaStream::Purpose::copy);
}

std::unique_ptr<Stream> HostCommDevice::makeComm(Stream & /*compute*/) {
  return adopt(std::make_unique<HostComm>(*this));
}

std::unique_ptr<Event::State> HostCommDevice::makeEvent() {
  return std::make_unique<MarkedEvent>();
}

std::unique_ptr<Device> partita::makeHostCommDevice(int rank,
                                                    const MachineShare &share,
                                                    Failure &failure) {
  return std::make_unique<HostCommDevice>(rank, share.localRank, failure);
}
