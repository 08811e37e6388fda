//===- PrefetchTest.cpp - Samples travel while a GPU computes ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Batches reach the inputs of a GPU in their order, and without waiting for
// what it computes.
//
//===----------------------------------------------------------------------===//

#include "data/Loader.h"
#include "device/cuda/DeviceOrder.h"
#include "partita/cuda.h"

#include "gtest/gtest.h"
#include <atomic>
#include <cstring>

using namespace partita;

namespace {

constexpr std::int64_t kBatch = 3, kWidth = 1000, kBatches = 40;

/// Sample i is full of i.
struct Counting final : SampleSource {
  std::int64_t samples() const override { return kBatch * kBatches; }
  void read(const std::vector<std::int64_t> &ids, const Tile &,
            std::byte *out) const override {
    for (std::int64_t id : ids) {
      std::vector<float> row(kWidth, static_cast<float>(id));
      std::memcpy(out, row.data(), kWidth * sizeof(float));
      out += kWidth * sizeof(float);
    }
  }
};

/// Counts the elements of `x` that are not those of batch `number`.
void compareKernel(const float *x, std::int64_t number, std::int64_t *wrong) {
  for (std::int64_t i = 0; i < kBatch * kWidth; ++i) {
    std::int64_t sample = number * kBatch + i / kWidth;
    *wrong += x[i] != static_cast<float>(sample);
  }
}

/// Computes until the host lets it end.
void holdKernel(const std::atomic<bool> *ends) {
  while (!*ends)
    std::this_thread::yield();
}

class PrefetchTest : public testing::Test {
protected:
  Failure failure;
  std::unique_ptr<Device> device = makeCudaDevice(0, {}, failure);
  std::unique_ptr<Stream> compute = device->makeCompute();
  Memory input{*device, kBatch * kWidth * sizeof(float)};
  std::unique_ptr<Prefetch> prefetch =
      device->makePrefetch({{input.data(), input.size()}});
};

TEST_F(PrefetchTest, EveryStepHasItsBatch) {
  Program program;
  program.grid = {{"data", 1}};
  program.globalBatch = kBatch;
  program.classOfRank = {0};
  program.inputs.push_back({{"x", DType::f32, {kBatch, kWidth}, {}, {0}}});
  DataSet data;
  data.sources.push_back(std::make_unique<Counting>());
  data.samples = data.sources[0]->samples();
  Memory wrong(*device, sizeof(std::int64_t));
  // The second loader begins where batches of the first one were on their way.
  for (std::int64_t steps : {kBatches / 2, kBatches}) {
    Loader loader(
        program, data, /*rank=*/0, kBatches,
        [](std::int64_t batch, std::int64_t place) {
          return batch * kBatch + place;
        },
        prefetch.get());
    for (std::int64_t step = 0; step < steps; ++step) {
      loader.deliver(*compute);
      cuda::launch(compareKernel, 1, 1, 0, *compute,
                   reinterpret_cast<const float *>(input.data()), step,
                   reinterpret_cast<std::int64_t *>(wrong.data()));
      // Now and then the host runs ahead.
      if (step % 3 == 0)
        compute->sync();
    }
    compute->sync();
  }
  std::int64_t count = -1;
  device->copyOut(&count, wrong.data(), sizeof(count));
  EXPECT_EQ(count, 0);
}

TEST_F(PrefetchTest, CopiesDoNotWaitForKernels) {
  std::atomic<bool> ends{false};
  prefetch->send(0);
  prefetch->deliver(0, *compute);
  cuda::launch(holdKernel, 1, 1, 0, *compute, &ends);
  // Returns when the copy is done, for which the kernel must not be needed.
  prefetch->send(1);
  prefetch->awaitSlot(1);
  ends = true;
  compute->sync();
}

TEST_F(PrefetchTest, AFailureEndsTheWait) {
  std::atomic<bool> ends{false};
  cuda::launch(holdKernel, 1, 1, 0, *compute, &ends);
  prefetch->send(0);
  prefetch->deliver(0, *compute);
  // Where the first batch waits is taken until the kernel ends.
  prefetch->send(1);
  failure.raise(1, "out of luck");
  EXPECT_THROW(prefetch->awaitSlot(1), JobEnded);
  ends = true;
  compute->finish();
}

TEST(Gpus, OnlyUnlikeOnesGetANoteOnTheirOrder) {
  std::vector<cudaDeviceProp> gpus(3);
  std::memcpy(gpus[0].name, "large", 5);
  std::memcpy(gpus[1].name, "large", 5);
  std::memcpy(gpus[2].name, "small", 5);
  EXPECT_EQ(cuda::deviceOrderNote(gpus), "");
  gpus[0].totalGlobalMem = gpus[1].totalGlobalMem = 2;
  std::string note = cuda::deviceOrderNote(gpus);
  EXPECT_NE(note.find("(large, large, small)"), std::string::npos);
  EXPECT_NE(note.find("CUDA_DEVICE_ORDER=PCI_BUS_ID"), std::string::npos);
}

} // namespace
