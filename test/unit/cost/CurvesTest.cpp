//===- CurvesTest.cpp - Times between measured ones -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/Curves.h"
#include "passes/Analysis/Calibration/Kriging.h"
#include "gtest/gtest.h"

using namespace partita::cost;

namespace {

LaunchShape copyOf(int64_t elements) {
  TensorShape tensor;
  tensor.dims = {elements};
  return launchShape("copy", {tensor}, {tensor}, std::vector<LaunchParam>());
}

LaunchShape matmul(int64_t m, int64_t n, int64_t k) {
  TensorShape a, b, y;
  a.dims = {m, k}, b.dims = {k, n}, y.dims = {m, n};
  return launchShape("nn.matmul", {a, b}, {y}, std::vector<LaunchParam>());
}

CallPoint callPoint(const char *algorithm, int64_t ranks, double bytes,
                    double seconds, double cpu) {
  CallPoint point;
  point.call.algorithm = algorithm;
  point.call.bytes = bytes;
  point.call.place = {ranks, ranks, 1};
  point.time = {seconds, 0.1, 10};
  point.cpuSeconds = cpu;
  return point;
}

CallShape call(const char *algorithm, int64_t ranks, double bytes) {
  return callPoint(algorithm, ranks, bytes, 1, 1).call;
}

TEST(LaunchShape, TakesNoParams) {
  TensorShape tensor{{4, 8}};
  LaunchShape shape =
      launchShape("nn.relu", {tensor}, {tensor}, mlir::DictionaryAttr());
  EXPECT_TRUE(shape.params.empty());
  EXPECT_DOUBLE_EQ(shape.bytes, 2 * 4 * 32);
}

TEST(NonNegativeLeastSquares, FindsFactorsAndStopsAtZero) {
  // 2 x + 3 y exactly.
  std::vector<double> x =
      nonNegativeLeastSquares({{1, 0}, {0, 1}, {1, 1}}, {2, 3, 5});
  EXPECT_NEAR(x[0], 2, 1e-6);
  EXPECT_NEAR(x[1], 3, 1e-6);
  // Without the bound y would be -1: the best is then the mean for x.
  x = nonNegativeLeastSquares({{1, 0}, {1, 1}}, {3, 2});
  EXPECT_NEAR(x[0], 2.5, 1e-6);
  EXPECT_EQ(x[1], 0);
  // A column of zeros has no factor.
  x = nonNegativeLeastSquares({{1, 0}, {1, 0}}, {3, 3});
  EXPECT_NEAR(x[0], 3, 1e-6);
  EXPECT_EQ(x[1], 0);
  EXPECT_TRUE(nonNegativeLeastSquares({}, {}).empty());
}

TEST(Kriging, GoesThroughPointsAndReturnsToZero) {
  Kriging line({{0}, {1}, {2}, {3}, {4}, {5}}, {0, .2, .4, .6, .8, 1.0});
  EXPECT_NEAR(line.at({2}).mean, 0.4, 0.01);
  EXPECT_NEAR(line.at({2.5}).mean, 0.5, 0.02);
  EXPECT_LT(line.at({2}).doubt, 0.05);
  EXPECT_NEAR(line.at({500}).mean, 0, 1e-6);
  EXPECT_NEAR(line.at({500}).doubt, 1, 1e-6);
  // In the middle the others know the value.
  EXPECT_NEAR(line.leftOut()[2], 0.4, 0.05);
  EXPECT_EQ(Kriging({}, {}).at({1}).mean, 0);
  // Two values at one place are noise around their mean.
  Kriging noisy({{0}, {0}}, {1, 3});
  EXPECT_NEAR(noisy.at({0}).mean, 2, 0.5);
}

// 1 us and 1 ns for each 10 bytes.
double copySeconds(double elements) { return 1e-6 + 8 * elements * 1e-10; }

Calibration copies() {
  Calibration measured;
  for (int64_t elements = 64; elements <= (1 << 22); elements *= 4)
    measured.launches.push_back(
        {copyOf(elements), {1, 1}, {copySeconds(double(elements)), 0.03, 9}});
  return measured;
}

TEST(DeviceCurves, MeasuredInterpolatedExtrapolated) {
  DeviceCurves curves(copies());
  std::optional<Estimate> exact = curves.launch(copyOf(1024), {1, 1});
  ASSERT_TRUE(exact);
  EXPECT_DOUBLE_EQ(exact->seconds, copySeconds(1024));
  EXPECT_DOUBLE_EQ(exact->relativeError, 0.03);
  EXPECT_EQ(exact->basis, Basis::measured);
  std::optional<Estimate> between = curves.launch(copyOf(2000), {1, 1});
  EXPECT_EQ(between->basis, Basis::interpolated);
  EXPECT_NEAR(between->seconds / copySeconds(2000), 1, 0.05);
  // The last rate goes on.
  std::optional<Estimate> beyond = curves.launch(copyOf(1 << 28), {1, 1});
  EXPECT_NEAR(beyond->seconds / copySeconds(1 << 28), 1, 0.05);
  EXPECT_FALSE(curves.launch(matmul(1, 1, 1), {1, 1}));
}

TEST(DeviceCurves, LaunchesInSequenceTakeLongerThanAlone) {
  Calibration measured = copies();
  auto seconds = [&](double sequence, double alone) {
    measured.costs["sequence"] = {sequence, 0, 3};
    measured.costs["alone"] = {alone, 0, 3};
    return DeviceCurves(measured).launch(copyOf(1024), {1, 1})->seconds;
  };
  EXPECT_DOUBLE_EQ(seconds(1.1e-3, 1e-3), 1.1 * copySeconds(1024));
  // Less than alone is noise.
  EXPECT_DOUBLE_EQ(seconds(0.9e-3, 1e-3), copySeconds(1024));
}

TEST(DeviceCurves, MoreWorkTakesLonger) {
  Calibration measured = copies();
  // Measured times are not smooth.
  for (size_t i = 0; i < measured.launches.size(); ++i)
    measured.launches[i].time.seconds *= i % 2 ? 1.1 : 0.9;
  DeviceCurves curves(measured);
  double last = 0;
  for (double size = 80; size < 1e9; size *= 1.3) {
    double seconds = curves.launch(copyOf(int64_t(size)), {1, 1})->seconds;
    EXPECT_GT(seconds, last) << size;
    last = seconds;
  }
}

TEST(DeviceCurves, LoadsDifferByWhatTheyDifferForTheKernel) {
  Calibration measured = copies();
  for (size_t i = 0, end = measured.launches.size(); i < end; ++i) {
    LaunchPoint busy = measured.launches[i];
    busy.load.busyRanks = 2;
    busy.time.seconds *= 1.5;
    measured.launches.push_back(busy);
  }
  measured.launches.push_back({copyOf(3000), {1, 1}, {1e-5, 0, 1}});
  DeviceCurves curves(measured);
  EXPECT_DOUBLE_EQ(curves.launch(copyOf(1024), {1, 2})->seconds,
                   1.5 * copySeconds(1024));
  // More ranks than were measured: as many as were.
  EXPECT_DOUBLE_EQ(curves.launch(copyOf(1024), {1, 8})->seconds,
                   1.5 * copySeconds(1024));
  // Measured alone, three times as slow as its neighbours: so it is here.
  EXPECT_NEAR(curves.launch(copyOf(3000), {1, 2})->seconds / 1.5e-5, 1, 0.3);
}

TEST(DeviceCurves, CrossValidationFindsTheOneThatIsOff) {
  Calibration measured;
  for (int64_t m : {16, 32, 64, 128})
    for (int64_t n : {16, 64, 256})
      for (int64_t k : {32, 128, 512})
        measured.launches.push_back(
            {matmul(m, n, k),
             {1, 1},
             {1e-6 + 2e-11 * double(m * n * k), 0.01, 9}});
  EXPECT_LT(DeviceCurves(measured).crossValidate().front().worst, 0.1);
  measured.launches[20].time.seconds *= 4;
  CrossValidation after = DeviceCurves(measured).crossValidate().front();
  EXPECT_EQ(after.errors.size(), 36u);
  EXPECT_EQ(after.kernel, "nn.matmul");
  EXPECT_EQ(after.worstPoint, signatureOf(measured.launches[20].shape));
  EXPECT_GT(after.worst, 0.5);
}

Calibration ring() {
  Calibration measured;
  // Four ranks: six messages of 10 us, and 1 ns for each byte sent.
  for (double bytes : {1e3, 1e4, 1e5, 1e6})
    measured.calls.push_back(
        callPoint("ring", 4, bytes, 6e-5 + 1.5e-9 * bytes, 1e-9 * bytes));
  return measured;
}

TEST(LinkCurves, BetweenAndBeyondSizes) {
  LinkCurves curves(ring(), LinkLevel::processes);
  EXPECT_DOUBLE_EQ(curves.seconds(call("ring", 4, 1e4))->seconds, 7.5e-5);
  EXPECT_EQ(curves.seconds(call("ring", 4, 1e4))->basis, Basis::measured);
  // Halfway in logarithms: the geometric mean.
  EXPECT_NEAR(curves.seconds(call("ring", 4, std::sqrt(1e9)))->seconds,
              std::sqrt(7.5e-5 * 2.1e-4), 1e-12);
  EXPECT_DOUBLE_EQ(curves.seconds(call("ring", 4, 10))->seconds, 6.15e-5);
  std::optional<Estimate> beyond = curves.seconds(call("ring", 4, 2e6));
  EXPECT_NEAR(beyond->seconds, 6e-5 + 3e-3, 1e-12);
  EXPECT_EQ(beyond->basis, Basis::extrapolated);
  EXPECT_FALSE(curves.seconds(call("tree", 4, 1e4)));
  EXPECT_NEAR(curves.cpuSeconds(call("ring", 4, 1e5)), 1e-4, 1e-12);
  EXPECT_EQ(curves.cpuSeconds(call("tree", 4, 1e5)), 0);
}

TEST(LinkCurves, OtherNumbersOfRanksByTheClosedForm) {
  LinkCurves curves(ring(), LinkLevel::processes);
  // Fourteen messages, and 7/4 of the bytes.
  for (double bytes : {1e3, 1e4, 1e5, 1e6})
    EXPECT_NEAR(curves.seconds(call("ring", 8, bytes))->seconds /
                    (1.4e-4 + 1.75e-9 * bytes),
                1, 0.01)
        << bytes;
  EXPECT_NEAR(curves.link().alpha, 1e-5, 1e-7);
  EXPECT_NEAR(curves.link().beta, 1e-9, 1e-11);
}

} // namespace
