//===- CpuDevice.h - A CPU as a device: streams and events ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The compute stream works inline on the rank's thread; the comm stream is a
// queue with a worker thread.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_CPU_CPUDEVICE_H
#define PARTITA_DEVICE_CPU_CPUDEVICE_H

#include "device/stream/WorkQueue.h"

namespace partita {

/// Marks are numbered by the thread that issues; `reached` follows as the
/// streams get there.
struct CpuEvent : Event::State {
  std::uint64_t marked = 0;
  Progress reached;
};

class CpuComm;

/// Work is done when it is issued.
class CpuCompute final : public Stream {
public:
  /// `overlaps`: see MachineShare.
  CpuCompute(Device &device, bool overlaps, const Failure &failure)
      : Stream(device), overlaps(overlaps), failure(failure) {}

  void record(Event &event) override;
  void wait(Event &event) override;
  void sync() override;
  void communicate(const char *name, std::function<void()> work) override;
  double waitedSeconds() const override { return waited; }

protected:
  void startOthers() override;

private:
  friend class CpuComm;

  const bool overlaps;
  const Failure &failure;
  CpuComm *worker = nullptr;
  double waited = 0;
};

/// Work is done in the order of issue, by a thread of its own. That thread is
/// not woken up before the compute stream has something to do: where the rank
/// would only wait for this stream, it does the work itself. It always does so
/// where communication does not overlap (MachineShare).
class CpuComm final : public Stream {
public:
  /// `threads` is the number of threads that kernels on this stream use.
  CpuComm(Device &device, CpuCompute &compute, int rank, int threads,
          Failure &failure);
  ~CpuComm() override;

  void record(Event &event) override;
  void wait(Event &event) override;
  void sync() override;
  void postpone() override { compute.holdsOthers = false; }
  void hasten() override;
  void finish() noexcept override { queue.finish(); }
  void communicate(const char *name, std::function<void()> work) override {
    enqueue(name, std::move(work));
  }

protected:
  void enqueue(const char *name, std::function<void()> work) override {
    queue.hold(name, std::move(work));
    compute.holdsOthers = true;
  }

private:
  friend class CpuCompute;

  CpuCompute &compute;
  Failure &failure;
  WorkQueue queue;
};

class CpuDevice final : public Device {
public:
  CpuDevice(int rank, const MachineShare &share, Failure &failure);

  Kind kind() const override { return Kind::cpu; }
  std::string name() const override;
  void *allocate(std::size_t bytes) override;
  void release(void *memory) noexcept override;
  void copyIn(void *onDevice, const void *host, std::size_t bytes) override;
  void copyOut(void *host, const void *onDevice, std::size_t bytes) override;
  std::unique_ptr<Stream> makeCompute() override;
  std::unique_ptr<Stream> makeComm(Stream &compute) override;
  std::unique_ptr<Event::State> makeEvent() override;

private:
  int rank;
  MachineShare share;
  Failure &failure;
};

} // namespace partita

#endif // PARTITA_DEVICE_CPU_CPUDEVICE_H
