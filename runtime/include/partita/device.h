//===- device.h - Devices, streams and events -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What one rank computes on. The same three classes serve CPUs and GPUs:
//
//   Device  memory and copies
//   Stream  a queue of work that is done in order
//   Event   a point in one stream that another stream can wait for
//
// On a CPU the `compute` stream does its work at once on the rank's own thread
// and the `comm` stream is a worker thread with a first-in-first-out queue,
// whose work the rank's thread does itself when it has nothing else to do. On a
// GPU both are device streams. Programs order work between streams with
// events only, so one program text is right for both:
//
//   compute.record(gradientReady);          // everything issued so far ...
//   comm.wait(gradientReady);               // ... is done before the sum
//   data.allReduce(comm, gradient, n, Reduction::sum);
//   comm.record(gradientSummed);
//   ...                                     // compute goes on meanwhile
//   compute.wait(gradientSummed);
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_H
#define PARTITA_DEVICE_H

#include "partita/observer.h"
#include "partita/types.h"

#include <functional>
#include <memory>
#include <utility>
#include <vector>

namespace partita {

class Device;
class Failure;
class HostArena;
class Prefetch;

/// A point in a stream's work. Reusable: each `record` moves it, and a `wait`
/// waits for the latest `record` issued before it (none so far: no wait).
class Event {
public:
  /// What a device keeps for an event.
  struct State {
    virtual ~State();
  };

  explicit Event(Device &device);

  /// For device back ends: the state that `Device::makeEvent` made.
  State &state() { return *impl; }

private:
  std::unique_ptr<State> impl;
};

/// A queue of work done in the order in which it was issued. Work is issued by
/// the rank's own thread only. Pointers given to queued work must stay valid
/// until the work is done, which holds for every buffer of the arena.
class Stream {
public:
  Stream(Device &device) : device(device) {}
  Stream(const Stream &) = delete;
  Stream &operator=(const Stream &) = delete;
  virtual ~Stream();

  /// Marks the end of the work issued so far.
  virtual void record(Event &event) = 0;

  /// Makes later work of this stream start after the event's latest mark.
  virtual void wait(Event &event) = 0;

  /// Returns when all work issued so far is done. Throws `Error` when that
  /// work failed.
  virtual void sync() = 0;

  /// Tells that nobody waits soon for the work issued so far: it may be done
  /// together with what is issued next, where beginning takes time.
  virtual void postpone() {}

  /// Tells that another rank waits soon for the work issued so far, even if
  /// this one never does.
  virtual void hasten() {}

  /// Returns when no issued work will touch a buffer, an event or a
  /// communicator any more: it is done or, after a failure, dropped. Called
  /// before these are destroyed.
  virtual void finish() noexcept;

  /// Does `work()` in the order of this stream. On a CPU's compute stream, and
  /// on a GPU, where `work` launches kernels on the native stream, `work` is
  /// called at once; on a comm stream that is a thread of the host it is copied
  /// and queued, so capture by value. `name` is a string literal that messages
  /// use.
  template <typename Work> void run(const char *name, Work &&work) {
    if (!queues) {
      current = name;
      if (holdsOthers)
        startOthers();
      // A GPU's comm stream: when a kernel is launched says nothing about when
      // it runs, between collectives that are told by the times of the GPU.
      if (!observer || role == StreamRole::comm)
        return work();
      return runObserved(name, observer->issuedStep(), work);
    }
    if (!observer || onlyLaunches)
      return enqueue(name, std::forward<Work>(work));
    enqueue(name, [this, name, step = observer->issuedStep(),
                   work = std::forward<Work>(work)]() mutable {
      runObserved(name, step, work);
    });
  }

  /// Like `run`, for communication that blocks its thread. All communication of
  /// a CPU rank is done in the order in which it is issued, by the worker
  /// thread of its comm stream while the rank computes, by the rank's own
  /// thread where it would only wait; issued on the compute stream, it is
  /// waited for.
  virtual void communicate(const char *name, std::function<void()> work) = 0;

  /// To be called by the work of `communicate` at its end: calls `told` once
  /// the communication is done. On CPUs that is now, and `told` gets null. On a
  /// GPU the work only queues: `told` is called when the GPU has come that far
  /// and the host looks again, in the order of issue, with the times; never
  /// after a failure.
  virtual void whenDone(std::function<void(const DeviceTimes *)> told) {
    told(nullptr);
  }

  /// Whether a thread of the host does what is queued here.
  bool isThread() const { return queues; }

  /// Who is told what this stream does, as the work of this role; null for
  /// nobody. Set before anything is issued; outlives the stream's work.
  void observeBy(Observer *who, StreamRole asRole) {
    observer = who;
    role = asRole;
  }

