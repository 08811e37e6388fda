//===- Convolutions.cpp - The calls of cuDNN --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements cudnn.h for dense tensors with two or three spatial axes, in any
// stride, dilation, equal pads and groups. Tensors of 16 bits may have their
// channels last; sums are in single precision.
//
// The lists of algorithms are made to be chosen from with care: the fastest is
// Winograd's, which the emulation refuses to run, or adds up in an order that
// changes, and the one to be found needs a workspace.
//
//===----------------------------------------------------------------------===//

#include "Elements.h"
#include "Fault.h"
#include "Handles.h"
#include "Loops.h"
#include "Memory.h"
#include "Mishaps.h"
#include "Runtime.h"
#include "Sanitizers.h"

#include "cudnn.h"

#include <algorithm>

using namespace emulation;

namespace {

using Sizes = std::vector<int>;

/// How tensors lie in memory.
struct Format {
  Element type = Element::f32;
  /// Behind the cells.
  bool channelsLast = false;

  bool operator==(const Format &other) const {
    return type == other.type && channelsLast == other.channelsLast;
  }
};

/// Of a tensor or a filter; empty before it is set.
struct TensorSizes {
  Sizes sizes;
  Format format;
};

struct Convolution {
  Sizes pads, strides, dilations;
  int groups = 1;
  cudnnMathType_t math = CUDNN_DEFAULT_MATH;
};

HandleTable<TensorSizes> &tensors() {
  static auto *only = new HandleTable<TensorSizes>("the tensor descriptor");
  return *only;
}
HandleTable<TensorSizes> &filters() {
  static auto *only = new HandleTable<TensorSizes>("the filter descriptor");
  return *only;
}
HandleTable<Convolution> &convolutions() {
  static auto *only =
      new HandleTable<Convolution>("the convolution descriptor");
  return *only;
}

std::string textOf(const Sizes &sizes) {
  std::string text = "[";
  for (int size : sizes)
    text += (text.size() > 1 ? ", " : "") + std::to_string(size);
  return text + "]";
}

/// Faults unless all numbers are at least `least`.
void checkNumbers(const char *call, const char *what, const Sizes &numbers,
                  int least) {
  if (std::any_of(numbers.begin(), numbers.end(),
                  [&](int number) { return number < least; }))
    fault(call, std::string("found ") + what + " " + textOf(numbers) +
                    ", expected none below " + std::to_string(least));
}

} // namespace

//===----------------------------------------------------------------------===//
// Handles and descriptors
//===----------------------------------------------------------------------===//

