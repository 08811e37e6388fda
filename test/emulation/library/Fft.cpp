//===- Fft.cpp - cuFFT, emulated ------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Transforms are sums in double precision. What cuFFT's manual leaves undefined
// is NaN here: the work area, and for a real result its input afterwards and
// all of it if the spectrum is not Hermitian.
//
//===----------------------------------------------------------------------===//

#include "Handles.h"
#include "Memory.h"
#include "Mishaps.h"
#include "cufft.h"

#include <complex>
#include <cstring>

using namespace emulation;

namespace {

constexpr std::size_t kFftWorkArea = 64;

struct FftPlan {
  LibraryHandle library{currentDevice()};
  bool allocates = true;
  cufftType type = CUFFT_C2C;
  long long length = 0, batch = 0;
  void *workArea = nullptr;

  long long bins() const { return type == CUFFT_C2C ? length : length / 2 + 1; }
  long long inWidth() const { return type == CUFFT_R2C ? length : 2 * bins(); }
  long long outWidth() const { return type == CUFFT_C2R ? length : 2 * bins(); }

  std::complex<double> element(const float *row, long long j) const {
    if (type == CUFFT_R2C)
      return row[j];
    if (j >= bins())
      return std::conj(element(row, length - j));
    bool mustBeReal = type == CUFFT_C2R && 2 * j % length == 0;
    return {mustBeReal && row[2 * j + 1] != 0 ? NAN : row[2 * j],
            row[2 * j + 1]};
  }

  void transform(const float *from, float *to, int sign) const {
    for (long long k = 0; k < (type == CUFFT_C2R ? length : bins()); ++k) {
      std::complex<double> sum;
      for (long long j = 0; j < length; ++j)
        sum += element(from, j) *
               std::polar(1.0, sign * 2 * M_PI * double(j * k % length) /
                                   double(length));
      to[type == CUFFT_C2R ? k : 2 * k] = float(sum.real());
      if (type != CUFFT_C2R)
        to[2 * k + 1] = float(sum.imag());
    }
  }
};

/// cuFFT's handles are numbers.
class FftPlans {
public:
  static FftPlans &all() {
    static auto *only = new FftPlans;
    return *only;
  }
  cufftHandle make() {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    plans[++last];
    return last;
  }
  FftPlan &at(const char *call, cufftHandle handle) {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    auto found = plans.find(handle);
    if (found == plans.end())
      fault(call, "found the plan " + std::to_string(handle) +
                      ", expected one that has been made and not destroyed");
    return found->second;
  }
  void drop(cufftHandle handle) {
    at("cufftDestroy", handle);
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    plans.erase(handle);
  }

private:
  std::mutex mutex;
  std::map<cufftHandle, FftPlan> plans;
  cufftHandle last = 0;
};

cufftResult executeFft(cufftHandle handle, cufftType type, void *from, void *to,
                       int sign) {
  const char *call = "cufftExec";
  const FftPlan plan = FftPlans::all().at(call, handle);
  std::shared_ptr<Stream> stream = plan.library.stream(call, currentDevice());
  if (fails(call))
    return CUFFT_EXEC_FAILED;
  if (plan.type != type || plan.length == 0)
    fault(call, "found another plan, expected one of this type of transform");
  auto bytes = [&](long long width) {
    return std::size_t(plan.batch * width) * sizeof(float);
  };
  const std::size_t read = bytes(plan.inWidth());
  checkDeviceRange({call, "idata", from, read}, stream->device);
  checkDeviceRange({call, "odata", to, bytes(plan.outWidth())}, stream->device);
  checkDeviceRange({call, "workArea", plan.workArea, kFftWorkArea},
                   stream->device);
  for (void *data : {from, to})
    if (reinterpret_cast<std::uintptr_t>(data) % sizeof(cufftComplex) != 0)
      fault(call, "found data at " + hexadecimal(data) +
                      ", expected the alignment of a complex number");
  stream->push(call, [=] {
    std::memset(plan.workArea, 0xFF, kFftWorkArea);
    for (long long row = 0; row < plan.batch; ++row)
      plan.transform(static_cast<float *>(from) + row * plan.inWidth(),
                     static_cast<float *>(to) + row * plan.outWidth(), sign);
    if (type == CUFFT_C2R)
      std::memset(from, 0xFF, read);
  });
  return CUFFT_SUCCESS;
}

} // namespace

cufftResult cufftCreate(cufftHandle *handle) {
  *handle = FftPlans::all().make();
  return CUFFT_SUCCESS;
}

cufftResult cufftDestroy(cufftHandle handle) {
  FftPlans::all().drop(handle);
  return CUFFT_SUCCESS;
}

cufftResult cufftSetAutoAllocation(cufftHandle handle, int allocates) {
  FftPlans::all().at("cufftSetAutoAllocation", handle).allocates = allocates;
  return CUFFT_SUCCESS;
}

cufftResult cufftMakePlanMany64(cufftHandle handle, int rank, long long *n,
                                long long *inembed, long long /*istride*/,
                                long long /*idist*/, long long *onembed,
                                long long /*ostride*/, long long /*odist*/,
                                cufftType type, long long batch,
                                std::size_t *workSize) {
  const char *call = "cufftMakePlanMany64";
  FftPlan &plan = FftPlans::all().at(call, handle);
  if (rank != 1 || inembed || onembed || plan.allocates || *n < 1 || batch < 1)
    fault(call, "found another plan, expected dense rows and a work area of "
                "the caller");
  plan.type = type;
  plan.length = *n;
  plan.batch = batch;
  *workSize = kFftWorkArea;
  return CUFFT_SUCCESS;
}

cufftResult cufftSetStream(cufftHandle handle, cudaStream_t stream) {
  const char *call = "cufftSetStream";
  FftPlans::all().at(call, handle).library.setStream(call, stream);
  return CUFFT_SUCCESS;
}

cufftResult cufftSetWorkArea(cufftHandle handle, void *workArea) {
  FftPlans::all().at("cufftSetWorkArea", handle).workArea = workArea;
  return CUFFT_SUCCESS;
}

cufftResult cufftExecC2C(cufftHandle handle, cufftComplex *from,
                         cufftComplex *to, int direction) {
  return executeFft(handle, CUFFT_C2C, from, to, direction);
}

cufftResult cufftExecR2C(cufftHandle handle, cufftReal *from,
                         cufftComplex *to) {
  return executeFft(handle, CUFFT_R2C, from, to, CUFFT_FORWARD);
}

cufftResult cufftExecC2R(cufftHandle handle, cufftComplex *from,
                         cufftReal *to) {
  return executeFft(handle, CUFFT_C2R, from, to, CUFFT_INVERSE);
}
