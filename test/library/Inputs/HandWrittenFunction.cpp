//===- HandWrittenFunction.cpp - y = x * w * c * noise --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A function for both targets, written as the compiler would. Three ranks have
// 3, 2 and 0 rows, and only the first gets the weight's gradient.
//
//===----------------------------------------------------------------------===//

#include "partita/assumptions.h"
#include "partita/function.h"

#ifdef __CUDACC__
#include "partita/cuda.h"
#define ON_DEVICE __device__
constexpr char kTarget[] = "cuda";
#else
#define ON_DEVICE
constexpr char kTarget[] = "cpu";
#endif

using namespace partita;

namespace {

constexpr std::int64_t kColumns = 4, kFirstRow[] = {0, 3, 5, 5};
constexpr std::int64_t kX = 0, kY = 64, kDy = 128, kDx = 192, kW = 256,
                       kDw = 320, kC = 384, kCalls = 448;
constexpr std::int64_t kSavedX = 512, kSavedBytes[] = {64, 64, 0};
constexpr std::int64_t kTemporaryBytes = 128;

#ifdef __CUDACC__
template <typename Work> __global__ void kernel(Work work) { work(); }
#endif

template <typename Work> void onDevice(Stream &stream, Work work) {
#ifdef __CUDACC__
  cuda::launch(kernel<Work>, 1, 1, /*sharedBytes=*/0, stream, work);
#else
  stream.run("kernel", work);
#endif
}

class Scaling final : public RankPasses {
public:
  explicit Scaling(Rank &rank)
      : RankPasses(rank), data(rank.communicator({"data"})) {}

  void forward() override {
    const float *x = at<float>(kX), *w = at<float>(kW), *c = at<float>(kC);
    float *y = at<float>(kY), *saved = at<float>(kSavedX);
    float *calls = at<float>(kCalls);
    auto *culprit = at<std::int64_t>(temporaries + 64);
    onDevice(compute, [=, n = count, first = kFirstRow[rank.index],
                       noise = noise()] ON_DEVICE {
      *culprit = -2;
      for (std::int64_t i = 0; i < n; ++i) {
        saved[i] = x[i];
        y[i] = x[i] * w[i % kColumns] * c[i % kColumns] * noise;
        if (x[i] > 100)
          *culprit = first + i / kColumns;
      }
      ++*calls;
    });
    note(compute, culprit, culprit + 2, rank.violationNote, rank.stepIndex);
  }

  void backward() override {
    const float *dy = at<float>(kDy), *w = at<float>(kW), *c = at<float>(kC);
    float *dx = at<float>(kDx), *dw = at<float>(kDw);
    float *saved = at<float>(kSavedX), *sum = at<float>(temporaries);
    onDevice(compute, [=, n = count, noise = noise()] ON_DEVICE {
      for (std::int64_t i = 0; i < kColumns; ++i)
        sum[i] = 0;
      for (std::int64_t i = 0; i < n; ++i) {
        saved[i] *= dy[i] * c[i % kColumns] * noise;
        sum[i % kColumns] += saved[i];
        dx[i] = dy[i] * w[i % kColumns] * c[i % kColumns] * noise;
      }
    });
    compute.record(ready);
    comm.wait(ready);
    data.allReduce(comm, sum, kColumns, Reduction::sum);
    comm.record(summed);
    compute.wait(summed);
    if (rank.index == 0)
      onDevice(compute, [=] ON_DEVICE {
        for (std::int64_t i = 0; i < kColumns; ++i)
          dw[i] = sum[i];
      });
  }

private:
  /// This stands for the masks of dropout.
  float noise() const { return float(rank.seed) + float(rank.stepIndex); }

  Communicator &data;
  const std::int64_t count =
      (kFirstRow[rank.index + 1] - kFirstRow[rank.index]) * kColumns;
  const std::int64_t temporaries = kSavedX + kSavedBytes[rank.index];
  NoteViolation note{device, /*count=*/1, /*assumption=*/0};
  Event ready{device}, summed{device};
};

} // namespace

Function partita::describeFunction() {
  Function f;
  Program &p = f.program;
  p.name = "scaling";
  p.target = kTarget;
  p.grid = {{"data", 3}};
  p.classOfRank = {0, 1, 2};
  p.persistentBytes.assign(3, kSavedX);
  for (const std::int64_t bytes : kSavedBytes) {
    f.savedBytes.push_back(bytes);
    p.arenaBytes.push_back(kSavedX + bytes + kTemporaryBytes);
  }
  p.assumptions = {"that no input exceeds 100"};
  // The empty tiles of the last rank lie where its weight does.
  auto rows = [](const char *name, std::int64_t offset) {
    return Tensor{name,
                  DType::f32,
                  {5, kColumns},
                  {Split(0, {0, 3, 5, 5})},
                  {offset, offset, kW}};
  };
  auto whole = [](const char *name, Dims dims, std::int64_t offset) {
    return Tensor{
        name, DType::f32, std::move(dims), {}, {offset, offset, offset}};
  };
  f.tensors = {{FunctionTensor::input, rows("x", kX)},
               {FunctionTensor::output, rows("y", kY)},
               {FunctionTensor::outputGradient, rows("y", kDy)},
               {FunctionTensor::inputGradient, rows("x", kDx)},
               {FunctionTensor::weightGradient,
                {"w", DType::f32, {kColumns}, {}, {kDw, -1, -1}}}};
  p.variables = {{whole("w", {kColumns}, kW), Role::parameter},
                 {whole("c", {kColumns}, kC), Role::constant},
                 {whole("calls", {}, kCalls), Role::state, 0.0}};
  p.make = [](Rank &rank) { return std::make_unique<Scaling>(rank); };
  return f;
}