cudnnStatus_t cudnnCreate(cudnnHandle_t *handle) {
  if (fails("cudnnCreate"))
    return CUDNN_STATUS_NOT_INITIALIZED;
  *handle = cudnnHandles().make<cudnnHandle_t>(currentDevice());
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t cudnnDestroy(cudnnHandle_t handle) {
  cudnnHandles().drop("cudnnDestroy", handle);
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t cudnnSetStream(cudnnHandle_t handle, cudaStream_t stream) {
  cudnnHandles()
      .at("cudnnSetStream", handle)
      .setStream("cudnnSetStream", stream);
  return CUDNN_STATUS_SUCCESS;
}

const char *cudnnGetErrorString(cudnnStatus_t status) {
  switch (status) {
  case CUDNN_STATUS_SUCCESS:
    return "CUDNN_STATUS_SUCCESS";
  case CUDNN_STATUS_NOT_SUPPORTED:
    return "CUDNN_STATUS_NOT_SUPPORTED";
  default:
    return "CUDNN_UNKNOWN_STATUS";
  }
}
std::size_t cudnnGetVersion() { return settings().cudnnVersion; }

void cudnnGetLastErrorString(char *message, std::size_t size) {
  if (size > 0)
    *message = 0;
}

cudnnStatus_t cudnnCreateTensorDescriptor(cudnnTensorDescriptor_t *tensor) {
  *tensor = tensors().make<cudnnTensorDescriptor_t>();
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t cudnnDestroyTensorDescriptor(cudnnTensorDescriptor_t tensor) {
  tensors().drop("cudnnDestroyTensorDescriptor", tensor);
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t cudnnCreateFilterDescriptor(cudnnFilterDescriptor_t *filter) {
  *filter = filters().make<cudnnFilterDescriptor_t>();
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t cudnnDestroyFilterDescriptor(cudnnFilterDescriptor_t filter) {
  filters().drop("cudnnDestroyFilterDescriptor", filter);
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t
cudnnCreateConvolutionDescriptor(cudnnConvolutionDescriptor_t *conv) {
  *conv = convolutions().make<cudnnConvolutionDescriptor_t>();
  return CUDNN_STATUS_SUCCESS;
}
cudnnStatus_t
cudnnDestroyConvolutionDescriptor(cudnnConvolutionDescriptor_t conv) {
  convolutions().drop("cudnnDestroyConvolutionDescriptor", conv);
  return CUDNN_STATUS_SUCCESS;
}

/// The element type. Faults for others.
static Format formatOf(const char *call, cudnnDataType_t type,
                       bool channelsLast) {
  if (type == CUDNN_DATA_HALF)
    return {Element::f16, channelsLast};
  if (type == CUDNN_DATA_BFLOAT16)
    return {Element::bf16, channelsLast};
  if (type != CUDNN_DATA_FLOAT)
    fault(call, "found the type " + std::to_string(type) +
                    ", expected CUDNN_DATA_FLOAT, "
                    "CUDNN_DATA_HALF or CUDNN_DATA_BFLOAT16");
  return {Element::f32, channelsLast};
}

/// Whether cuDNN convolves tensors with so many axes.
static bool isSupported(int axes) { return axes == 4 || axes == 5; }

cudnnStatus_t cudnnSetTensorNdDescriptor(cudnnTensorDescriptor_t tensor,
                                         cudnnDataType_t type, int dims,
                                         const int sizes[],
                                         const int strides[]) {
  const char *call = "cudnnSetTensorNdDescriptor";
  TensorSizes &described = tensors().at(call, tensor);
  if (!isSupported(dims))
    return CUDNN_STATUS_NOT_SUPPORTED;
  described.sizes.assign(sizes, sizes + dims);
  checkNumbers(call, "the sizes", described.sizes, 1);
  bool last = strides[1] == 1 && strides[dims - 1] == sizes[1];
  described.format = formatOf(call, type, last);
  // The axes from the one whose elements are neighbours on.
  Sizes order;
  if (last)
    order.push_back(1);
  for (int i = dims; i-- > 0;)
    if (i != 1 || !last)
      order.push_back(i);
  int stride = 1;
  for (int i : order) {
    if (strides[i] != stride)
      fault(call, "found the strides " +
                      textOf(Sizes(strides, strides + dims)) + " of sizes " +
                      textOf(described.sizes) +
                      ", expected those of a dense tensor");
    stride *= sizes[i];
  }
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnSetFilterNdDescriptor(cudnnFilterDescriptor_t filter,
                                         cudnnDataType_t type,
                                         cudnnTensorFormat_t format, int dims,
                                         const int sizes[]) {
  const char *call = "cudnnSetFilterNdDescriptor";
  TensorSizes &described = filters().at(call, filter);
  if (format != CUDNN_TENSOR_NCHW && format != CUDNN_TENSOR_NHWC)
    fault(call, "found the format " + std::to_string(format) +
                    ", expected CUDNN_TENSOR_NCHW or CUDNN_TENSOR_NHWC");
  described.format = formatOf(call, type, format == CUDNN_TENSOR_NHWC);
  if (!isSupported(dims))
    return CUDNN_STATUS_NOT_SUPPORTED;
  described.sizes.assign(sizes, sizes + dims);
  checkNumbers(call, "the sizes", described.sizes, 1);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnSetConvolutionNdDescriptor(cudnnConvolutionDescriptor_t conv,
                                              int axes, const int pads[],
                                              const int strides[],
                                              const int dilations[],
                                              cudnnConvolutionMode_t mode,
                                              cudnnDataType_t computeType) {
  const char *call = "cudnnSetConvolutionNdDescriptor";
  Convolution &described = convolutions().at(call, conv);
  if (mode != CUDNN_CROSS_CORRELATION || computeType != CUDNN_DATA_FLOAT)
    fault(call, "found the mode " + std::to_string(mode) + " and the type " +
                    std::to_string(computeType) +
                    ", expected CUDNN_CROSS_CORRELATION and CUDNN_DATA_FLOAT");
  if (!isSupported(axes + 2))
    return CUDNN_STATUS_NOT_SUPPORTED;
  described.pads.assign(pads, pads + axes);
  described.strides.assign(strides, strides + axes);
  described.dilations.assign(dilations, dilations + axes);
  checkNumbers(call, "the pads", described.pads, 0);
  checkNumbers(call, "the strides", described.strides, 1);
  checkNumbers(call, "the dilations", described.dilations, 1);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnSetConvolutionGroupCount(cudnnConvolutionDescriptor_t conv,
                                            int groups) {
  const char *call = "cudnnSetConvolutionGroupCount";
  convolutions().at(call, conv).groups = groups;
  checkNumbers(call, "the groups", {groups}, 1);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnSetConvolutionMathType(cudnnConvolutionDescriptor_t conv,
                                          cudnnMathType_t type) {
  convolutions().at("cudnnSetConvolutionMathType", conv).math = type;
  return CUDNN_STATUS_SUCCESS;
}

//===----------------------------------------------------------------------===//
// The convolution that descriptors make together
//===----------------------------------------------------------------------===//

namespace {
struct DescribedLoops : ConvLoops {
  Format format;
  cudnnMathType_t math = CUDNN_DEFAULT_MATH;

  /// With which the algorithms are listed: groups get no tensor cores.
  cudnnMathType_t listedMath() const {
    return math == CUDNN_FMA_MATH ? math
           : groups > 1           ? CUDNN_DEFAULT_MATH
                                  : CUDNN_TENSOR_OP_MATH;
  }
};
} // namespace

/// Faults unless the three tensors lie alike.
/// One channel is both first and last.
static Format commonFormat(const char *call, const TensorSizes &x,
                           const TensorSizes &w, const TensorSizes &y) {
  Format format = w.format;
  for (const TensorSizes *tensor : {&x, &y}) {
    Format other = tensor->format;
    if (tensor->sizes.size() > 1 && tensor->sizes[1] == 1)
      other.channelsLast = format.channelsLast;
    if (!(other == format))
      fault(call, "found tensors of several types or formats, expected one");
  }
  return format;
}

static DescribedLoops loopsOf(const char *call, cudnnTensorDescriptor_t xHandle,
                              cudnnFilterDescriptor_t wHandle,
                              cudnnConvolutionDescriptor_t convHandle,
                              cudnnTensorDescriptor_t yHandle) {
  const Sizes &x = tensors().at(call, xHandle).sizes;
  const Sizes &w = filters().at(call, wHandle).sizes;
  const Sizes &y = tensors().at(call, yHandle).sizes;
  const Convolution &conv = convolutions().at(call, convHandle);
  std::size_t rank = conv.pads.size();
  if (rank == 0 || x.size() != rank + 2 || w.size() != rank + 2 ||
      y.size() != rank + 2)
    fault(call, "found a convolution over " + std::to_string(rank) +
                    " axes of x " + textOf(x) + ", w " + textOf(w) + " and y " +
                    textOf(y) +
                    ", expected all of them to have been set alike");
  DescribedLoops loops;
  loops.format =
      commonFormat(call, tensors().at(call, xHandle),
                   filters().at(call, wHandle), tensors().at(call, yHandle));
  loops.math = conv.math;
  loops.batch = x[0];
  loops.groups = conv.groups;
  loops.inChannels = w[1];
  loops.outChannels = w[0] / conv.groups;
  Sizes expected = {x[0], w[0]};
  for (auto *axes :
       {&loops.in, &loops.out, &loops.kernel, &loops.stride, &loops.dilation})
    axes->fill(1);
  loops.pad.fill(0);
  for (std::size_t i = 0; i < rank; ++i) {
    std::size_t axis = 3 - rank + i;
    loops.in[axis] = x[i + 2];
    loops.out[axis] = y[i + 2];
    loops.kernel[axis] = w[i + 2];
    loops.stride[axis] = conv.strides[i];
    loops.dilation[axis] = conv.dilations[i];
    loops.pad[axis] = conv.pads[i];
    int reach = conv.dilations[i] * (w[i + 2] - 1) + 1;
    int room = x[i + 2] + 2 * conv.pads[i] - reach;
    expected.push_back(room < 0 ? 0 : room / conv.strides[i] + 1);
  }
  if (y != expected || x[1] != w[1] * conv.groups || w[0] % conv.groups != 0)
    fault(call, "found x " + textOf(x) + ", w " + textOf(w) + " in " +
                    std::to_string(conv.groups) + " groups and y " + textOf(y) +
                    ", expected y " + textOf(expected) +
                    " and channels that fit");
  return loops;
}

//===----------------------------------------------------------------------===//
// Algorithms
//===----------------------------------------------------------------------===//

namespace {
/// An entry of a list of algorithms.
template <typename Algorithm> struct Offer {
  Algorithm algorithm;
  bool isSupported, isDeterministic;
  std::size_t bytes;
};
} // namespace

/// Writes the offers, which are in the order of their speed.
template <typename Found, typename Algorithm>
static cudnnStatus_t
list(const char *call, const DescribedLoops &loops,
     std::vector<Offer<Algorithm>> (*offersFor)(const ConvLoops &),
     int capacity, int *count, Found *found) {
  if (fails(call))
    return CUDNN_STATUS_EXECUTION_FAILED;
  std::vector<Offer<Algorithm>> offers = offersFor(loops);
  *count = std::min(capacity, static_cast<int>(offers.size()));
  for (int i = 0; i < *count; ++i) {
    const Offer<Algorithm> &offer = offers[i];
    bool isFixed =
        offer.isDeterministic && settings().hasDeterministicConvolution;
    found[i] = {offer.algorithm,
                offer.isSupported ? CUDNN_STATUS_SUCCESS
                                  : CUDNN_STATUS_NOT_SUPPORTED,
                offer.isSupported ? static_cast<float>(i + 1) : -1.0f,
                offer.bytes,
                isFixed ? CUDNN_DETERMINISTIC : CUDNN_NON_DETERMINISTIC,
                loops.listedMath()};
  }
  return CUDNN_STATUS_SUCCESS;
}

/// The bytes of the algorithm to be found: an index for each cell of the
/// kernel and, for gradients, a second copy of a result.
static std::size_t bytesFor(const ConvLoops &loops, std::int64_t results) {
  return static_cast<std::size_t>(loops.kernelCells() * loops.inChannels +
                                  results) *
         sizeof(float);
}

using ForwardOffers = std::vector<Offer<cudnnConvolutionFwdAlgo_t>>;
using DataOffers = std::vector<Offer<cudnnConvolutionBwdDataAlgo_t>>;
using FilterOffers = std::vector<Offer<cudnnConvolutionBwdFilterAlgo_t>>;

static bool suitsWinograd(const ConvLoops &loops) {
  return loops.kernel == ConvLoops::Axes{1, 3, 3} &&
         loops.stride == ConvLoops::Axes{1, 1, 1} &&
         loops.dilation == ConvLoops::Axes{1, 1, 1};
}

static ForwardOffers forwardOffers(const ConvLoops &loops) {
  bool winograd = suitsWinograd(loops);
  return {{CUDNN_CONVOLUTION_FWD_ALGO_WINOGRAD, winograd, true, 0},
          {CUDNN_CONVOLUTION_FWD_ALGO_WINOGRAD_NONFUSED, winograd, true, 4096},
          {CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_PRECOMP_GEMM, true, true,
           bytesFor(loops, 0)},
          {CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_GEMM, true, true, 0}};
}

static DataOffers dataOffers(const ConvLoops &loops) {
  bool winograd = suitsWinograd(loops);
  return {{CUDNN_CONVOLUTION_BWD_DATA_ALGO_WINOGRAD, winograd, true, 0},
          {CUDNN_CONVOLUTION_BWD_DATA_ALGO_0, true, false, 0},
          {CUDNN_CONVOLUTION_BWD_DATA_ALGO_1, true, true,
           bytesFor(loops, loops.inCells())}};
}

static FilterOffers filterOffers(const ConvLoops &loops) {
  bool winograd = suitsWinograd(loops);
  return {{CUDNN_CONVOLUTION_BWD_FILTER_ALGO_0, true, false, 0},
          {CUDNN_CONVOLUTION_BWD_FILTER_ALGO_WINOGRAD_NONFUSED, winograd, true,
           4096},
          {CUDNN_CONVOLUTION_BWD_FILTER_ALGO_1, true, true,
           bytesFor(loops, loops.wCount())}};
}

/// The workspace that an algorithm needs; false when it does not suit.
template <typename Algorithm>
static bool findBytes(const std::vector<Offer<Algorithm>> &offers,
                      Algorithm algorithm, std::size_t &bytes) {
  for (const Offer<Algorithm> &offer : offers)
    if (offer.algorithm == algorithm && offer.isSupported) {
      bytes = offer.bytes;
      return true;
    }
  return false;
}

cudnnStatus_t cudnnGetConvolutionForwardAlgorithm_v7(
    cudnnHandle_t handle, const cudnnTensorDescriptor_t x,
    const cudnnFilterDescriptor_t w, const cudnnConvolutionDescriptor_t conv,
    const cudnnTensorDescriptor_t y, const int capacity, int *count,
    cudnnConvolutionFwdAlgoPerf_t *found) {
  const char *call = "cudnnGetConvolutionForwardAlgorithm_v7";
  cudnnHandles().at(call, handle);
  return list(call, loopsOf(call, x, w, conv, y), forwardOffers, capacity,
              count, found);
}

cudnnStatus_t cudnnGetConvolutionBackwardDataAlgorithm_v7(
    cudnnHandle_t handle, const cudnnFilterDescriptor_t w,
    const cudnnTensorDescriptor_t dy, const cudnnConvolutionDescriptor_t conv,
    const cudnnTensorDescriptor_t dx, const int capacity, int *count,
    cudnnConvolutionBwdDataAlgoPerf_t *found) {
  const char *call = "cudnnGetConvolutionBackwardDataAlgorithm_v7";
  cudnnHandles().at(call, handle);
  return list(call, loopsOf(call, dx, w, conv, dy), dataOffers, capacity, count,
              found);
}

cudnnStatus_t cudnnGetConvolutionBackwardFilterAlgorithm_v7(
    cudnnHandle_t handle, const cudnnTensorDescriptor_t x,
    const cudnnTensorDescriptor_t dy, const cudnnConvolutionDescriptor_t conv,
    const cudnnFilterDescriptor_t dw, const int capacity, int *count,
    cudnnConvolutionBwdFilterAlgoPerf_t *found) {
  const char *call = "cudnnGetConvolutionBackwardFilterAlgorithm_v7";
  cudnnHandles().at(call, handle);
  return list(call, loopsOf(call, x, dw, conv, dy), filterOffers, capacity,
              count, found);
}

cudnnStatus_t cudnnGetConvolutionForwardWorkspaceSize(
    cudnnHandle_t handle, const cudnnTensorDescriptor_t x,
    const cudnnFilterDescriptor_t w, const cudnnConvolutionDescriptor_t conv,
    const cudnnTensorDescriptor_t y, cudnnConvolutionFwdAlgo_t algorithm,
    std::size_t *bytes) {
  const char *call = "cudnnGetConvolutionForwardWorkspaceSize";
  cudnnHandles().at(call, handle);
  return findBytes(forwardOffers(loopsOf(call, x, w, conv, y)), algorithm,
                   *bytes)
             ? CUDNN_STATUS_SUCCESS
             : CUDNN_STATUS_NOT_SUPPORTED;
}

cudnnStatus_t cudnnGetConvolutionBackwardDataWorkspaceSize(
    cudnnHandle_t handle, const cudnnFilterDescriptor_t w,
    const cudnnTensorDescriptor_t dy, const cudnnConvolutionDescriptor_t conv,
    const cudnnTensorDescriptor_t dx, cudnnConvolutionBwdDataAlgo_t algorithm,
    std::size_t *bytes) {
  const char *call = "cudnnGetConvolutionBackwardDataWorkspaceSize";
  cudnnHandles().at(call, handle);
  return findBytes(dataOffers(loopsOf(call, dx, w, conv, dy)), algorithm,
                   *bytes)
             ? CUDNN_STATUS_SUCCESS
             : CUDNN_STATUS_NOT_SUPPORTED;
}

cudnnStatus_t cudnnGetConvolutionBackwardFilterWorkspaceSize(
    cudnnHandle_t handle, const cudnnTensorDescriptor_t x,
    const cudnnTensorDescriptor_t dy, const cudnnConvolutionDescriptor_t conv,
    const cudnnFilterDescriptor_t dw, cudnnConvolutionBwdFilterAlgo_t algorithm,
    std::size_t *bytes) {
  const char *call = "cudnnGetConvolutionBackwardFilterWorkspaceSize";
  cudnnHandles().at(call, handle);
  return findBytes(filterOffers(loopsOf(call, x, dw, conv, dy)), algorithm,
                   *bytes)
             ? CUDNN_STATUS_SUCCESS
             : CUDNN_STATUS_NOT_SUPPORTED;
}

//===----------------------------------------------------------------------===//
// Convolutions
//===----------------------------------------------------------------------===//

namespace {

/// A tensor that a convolution reads or writes, of images or filters.
struct Operand {
  const char *name;
  const void *data;
  std::int64_t images, channels, cells;

  std::int64_t count() const { return images * channels * cells; }
  std::size_t bytes(Format format) const {
    return static_cast<std::size_t>(count()) * bytesOf(format.type);
  }
  /// Where an element lies that is number `i` with channels first.
  std::int64_t place(Format format, std::int64_t i) const {
    if (!format.channelsLast)
      return i;
    std::int64_t cell = i % cells, channel = i / cells % channels;
    return (i / cells / channels * cells + cell) * channels + channel;
  }
  /// The elements as floats with channels first.
  std::vector<float> floats(Format format) const {
    std::vector<float> values(static_cast<std::size_t>(count()));
    for (std::int64_t i = 0; i < count(); ++i)
      values[i] = load(format.type, data, place(format, i));
    return values;
  }
};

/// What the three directions have in common.
struct Request {
  const char *call;
  DescribedLoops loops;
  Operand first, second;
  Operand result;
  const void *alpha, *beta;
  void *workspace;
  std::size_t workspaceBytes;
};

using Loops = void (*)(const ConvLoops &, float, const float *, const float *,
                       float, float *);

} // namespace

static Operand xOf(const char *name, const void *data, const ConvLoops &conv) {
  return {name, data, conv.batch, conv.groups * conv.inChannels,
          conv.inCells()};
}
static Operand wOf(const char *name, const void *data, const ConvLoops &conv) {
  return {name, data, conv.groups * conv.outChannels, conv.inChannels,
          conv.kernelCells()};
}
static Operand yOf(const char *name, const void *data, const ConvLoops &conv) {
  return {name, data, conv.batch, conv.groups * conv.outChannels,
          conv.outCells()};
}

/// Checks a call and queues it.
template <typename Algorithm>
static cudnnStatus_t run(cudnnHandle_t handle, const Request &request,
                         const std::vector<Offer<Algorithm>> &offers,
                         Algorithm algorithm, Algorithm first, Algorithm second,
                         Loops loops) {
  const char *call = request.call;
  std::shared_ptr<Stream> stream =
      cudnnHandles().at(call, handle).stream(call, currentDevice());
  if (fails(call))
    return CUDNN_STATUS_EXECUTION_FAILED;
  if (request.loops.math != request.loops.listedMath())
    fault(call, "found the math type " + std::to_string(request.loops.math) +
                    ", expected " + std::to_string(request.loops.listedMath()) +
                    ", with which the algorithm was listed");
  std::size_t needed = 0;
  if ((algorithm != first && algorithm != second) ||
      !findBytes(offers, algorithm, needed))
    fault(call, "found the algorithm " + std::to_string(algorithm) +
                    ", expected " + std::to_string(first) + " or " +
                    std::to_string(second) +
                    ": Winograd's rounding and sums in changing order are not "
                    "emulated");
  if (request.workspaceBytes < needed)
    fault(call, "found a workspace of " +
                    std::to_string(request.workspaceBytes) +
                    " bytes, expected at least " + std::to_string(needed));
  Format format = request.loops.format;
  for (const Operand &operand : {request.first, request.second, request.result})
    checkDeviceRange({call, operand.name, operand.data, operand.bytes(format)},
                     stream->device);
  checkDeviceRange(
      {call, "workspace", request.workspace, request.workspaceBytes},
      stream->device);
  float alpha = *static_cast<const float *>(request.alpha);
  float beta = *static_cast<const float *>(request.beta);
  stream->push(call, [=] {
    // Whatever else lies in the workspace is lost.
    if (request.workspaceBytes > 0)
      std::memset(request.workspace, 0xFF, request.workspaceBytes);
    seeRead(request.first.data, request.first.bytes(format));
    seeRead(request.second.data, request.second.bytes(format));
    if (beta != 0.0f)
      seeRead(request.result.data, request.result.bytes(format));
    void *result = const_cast<void *>(request.result.data);
    seeWrite(result, request.result.bytes(format));
    Unseen unseen;
    bool tf32 =
        format.type == Element::f32 && request.loops.math != CUDNN_FMA_MATH;
    if (format.type == Element::f32 && !format.channelsLast && !tf32)
      return loops(request.loops, alpha,
                   static_cast<const float *>(request.first.data),
                   static_cast<const float *>(request.second.data), beta,
                   static_cast<float *>(result));
    std::vector<float> made = request.result.floats(format);
    std::vector<float> a = request.first.floats(format),
                       b = request.second.floats(format);
    if (tf32) {
      roundToTf32(a);
      roundToTf32(b);
    }
    loops(request.loops, alpha, a.data(), b.data(), beta, made.data());
    for (std::int64_t i = 0; i < request.result.count(); ++i)
      store(format.type, result, request.result.place(format, i), made[i]);
  });
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t
cudnnConvolutionForward(cudnnHandle_t handle, const void *alpha,
                        const cudnnTensorDescriptor_t x, const void *xData,
                        const cudnnFilterDescriptor_t w, const void *wData,
                        const cudnnConvolutionDescriptor_t conv,
                        cudnnConvolutionFwdAlgo_t algorithm, void *workspace,
                        std::size_t workspaceBytes, const void *beta,
                        const cudnnTensorDescriptor_t y, void *yData) {
  const char *call = "cudnnConvolutionForward";
  DescribedLoops loops = loopsOf(call, x, w, conv, y);
  return run(handle,
             {call, loops, xOf("x", xData, loops), wOf("w", wData, loops),
              yOf("y", yData, loops), alpha, beta, workspace, workspaceBytes},
             forwardOffers(loops), algorithm,
             CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_GEMM,
             CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_PRECOMP_GEMM, convolve);
}

cudnnStatus_t cudnnConvolutionBackwardData(
    cudnnHandle_t handle, const void *alpha, const cudnnFilterDescriptor_t w,
    const void *wData, const cudnnTensorDescriptor_t dy, const void *dyData,
    const cudnnConvolutionDescriptor_t conv,
    cudnnConvolutionBwdDataAlgo_t algorithm, void *workspace,
    std::size_t workspaceBytes, const void *beta,
    const cudnnTensorDescriptor_t dx, void *dxData) {
  const char *call = "cudnnConvolutionBackwardData";
  DescribedLoops loops = loopsOf(call, dx, w, conv, dy);
  return run(handle,
             {call, loops, wOf("w", wData, loops), yOf("dy", dyData, loops),
              xOf("dx", dxData, loops), alpha, beta, workspace, workspaceBytes},
             dataOffers(loops), algorithm, CUDNN_CONVOLUTION_BWD_DATA_ALGO_1,
             CUDNN_CONVOLUTION_BWD_DATA_ALGO_1, convolveInputGrad);
}

cudnnStatus_t cudnnConvolutionBackwardFilter(
    cudnnHandle_t handle, const void *alpha, const cudnnTensorDescriptor_t x,
    const void *xData, const cudnnTensorDescriptor_t dy, const void *dyData,
    const cudnnConvolutionDescriptor_t conv,
    cudnnConvolutionBwdFilterAlgo_t algorithm, void *workspace,
    std::size_t workspaceBytes, const void *beta,
    const cudnnFilterDescriptor_t dw, void *dwData) {
  const char *call = "cudnnConvolutionBackwardFilter";
  DescribedLoops loops = loopsOf(call, x, dw, conv, dy);
  return run(handle,
             {call, loops, xOf("x", xData, loops), yOf("dy", dyData, loops),
              wOf("dw", dwData, loops), alpha, beta, workspace, workspaceBytes},
             filterOffers(loops), algorithm,
             CUDNN_CONVOLUTION_BWD_FILTER_ALGO_1,
             CUDNN_CONVOLUTION_BWD_FILTER_ALGO_1, convolveFilterGrad);
}
