//===- GraphsTest.cpp - Captures and graphs, and their faults ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What is captured is done when its graph is launched, in the order of the
// streams and events of the capture, and what CUDA forbids meanwhile ends it.
//
//===----------------------------------------------------------------------===//

#define __CUDACC__
#include "Testing.h"

#include <chrono>
#include <thread>

using namespace emulation::testing;

namespace {

constexpr cudaStreamCaptureMode kMode = cudaStreamCaptureModeThreadLocal;

__global__ void add(int value, int *to) { *to += value; }

__global__ void addLate(const int *from, int *to) {
  std::this_thread::sleep_for(std::chrono::milliseconds(5));
  *to += *from;
}

TEST(Graphs, captured_work_is_done_by_launches_only) {
  OwnStream stream;
  Array<int> sum(std::vector<int>{0});
  OwnGraph graph(stream, [&] { run(stream, 1, 1, add, 3, sum.data()); });
  EXPECT_EQ(sum.get(stream), std::vector<int>{0});
  for (int i = 0; i < 3; ++i)
    EXPECT_CUDA(cudaGraphLaunch(graph, stream));
  EXPECT_EQ(sum.get(stream), std::vector<int>{9});
}

TEST(Graphs, events_bring_a_second_stream_into_the_capture) {
  OwnStream first, second;
  OwnEvent there, back;
  Array<int> one(std::vector<int>{1}), two(std::vector<int>{0});
  OwnGraph graph(first, [&] {
    run(first, 1, 1, add, 1, one.data());
    EXPECT_CUDA(cudaEventRecord(there, first));
    EXPECT_CUDA(cudaStreamWaitEvent(second, there, 0));
    run(second, 1, 1, addLate, one.data(), two.data());
    EXPECT_CUDA(cudaEventRecord(back, second));
    EXPECT_CUDA(cudaStreamWaitEvent(first, back, 0));
    run(first, 1, 1, addLate, two.data(), one.data());
  });
  EXPECT_CUDA(cudaGraphLaunch(graph, first));
  EXPECT_CUDA(cudaGraphLaunch(graph, first));
  // one 2, two 2, one 4; one 5, two 7, one 12.
  EXPECT_EQ(one.get(first), std::vector<int>{12});
  EXPECT_EQ(two.get(first), std::vector<int>{7});
  // The second stream is free again.
  run(second, 1, 1, add, 1, two.data());
  EXPECT_EQ(two.get(second), std::vector<int>{8});
}

TEST(Graphs, kernels_are_given_other_arguments) {
  OwnStream stream;
  Array<int> sum(std::vector<int>{0});
  cudaGraphNode_t node = nullptr;
  OwnGraph graph(stream, [&] {
    run(stream, 1, 1, add, 1, sum.data());
    cudaStreamCaptureStatus status;
    const cudaGraphNode_t *nodes = nullptr;
    std::size_t count = 0;
    EXPECT_CUDA(cudaStreamGetCaptureInfo_v2(stream, &status, nullptr, nullptr,
                                            &nodes, &count));
    ASSERT_EQ(count, 1u);
    node = nodes[0];
  });
  EXPECT_CUDA(cudaGraphLaunch(graph, stream));
  int value = 10;
  int *to = sum.data();
  void *arguments[] = {&value, &to};
  cudaKernelNodeParams parameters{
      reinterpret_cast<void *>(add), 1, 1, 0, arguments, nullptr};
  EXPECT_CUDA(cudaGraphExecKernelNodeSetParams(graph, node, &parameters));
  value = 100;
  EXPECT_CUDA(cudaGraphLaunch(graph, stream));
  EXPECT_EQ(sum.get(stream), std::vector<int>{11});
}

TEST(Graphs, events_of_a_graph_tell_the_time_of_each_launch) {
  OwnStream stream;
  OwnEvent begin(cudaEventDefault), end(cudaEventDefault);
  Array<int> one(std::vector<int>{1}), two(std::vector<int>{0});
  OwnGraph graph(stream, [&] {
    EXPECT_CUDA(
        cudaEventRecordWithFlags(begin, stream, cudaEventRecordExternal));
    run(stream, 1, 1, addLate, one.data(), two.data());
    EXPECT_CUDA(cudaEventRecordWithFlags(end, stream, cudaEventRecordExternal));
  });
  for (int i = 0; i < 2; ++i) {
    OwnEvent before(cudaEventDefault);
    EXPECT_CUDA(cudaEventRecord(before, stream));
    EXPECT_CUDA(cudaGraphLaunch(graph, stream));
    stream.sync();
    float milliseconds = 0;
    EXPECT_CUDA(cudaEventElapsedTime(&milliseconds, begin, end));
    EXPECT_GE(milliseconds, 5);
    EXPECT_CUDA(cudaEventElapsedTime(&milliseconds, before, begin));
    EXPECT_GT(milliseconds, 0);
  }
}

/// What ending a capture gives after `body`.
cudaError_t endAfter(const std::function<void(cudaStream_t)> &body) {
  OwnStream stream;
  EXPECT_CUDA(cudaStreamBeginCapture(stream, kMode));
  body(stream);
  cudaGraph_t graph = nullptr;
  cudaError_t status = cudaStreamEndCapture(stream, &graph);
  EXPECT_EQ(graph, nullptr);
  EXPECT_EQ(status, cudaGetLastError());
  return status;
}

TEST(Graphs, what_is_forbidden_ends_the_capture) {
  for (const std::function<cudaError_t(cudaStream_t)> &call :
       {std::function<cudaError_t(cudaStream_t)>(cudaStreamSynchronize),
        std::function<cudaError_t(cudaStream_t)>(cudaStreamQuery),
        std::function<cudaError_t(cudaStream_t)>([](cudaStream_t) {
          void *memory;
          return cudaMalloc(&memory, 8);
        })})
    EXPECT_EQ(cudaErrorStreamCaptureInvalidated,
              endAfter([&](cudaStream_t stream) {
                EXPECT_EQ(cudaErrorStreamCaptureUnsupported, call(stream));
              }));
}

TEST(Graphs, work_of_a_second_stream_must_be_waited_for) {
  OwnStream second;
  OwnEvent event;
  Array<int> sum(std::vector<int>{0});
  EXPECT_EQ(cudaErrorStreamCaptureUnjoined, endAfter([&](cudaStream_t first) {
              EXPECT_CUDA(cudaEventRecord(event, first));
              EXPECT_CUDA(cudaStreamWaitEvent(second, event, 0));
              run(second, 1, 1, add, 1, sum.data());
            }));
}

TEST(Graphs, events_from_outside_end_the_capture) {
  OwnStream second;
  OwnEvent event;
  EXPECT_CUDA(cudaEventRecord(event, second));
  EXPECT_EQ(cudaErrorStreamCaptureInvalidated,
            endAfter([&](cudaStream_t first) {
              EXPECT_EQ(cudaErrorStreamCaptureIsolation,
                        cudaStreamWaitEvent(first, event, 0));
            }));
}

TEST(Graphs, nobody_looks_at_events_of_a_capture) {
  OwnStream stream;
  OwnEvent event;
  {
    OwnGraph graph(stream, [&] { cudaEventRecord(event, stream); });
  }
  EXPECT_EQ(cudaErrorCapturedEvent, cudaEventQuery(event));
  EXPECT_EQ(cudaErrorCapturedEvent, cudaStreamWaitEvent(stream, event, 0));
  cudaGetLastError();
  EXPECT_CUDA(cudaEventRecord(event, stream));
  EXPECT_CUDA(cudaEventSynchronize(event));
}

TEST(GraphFault, mode) {
  expectFault(
      [] {
        OwnStream stream;
        cudaStreamBeginCapture(stream, cudaStreamCaptureModeRelaxed);
      },
      "cudaStreamBeginCapture: found the mode 2, expected "
      "cudaStreamCaptureModeThreadLocal");
}

TEST(GraphFault, a_graph_in_a_graph) {
  expectFault(
      [] {
        OwnStream stream;
        OwnGraph graph(stream, [] {});
        cudaStreamBeginCapture(stream, kMode);
        cudaGraphLaunch(graph, stream);
      },
      "cudaGraphLaunch: found a stream that is captured");
}

} // namespace
