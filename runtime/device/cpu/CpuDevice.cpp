//===- CpuDevice.cpp - A CPU as a device: streams and events ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements the cpu back end of partita/device.h.
//
//===----------------------------------------------------------------------===//

#include "device/cpu/CpuDevice.h"

#include "base/Clock.h"
#include "base/HugePages.h"

#include <cstdlib>
#include <cstring>

#ifdef _OPENMP
#include <omp.h>
#endif

using namespace partita;

using Clock = std::chrono::steady_clock;

/// How many threads kernels use that the calling thread issues. Left to the
/// library it would be all cores, for every rank of the machine.
static void useThreads([[maybe_unused]] int threads) {
#ifdef _OPENMP
  omp_set_num_threads(threads);
#endif
}

static CpuEvent &stateOf(Event &event) {
  return static_cast<CpuEvent &>(event.state());
}

//===----------------------------------------------------------------------===//
// The compute stream
//===----------------------------------------------------------------------===//

void CpuCompute::record(Event &event) {
  CpuEvent &state = stateOf(event);
  state.reached.advanceTo(++state.marked);
}

void CpuCompute::wait(Event &event) {
  CpuEvent &state = stateOf(event);
  if (state.reached.value() >= state.marked)
    return;
  ObservedWait observed(*this);
  Clock::time_point start = Clock::now();
  if (worker) {
    worker->queue.help([&] { return state.reached.value() >= state.marked; });
    worker->queue.await(state.reached, state.marked);
  } else {
    state.reached.await(state.marked, failure);
  }
  waited += secondsSince(start);
}

void CpuCompute::sync() {
  startOthers();
  failure.check();
}

void CpuCompute::startOthers() {
  holdsOthers = false;
  if (!worker || !overlaps)
    return;
  worker->queue.start();
  holdsOthers = worker->queue.offerCore();
}

void CpuCompute::communicate(const char *name, std::function<void()> work) {
  if (!worker)
    throw Error(std::string("'") + name +
                "' communicates, and the rank has no comm stream");
  ObservedWait observed(*this);
  Clock::time_point start = Clock::now();
  worker->communicate(name, std::move(work));
  worker->sync();
  waited += secondsSince(start);
}

//===----------------------------------------------------------------------===//
// The comm stream
//===----------------------------------------------------------------------===//

CpuComm::CpuComm(Device &device, CpuCompute &compute, int rank, int threads,
                 Failure &failure)
    : Stream(device), compute(compute), failure(failure),
      queue(rank, failure, [threads] { useThreads(threads); }) {
  queues = true;
  compute.worker = this;
}

CpuComm::~CpuComm() { compute.worker = nullptr; }

void CpuComm::sync() {
  queue.help([] { return false; });
  queue.sync();
}

void CpuComm::hasten() {
  if (compute.overlaps)
    return;
  ObservedWait observed(compute);
  Clock::time_point start = Clock::now();
  sync();
  compute.waited += secondsSince(start);
}

void CpuComm::record(Event &event) {
  CpuEvent *state = &stateOf(event);
  std::uint64_t mark = ++state->marked;
  enqueue("record", [state, mark] { state->reached.advanceTo(mark); });
}

void CpuComm::wait(Event &event) {
  CpuEvent *state = &stateOf(event);
  std::uint64_t mark = state->marked;
  if (state->reached.value() >= mark)
    return;
  enqueue("wait", [this, state, mark] {
    ObservedWait observed(*this);
    state->reached.await(mark, failure);
  });
}

//===----------------------------------------------------------------------===//
// The device
//===----------------------------------------------------------------------===//

CpuDevice::CpuDevice(int rank, const MachineShare &share, Failure &failure)
    : rank(rank), share(share), failure(failure) {
  // On the rank's own thread.
  useThreads(share.threads);
}

std::string CpuDevice::name() const {
  return "cpu, " + std::to_string(share.threads) +
         (share.threads == 1 ? " thread" : " threads");
}

void *CpuDevice::allocate(std::size_t bytes) {
  constexpr std::size_t kAlignment = 64;
  std::size_t rounded = (bytes + kAlignment - 1) / kAlignment * kAlignment;
  if (rounded == 0)
    rounded = kAlignment;
  void *memory =
      rounded < bytes ? nullptr : std::aligned_alloc(kAlignment, rounded);
  if (!memory)
    throw Error("rank " + std::to_string(rank) + " found no memory for " +
                std::to_string(bytes) +
                " bytes; compile for more ranks or for a smaller batch");
  preferHugePages(memory, rounded);
  std::memset(memory, 0, rounded);
  return memory;
}

void CpuDevice::release(void *memory) noexcept { std::free(memory); }

void CpuDevice::copyIn(void *onDevice, const void *host, std::size_t bytes) {
  if (bytes)
    std::memcpy(onDevice, host, bytes);
}

void CpuDevice::copyOut(void *host, const void *onDevice, std::size_t bytes) {
  if (bytes)
    std::memcpy(host, onDevice, bytes);
}

std::unique_ptr<Stream> CpuDevice::makeCompute() {
  return std::make_unique<CpuCompute>(*this, share.overlaps, failure);
}

std::unique_ptr<Stream> CpuDevice::makeComm(Stream &compute) {
  return std::make_unique<CpuComm>(*this, static_cast<CpuCompute &>(compute),
                                   rank, share.threads, failure);
}

std::unique_ptr<Event::State> CpuDevice::makeEvent() {
  return std::make_unique<CpuEvent>();
}

std::unique_ptr<Device>
partita::makeCpuDevice(int rank, const MachineShare &share, Failure &failure) {
  return std::make_unique<CpuDevice>(rank, share, failure);
}
