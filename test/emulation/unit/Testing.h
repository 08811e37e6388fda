//===- Testing.h - What the tests of the emulation share --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Statuses as failures, arrays of a device, and faults.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_TESTING_H
#define PARTITA_TEST_EMULATION_TESTING_H

#include "../library/Sanitizers.h"

#include "cuda_runtime.h"

#include "gtest/gtest.h"

#include <cstdlib>
#include <functional>
#include <limits>
#include <string>
#include <vector>

namespace emulation::testing {

/// A failure of the test unless the call succeeds.
#define EXPECT_CUDA(call) EXPECT_EQ(cudaSuccess, (call))

class OwnStream {
public:
  OwnStream() {
    EXPECT_CUDA(cudaStreamCreateWithFlags(&handle, cudaStreamNonBlocking));
  }
  OwnStream(const OwnStream &) = delete;
  OwnStream &operator=(const OwnStream &) = delete;
  ~OwnStream() { EXPECT_CUDA(cudaStreamDestroy(handle)); }

  operator cudaStream_t() const { return handle; }
  void sync() const { EXPECT_CUDA(cudaStreamSynchronize(handle)); }

private:
  cudaStream_t handle = nullptr;
};

class OwnEvent {
public:
  explicit OwnEvent(unsigned flags = cudaEventDisableTiming) {
    EXPECT_CUDA(cudaEventCreateWithFlags(&handle, flags));
  }
  OwnEvent(const OwnEvent &) = delete;
  OwnEvent &operator=(const OwnEvent &) = delete;
  ~OwnEvent() { EXPECT_CUDA(cudaEventDestroy(handle)); }

  operator cudaEvent_t() const { return handle; }

private:
  cudaEvent_t handle = nullptr;
};

/// A graph of what `body` does, which begins on `stream`.
class OwnGraph {
public:
  OwnGraph(cudaStream_t stream, const std::function<void()> &body) {
    EXPECT_CUDA(
        cudaStreamBeginCapture(stream, cudaStreamCaptureModeThreadLocal));
    body();
    EXPECT_CUDA(cudaStreamEndCapture(stream, &graph));
    EXPECT_CUDA(cudaGraphInstantiate(&executable, graph, 0));
  }
  OwnGraph(const OwnGraph &) = delete;
  OwnGraph &operator=(const OwnGraph &) = delete;
  ~OwnGraph() {
    EXPECT_CUDA(cudaGraphExecDestroy(executable));
    EXPECT_CUDA(cudaGraphDestroy(graph));
  }

  operator cudaGraphExec_t() const { return executable; }

private:
  cudaGraph_t graph = nullptr;
  cudaGraphExec_t executable = nullptr;
};

/// Elements in device memory.
template <typename T> class Array {
public:
  explicit Array(std::size_t count) : count(count) {
    void *memory = nullptr;
    EXPECT_CUDA(cudaMalloc(&memory, count * sizeof(T)));
    elements = static_cast<T *>(memory);
  }
  explicit Array(const std::vector<T> &values) : Array(values.size()) {
    OwnStream stream;
    EXPECT_CUDA(cudaMemcpyAsync(elements, values.data(), count * sizeof(T),
                                cudaMemcpyHostToDevice, stream));
    stream.sync();
  }
  Array(const Array &) = delete;
  Array &operator=(const Array &) = delete;
  ~Array() { EXPECT_CUDA(cudaFree(elements)); }

  T *data() const { return elements; }
  std::size_t bytes() const { return count * sizeof(T); }

  /// What it holds once the stream has come so far.
  std::vector<T> get(cudaStream_t stream) const {
    std::vector<T> values(count);
    EXPECT_CUDA(cudaMemcpyAsync(values.data(), elements, bytes(),
                                cudaMemcpyDeviceToHost, stream));
    return values;
  }

private:
  T *elements = nullptr;
  std::size_t count;
};

/// Queues kernel(arguments...), as partita/cuda.h does.
template <typename... Parameters, typename... Arguments>
void run(cudaStream_t stream, dim3 grid, dim3 block,
         void (*kernel)(Parameters...), const Arguments &...arguments) {
  std::tuple<Parameters...> values(arguments...);
  std::apply(
      [&](auto &...value) {
        void *pointers[] = {static_cast<void *>(&value)..., nullptr};
        EXPECT_CUDA(cudaLaunchKernel(kernel, grid, block, pointers, 0, stream));
      },
      values);
}

/// A setting, for a process that has not asked for one yet: that of a fault.
inline void set(const char *name, const char *value) {
  setenv((std::string("PARTITA_EMULATION_") + name).c_str(), value,
         /*overwrite=*/1);
}

/// Expects that `body` ends the program with a report that matches the regular
/// expression, from the call or the kernel on or from what comes after it.
inline void expectFault(const std::function<void()> &body,
                        const std::string &report) {
  // The body runs in a process of its own, which begins anew.
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_EXIT(
      {
        body();
        std::_Exit(0);
      },
      ::testing::ExitedWithCode(1), "emulation: error: (.*: )?" + report);
}

} // namespace emulation::testing

#endif // PARTITA_TEST_EMULATION_TESTING_H