  /// Seconds this stream has spent waiting for other streams, ranks or data.
  virtual double waitedSeconds() const { return 0; }

  /// The device's own handle: a cudaStream_t on GPUs (see partita/cuda.h),
  /// null on CPUs.
  virtual void *nativeHandle() { return nullptr; }

  Device &device;

protected:
  /// Queues work; only for streams that set `queues`.
  virtual void enqueue(const char *name, std::function<void()> work);

  /// Tells the observer that this stream waits, as long as it exists.
  class ObservedWait {
  public:
    explicit ObservedWait(Stream &stream) : stream(stream) {
      if (stream.observer)
        stream.observer->waitBegan(stream.role);
    }
    ObservedWait(const ObservedWait &) = delete;
    ObservedWait &operator=(const ObservedWait &) = delete;
    ~ObservedWait() {
      if (stream.observer)
        stream.observer->waitEnded(stream.role);
    }

  private:
    Stream &stream;
  };

  /// Lets other streams begin what they have been given; called before this one
  /// is busy, where `holdsOthers`.
  virtual void startOthers() {}

  bool queues = false;
  bool holdsOthers = false;
  /// Whether queued kernels are only launched, which says nothing about when
  /// they run.
  bool onlyLaunches = false;
  const char *current = "";
  Observer *observer = nullptr;
  StreamRole role = StreamRole::compute;

private:
  template <typename Work>
  void runObserved(const char *name, std::int64_t step, Work &work) {
    observer->kernelBegan(role, name, step);
    work();
    observer->kernelEnded(role);
  }
};

/// Bytes in the memory of a device.
struct DeviceRange {
  void *data;
  std::size_t bytes;
  /// Of its elements, where they are read as numbers.
  DType type = DType::f32;
};

/// The memory and the streams of one rank's processor.
class Device {
public:
  enum class Kind { cpu, cuda };

  Device() = default;
  Device(const Device &) = delete;
  Device &operator=(const Device &) = delete;
  virtual ~Device();

  virtual Kind kind() const = 0;

  /// What people call it: "cpu, 2 threads" or the GPU's product name.
  virtual std::string name() const = 0;

  /// Zero-filled memory, aligned to at least 64 bytes, freed by `release`.
  /// Throws `Error` naming the bytes asked for when there is not enough.
  virtual void *allocate(std::size_t bytes) = 0;
  virtual void release(void *memory) noexcept = 0;

  /// Copies between host memory and this device's memory, done on return and
  /// ordered with no stream: the caller has synchronised the streams in use.
  virtual void copyIn(void *onDevice, const void *host, std::size_t bytes) = 0;
  virtual void copyOut(void *host, const void *onDevice, std::size_t bytes) = 0;

  /// Streams and events for this device. `makeComm` gives the communication
  /// stream that goes with `compute`.
  virtual std::unique_ptr<Stream> makeCompute() = 0;
  virtual std::unique_ptr<Stream> makeComm(Stream &compute) = 0;
  virtual std::unique_ptr<Event::State> makeEvent() = 0;

  /// What brings samples into these inputs while the device computes; null
  /// where `copyIn` takes no time worth hiding, as on CPUs. To be destroyed
  /// when the streams are idle.
  virtual std::unique_ptr<Prefetch>
  makePrefetch(const std::vector<DeviceRange> &inputs);

  /// Calls `step`, which issues the same work each time but for what kernels
  /// are given. A GPU keeps that work as a graph and repeats it, which is
  /// faster than to queue it piece by piece: then the streams are given work
  /// when this returns, and all of it is done before what is issued later.
  virtual void repeat(const std::function<void()> &step) { step(); }
  /// Says which variant of the step `repeat` gets from now on, 0 at first. Each
  /// has its own graph, so they may differ in the groups that communicate.
  virtual void selectVariant(std::int64_t /*variant*/) {}

  /// How far the times that streams tell an observer may be off the host's
  /// clock.
  virtual std::chrono::nanoseconds clockError() const { return {}; }

  /// Host memory for what is offloaded, with the streams that copy it. It is
  /// destroyed before `compute`.
  virtual std::unique_ptr<HostArena> makeHostArena(std::size_t bytes,
                                                   Stream &compute);
};

/// One rank's device memory, released with it.
class Memory {
public:
  Memory(Device &device, std::size_t bytes)
      : device(device), start(device.allocate(bytes)), bytes(bytes) {}
  Memory(const Memory &) = delete;
  Memory &operator=(const Memory &) = delete;
  ~Memory() { device.release(start); }

  std::byte *data() { return static_cast<std::byte *>(start); }
  std::size_t size() const { return bytes; }

private:
  Device &device;
  void *start;
  std::size_t bytes;
};

} // namespace partita

#endif // PARTITA_DEVICE_H
