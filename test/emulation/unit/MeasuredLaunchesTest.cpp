//===- MeasuredLaunchesTest.cpp - What is measured runs on GPUs -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The launches that partita profile lists for all devices, on the kernels for
// GPUs. The emulation looks at what they read and write.
//
//===----------------------------------------------------------------------===//

#include "measure/Buffers.h"
#include "partita/backend.h"

#include "gtest/gtest.h"
#include <set>

// The printed program, for its table `kLaunches`.
#define main measureMain
#include "measure.cu"
#undef main

using namespace partita;
using namespace partita::measure;

namespace {

TEST(MeasuredLaunches, RunOnGpus) {
  // Larger ones take long, and differ in sizes only; streams have one size.
  constexpr std::size_t kMostBytes = 200000;
  Failure failure;
  auto device = makeCudaDevice(0, {}, failure);
  auto compute = device->makeCompute();
  std::set<std::string> listed, run;
  {
    Pool pool(*device);
    for (const LaunchToMeasure &each : kLaunches) {
      LaunchSpec launch = parseLaunch(each.description);
      launch.code = &each;
      listed.insert(launch.kernel);
      if (launch.bytes() > kMostBytes && launch.kernel != "stream")
        continue;
      SCOPED_TRACE(jsonOf(launch));
      BufferSets sets(launch, *device, pool, /*workingSet=*/1);
      ASSERT_NO_THROW({
        LaunchCall call = launch.prepare(*device);
        call(*compute, sets.next());
        compute->sync();
      });
      run.insert(launch.kernel);
    }
  }
  EXPECT_EQ(run, listed);
  EXPECT_GT(run.size(), 25u);
  compute->finish();
}

} // namespace
