//===- Settings.h - What the environment asks for ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Everything that can be set, as environment variables:
//
//   PARTITA_EMULATION_DEVICES   number of GPUs (8)
//   PARTITA_EMULATION_ARCH      their compute capability, as 86 for 8.6 (90)
//   PARTITA_EMULATION_MEMORY    bytes of memory of each (4294967296)
//   PARTITA_EMULATION_PINNED    bytes that a process can pin (no limit)
//   PARTITA_EMULATION_SEED      shakes order and timing; 0: neither (0)
//   PARTITA_EMULATION_PATIENCE  milliseconds without any progress after which
//                               what waits is reported (60000)
//   PARTITA_EMULATION_CLOSED    1: device memory cannot be touched while
//                               nothing runs on its device (0)
//   PARTITA_EMULATION_HOST      1: devices may use all host memory, as those of
//                               systems with heterogeneous memory management
//                               do; for tests of kernels (0)
//   PARTITA_EMULATION_CUDNN     deterministic, or nondeterministic: convolution
//                               and attention's backward pass find no
//                               deterministic algorithm (deterministic)
//   PARTITA_EMULATION_CUDNN_VERSION
//                               92800 and later have grouped matmuls (91900)
//   PARTITA_EMULATION_CUBLASLT  epilogues, or plain: products with an epilogue
//                               find no algorithm (epilogues)
//   PARTITA_EMULATION_SELF      1: ThreadSanitizer sees the emulation's own
//                               locks (0)
//   PARTITA_EMULATION_FAIL      a call that fails on device 1; see Mishaps.h
//   PARTITA_EMULATION_FAIL_FROM first, capture or replay: from when on (first)
//   PARTITA_EMULATION_DROP      work that device 1 accepts and never does, such
//                               as cublasLtMatmul: a wrong kernel
//   PARTITA_EMULATION_CRASH     work, such as "a graph", after which all calls
//                               fail on device 1: a kernel that crashes
//   PARTITA_EMULATION_ABORT     work whose call aborts the process of device 1
//   PARTITA_EMULATION_BROKEN    links of NCCL that do not work, separated by
//                               commas; see Mishaps.h
//   PARTITA_EMULATION_NCCL_BYTES
//                               device memory that NCCL takes for its ring, and
//                               for each peer of a message (16384)
//   PARTITA_EMULATION_WRONG     an engine whose large results are wrong on
//                               device 1; see Mishaps.h
//   PARTITA_EMULATION_SLOW      an engine that takes 0.4 s longer
//   PARTITA_EMULATION_STALL     init or connect: where NCCL never finds its
//                               peers
//   PARTITA_EMULATION_SLOW_START  the milliseconds that NCCL takes to make a
//                               communicator
//   PARTITA_EMULATION_LAUNCHED  a file that gets a line for each kernel that
//                               runs: its address in the program's file
//   PARTITA_EMULATION_IDLE      1: a line on stderr whenever the host has
//                               waited for all kernels that it has launched (0)
//   PARTITA_EMULATION_FIRST     which of the host's GPUs the process sees as
//                               its first, as by CUDA_VISIBLE_DEVICES (0)
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_SETTINGS_H
#define PARTITA_TEST_EMULATION_SETTINGS_H

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>

namespace emulation {

struct Settings {
  static constexpr int kMostDevices = 1024;

  int devices = 8;
  int architecture = 90;
  std::size_t cudnnVersion = 91900;
  std::size_t memory = std::size_t(4) << 30;
  std::size_t pinnedMemory = SIZE_MAX;
  std::uint64_t seed = 0;
  std::chrono::milliseconds patience{60000};
  bool closesMemory = false;
  bool usesHostMemory = false;
  bool hasDeterministicConvolution = true;
  bool hasEpilogues = true;
  bool seesItself = false;
  std::string failingCall, droppedWork;
  std::string crashingWork, abortingWork;
  /// These are the links that are broken, and that NCCL is allowed to use.
  bool peersHang = false, peersCorrupt = false, nvlsFails = false,
       infinibandFails = false, graphCallsHang = false;
  /// This is 0 if NCCL keeps its buffers on the host.
  std::size_t connectionBytes = 16384;
  enum class Stage { first, capture, replay } failsFrom = Stage::first;
  enum class Stall { none, init, connect } stall = Stall::none;
  std::chrono::milliseconds slowStart{0};
  std::int64_t wrongEngine = INT64_MAX, slowEngine = INT64_MAX;
  bool tellsIdleness = false;
  int firstDevice = 0;
  std::string launchedFile;
};

/// Read when first asked for. A value that means nothing is a fault.
const Settings &settings();

/// A sequence of numbers that seem random (SplitMix64, Steele, Lea and Flood,
/// "Fast splittable pseudorandom number generators", 2014).
class Random {
public:
  /// `place` tells sequences of one seed apart.
  Random(std::uint64_t seed, std::uint64_t place)
      : state(seed * 0x9E3779B97F4A7C15u + place) {}

  std::uint64_t next() {
    std::uint64_t z = state += 0x9E3779B97F4A7C15u;
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
    return z ^ (z >> 31);
  }
  /// A number in [0, bound).
  std::uint64_t below(std::uint64_t bound) { return next() % bound; }

private:
  std::uint64_t state;
};

/// With a seed: waits now and then, mostly shortly and sometimes long enough
/// for others to overtake.
void dawdle(Random &random);

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_SETTINGS_H
