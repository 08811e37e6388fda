//===- CudnnConv.cpp - Convolutions by cuDNN ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CudnnConv.h"

#include "CudnnErrata.h"

#include <map>

using namespace partita;
using namespace partita::kernels;

namespace {

/// cuDNN convolves over two or three axes, so a single one gets a `filler`.
Dims withTwoAxes(std::int64_t filler, const Dims &spatial, Dims front = {}) {
  if (spatial.size() == 1)
    front.push_back(filler);
  front.insert(front.end(), spatial.begin(), spatial.end());
  return front;
}

BackendObject describeImages(std::int64_t uid, DType type, const Dims &shape,
                             bool channelsLast) {
  Dims strides(shape.size());
  std::int64_t next = channelsLast ? shape[1] : 1;
  for (std::size_t i = shape.size(); i-- > 2; next *= shape[i])
    strides[i] = next;
  strides[1] = channelsLast ? 1 : next;
  strides[0] = channelsLast ? next : next * shape[1];
  return describeTensor(uid, type, shape, strides);
}

/// cuDNN has one kind of operation for each pass, with attributes of its own.
struct ConvNames {
  cudnnBackendDescriptorType_t operation;
  cudnnBackendAttributeName_t alpha, beta, conv, x, w, y;
};

#define PARTITA_CONV_NAMES(KIND, PREFIX, X_NAME, W_NAME, Y_NAME)               \
  {CUDNN_BACKEND_OPERATION_CONVOLUTION_##KIND##_DESCRIPTOR,                    \
   CUDNN_ATTR_OPERATION_CONVOLUTION_##PREFIX##_ALPHA,                          \
   CUDNN_ATTR_OPERATION_CONVOLUTION_##PREFIX##_BETA,                           \
   CUDNN_ATTR_OPERATION_CONVOLUTION_##PREFIX##_CONV_DESC,                      \
   CUDNN_ATTR_OPERATION_CONVOLUTION_##PREFIX##_##X_NAME,                       \
   CUDNN_ATTR_OPERATION_CONVOLUTION_##PREFIX##_##W_NAME,                       \
   CUDNN_ATTR_OPERATION_CONVOLUTION_##PREFIX##_##Y_NAME}
constexpr ConvNames kForwardNames =
    PARTITA_CONV_NAMES(FORWARD, FORWARD, X, W, Y);
constexpr ConvNames kInputGradNames =
    PARTITA_CONV_NAMES(BACKWARD_DATA, BWD_DATA, DX, W, DY);
constexpr ConvNames kFilterGradNames =
    PARTITA_CONV_NAMES(BACKWARD_FILTER, BWD_FILTER, X, DW, DY);
#undef PARTITA_CONV_NAMES

BackendObject describeConv(const ConvSizes &s, ConvPass pass, DType type) {
  const ConvNames &names = pass == ConvPass::forward     ? kForwardNames
                           : pass == ConvPass::inputGrad ? kInputGradNames
                                                         : kFilterGradNames;
  const Dims strides = withTwoAxes(1, s.strides);
  BackendObject conv(CUDNN_BACKEND_CONVOLUTION_DESCRIPTOR);
  conv.set(CUDNN_ATTR_CONVOLUTION_COMP_TYPE, CUDNN_TYPE_DATA_TYPE,
           std::vector{CUDNN_DATA_FLOAT})
      .set(CUDNN_ATTR_CONVOLUTION_CONV_MODE, CUDNN_TYPE_CONVOLUTION_MODE,
           std::vector{CUDNN_CROSS_CORRELATION})
      .set(CUDNN_ATTR_CONVOLUTION_SPATIAL_DIMS, CUDNN_TYPE_INT64,
           Dims{std::int64_t(strides.size())})
      .set(CUDNN_ATTR_CONVOLUTION_PRE_PADDINGS, CUDNN_TYPE_INT64,
           withTwoAxes(0, s.padLow))
      .set(CUDNN_ATTR_CONVOLUTION_POST_PADDINGS, CUDNN_TYPE_INT64,
           withTwoAxes(0, s.padHigh))
      .set(CUDNN_ATTR_CONVOLUTION_DILATIONS, CUDNN_TYPE_INT64,
           withTwoAxes(1, s.dilations))
      .set(CUDNN_ATTR_CONVOLUTION_FILTER_STRIDES, CUDNN_TYPE_INT64, strides)
      .finalize();
  auto images = [&](std::int64_t uid, const Dims &front, const Dims &cells) {
    return describeImages(uid, type, withTwoAxes(1, cells, front),
                          s.channelsLast);
  };
  // Results are 1 times the convolution plus 0 times what was there.
  return BackendObject(names.operation)
      .set(names.alpha, CUDNN_TYPE_FLOAT, std::vector{1.0f})
      .set(names.beta, CUDNN_TYPE_FLOAT, std::vector{0.0f})
      .set(names.conv, conv)
      .set(names.x, images(1, {s.batch, s.inChannels}, s.in))
      .set(names.w,
           images(2, {s.outChannels, s.inChannels / s.groups}, s.kernel))
      .set(names.y, images(3, {s.batch, s.outChannels}, s.out()))
      .finalize();
}

/// Returns the convolution of an x that is cropped and padded so that its pads
/// are not negative, and with `equal` the same at both ends. Its x is empty
/// where more is cropped than there is.
ConvSizes withPlainPads(ConvSizes s, bool equal) {
  const Dims out = s.out();
  for (std::size_t i = 0; i < s.in.size(); ++i) {
    std::int64_t low = std::max<std::int64_t>(s.padLow[i], 0);
    std::int64_t high = std::max<std::int64_t>(s.padHigh[i], 0);
    // Padding that no window reaches may be added or dropped for nothing.
    ConvSizes even = s;
    even.padHigh[i] = low;
    if (s.padLow[i] >= 0 && s.padHigh[i] >= 0 && even.out() == out) {
      s = even;
      continue;
    }
    if (equal)
      low = high = std::min(low, high);
    s.in[i] += s.padLow[i] - low + s.padHigh[i] - high;
    s.padLow[i] = low;
    s.padHigh[i] = high;
  }
  return s;
}

/// Tensor cores read channels in groups of eight. With others cuDNN would pad
/// them in each call.
bool suitsTensorCores(const ConvSizes &s, DType factors) {
  return factors != DType::f32 && s.inChannels / s.groups % 8 == 0 &&
         s.outChannels / s.groups % 8 == 0;
}

/// Returns the plan for exactly this layout and these pads.
std::optional<CudnnPlan> planForm(const CudnnGpu &gpu, const ConvSizes &s,
                                  ConvPass pass, DType factors,
                                  EngineRules rules) {
  using TensorCores = EngineRules::TensorCores;
  const bool isUneven = s.padLow != s.padHigh;
  const BackendObject conv = describeConv(s, pass, factors);
  // A copy with equal pads is better than a slow engine for uneven ones.
  rules.fallsBack = !isUneven;
  // For wide dilations on Hopper, cuDNN lists a plain engine first.
  if (suitsTensorCores(s, factors) && (isUneven || s.groups == 1)) {
    EngineRules strict = rules;
    strict.tensorCores = TensorCores::required;
    strict.isLastResort = false;
    if (auto plan = CudnnPlan::make(gpu, conv, strict); plan || isUneven)
      return plan;
  }
  if (factors == DType::f32 && !s.tf32)
    rules.tensorCores = TensorCores::forbidden;
  return CudnnPlan::make(gpu, conv, rules);
}

/// Tries the ways that copy least first, and engine 0 after all of them.
std::optional<CudnnConv> searchConv(const CudnnGpu &gpu, const ConvSizes &sizes,
                                    ConvPass pass, DType factors,
                                    const Dims &skipped) {
  const bool prefersLast =
      sizes.channelsLast || suitsTensorCores(sizes, factors);
  for (bool takesSlow : {false, true})
    for (bool last : {prefersLast, !prefersLast})
      for (bool equal : {false, true}) {
        ConvSizes s = withPlainPads(sizes, equal);
        s.channelsLast = last;
        if ((!equal && s.padLow == s.padHigh) ||
            *std::min_element(s.in.begin(), s.in.end()) < 1)
          continue;
        EngineRules rules;
        rules.mostWorkspace = kMostConvWorkspace;
        rules.skipped = skipped;
        if (!takesSlow)
          rules.skipped.push_back(0);
        rules.isLastResort = takesSlow && last != prefersLast && equal;
        if (auto plan = planForm(gpu, s, pass, factors, rules))
          return CudnnConv{s, *plan};
      }
  return std::nullopt;
}

bool applies(const CudnnErratum &erratum, const CudnnPlatform &platform,
             const ConvSizes &sizes, ConvPass pass) {
  return erratum.pass == pass && erratum.first <= platform.version &&
         platform.version < erratum.end &&
         (erratum.axes == 0 || erratum.axes == sizes.in.size()) &&
         (erratum.generation == 0 ||
          erratum.generation == platform.generation());
}

} // namespace

std::shared_ptr<const CudnnConv> kernels::planConv(const CudnnGpu &gpu,
                                                   const ConvSizes &sizes,
                                                   ConvPass pass, DType factors,
                                                   Dims skipped) {
  for (const CudnnErratum &erratum : kCudnnErrata)
    if (applies(erratum, gpu.platform, sizes, pass))
      skipped.push_back(erratum.engine);
  // A plan takes milliseconds, so layers and tiles of one shape share theirs.
  thread_local std::map<std::pair<Device *, std::vector<Dims>>,
                        std::weak_ptr<const CudnnConv>>
      known;
  auto &entry = known[{gpu.device,
                       {{gpu.platform.architecture, int(pass), int(factors),
                         sizes.batch, sizes.inChannels, sizes.outChannels,
                         sizes.groups, sizes.channelsLast, sizes.tf32},
                        sizes.in,
                        sizes.kernel,
                        sizes.strides,
                        sizes.dilations,
                        sizes.padLow,
                        sizes.padHigh,
                        skipped}}];
  std::shared_ptr<const CudnnConv> made = entry.lock();
  if (!made)
    if (std::optional<CudnnConv> found =
            searchConv(gpu, sizes, pass, factors, skipped))
      entry = made = std::make_shared<CudnnConv>(*found);
  return made;
}
