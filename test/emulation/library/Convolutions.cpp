//===- Convolutions.cpp - cuDNN's convolutions, emulated ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Tensors are dense, with two or three spatial axes and their channels first or
// last. Sums are in single precision.
//
// The lists of engines are made to be chosen from with care: the first ones are
// Winograd's or add up in an order that changes, and the others need a
// workspace. As in cuDNN, not all of them take uneven pads.
//
//===----------------------------------------------------------------------===//

#include "Backend.h"
#include "Loops.h"
#include "Mishaps.h"

#include <algorithm>

using namespace emulation;

namespace {

using Sizes = std::vector<std::int64_t>;

std::string textOf(const Sizes &sizes) {
  std::string text = "[";
  for (std::int64_t size : sizes)
    text += (text.size() > 1 ? ", " : "") + std::to_string(size);
  return text + "]";
}

/// The attributes of a pass. Its loops take two factors in the order x, w, y,
/// except that the input's gradient takes w first.
struct ConvKind {
  const char *name;
  cudnnBackendAttributeName_t alpha, beta, conv, first, second, result;
  void (*loops)(const ConvLoops &, float, const float *, const float *, float,
                float *);
  /// Where x, w and y stand among the first, the second and the result.
  int x, w, y;
};

const ConvKind &kindOf(const BackendDescriptor &operation) {
#define PARTITA_NAMES(PASS, FIRST, SECOND, RESULT)                             \
  CUDNN_ATTR_OPERATION_CONVOLUTION_##PASS##_ALPHA,                             \
      CUDNN_ATTR_OPERATION_CONVOLUTION_##PASS##_BETA,                          \
      CUDNN_ATTR_OPERATION_CONVOLUTION_##PASS##_CONV_DESC,                     \
      CUDNN_ATTR_OPERATION_CONVOLUTION_##PASS##_##FIRST,                       \
      CUDNN_ATTR_OPERATION_CONVOLUTION_##PASS##_##SECOND,                      \
      CUDNN_ATTR_OPERATION_CONVOLUTION_##PASS##_##RESULT
  static constexpr ConvKind kKinds[] = {
      {"conv", PARTITA_NAMES(FORWARD, X, W, Y), convolve, 0, 1, 2},
      {"conv_filter_grad", PARTITA_NAMES(BWD_FILTER, X, DY, DW),
       convolveFilterGrad, 0, 2, 1},
      {"conv_input_grad", PARTITA_NAMES(BWD_DATA, W, DY, DX), convolveInputGrad,
       2, 0, 1}};
#undef PARTITA_NAMES
  return kKinds[operation.type -
                CUDNN_BACKEND_OPERATION_CONVOLUTION_FORWARD_DESCRIPTOR];
}

/// Faults unless the attributes and the tensors make a convolution.
ConvLoops loopsOf(const BackendDescriptor &operation) {
  const char *call = "cuDNN's convolution";
  const ConvKind &kind = kindOf(operation);
  const BackendDescriptor &conv = operation.part(kind.conv);
  const cudnnBackendAttributeName_t roles[] = {kind.first, kind.second,
                                               kind.result};
  auto sizesOf = [&](int i) {
    return operation.part(roles[i]).list(CUDNN_ATTR_TENSOR_DIMENSIONS);
  };
  const Sizes x = sizesOf(kind.x), w = sizesOf(kind.w), y = sizesOf(kind.y);
  const Sizes low = conv.list(CUDNN_ATTR_CONVOLUTION_PRE_PADDINGS),
              high = conv.list(CUDNN_ATTR_CONVOLUTION_POST_PADDINGS);
  const auto rank =
      std::size_t(conv.list(CUDNN_ATTR_CONVOLUTION_SPATIAL_DIMS)[0]);
  if (conv.list<int>(CUDNN_ATTR_CONVOLUTION_CONV_MODE)[0] !=
          CUDNN_CROSS_CORRELATION ||
      conv.list<int>(CUDNN_ATTR_CONVOLUTION_COMP_TYPE)[0] != CUDNN_DATA_FLOAT)
    fault(call, "found another mode or type, expected CUDNN_CROSS_CORRELATION "
                "and CUDNN_DATA_FLOAT");
  if (rank < 2 || rank > 3 || x.size() != rank + 2 || w.size() != rank + 2 ||
      y.size() != rank + 2 || w[1] < 1 || x[1] < w[1])
    fault(call, "found x " + textOf(x) + ", w " + textOf(w) + " and y " +
                    textOf(y) + ", expected two or three spatial axes in each");
  ConvLoops loops;
  loops.batch = x[0];
  loops.groups = x[1] / w[1];
  loops.inChannels = w[1];
  loops.outChannels = w[0] / loops.groups;
  for (auto *axes :
       {&loops.in, &loops.out, &loops.kernel, &loops.stride, &loops.dilation})
    axes->fill(1);
  loops.pad.fill(0);
  Sizes expected = {x[0], w[0]};
  for (std::size_t i = 0; i < rank; ++i) {
    std::size_t axis = 3 - rank + i;
    loops.in[axis] = x[i + 2];
    loops.out[axis] = y[i + 2];
    loops.kernel[axis] = w[i + 2];
    loops.stride[axis] = conv.list(CUDNN_ATTR_CONVOLUTION_FILTER_STRIDES).at(i);
    loops.dilation[axis] = conv.list(CUDNN_ATTR_CONVOLUTION_DILATIONS).at(i);
    loops.pad[axis] = low.at(i);
    if (std::min(low[i], high.at(i)) < 0)
      fault(call, "found the pads " + textOf(low) + " and " + textOf(high) +
                      ", expected none below 0");
    std::int64_t room =
        x[i + 2] + low[i] + high[i] - loops.dilation[axis] * (w[i + 2] - 1) - 1;
    expected.push_back(room < 0 ? 0 : room / loops.stride[axis] + 1);
  }
  if (y != expected || x[1] % w[1] != 0 || w[0] % loops.groups != 0)
    fault(call, "found x " + textOf(x) + ", w " + textOf(w) + " and y " +
                    textOf(y) + ", expected y " + textOf(expected) +
                    " and channels that fit");
  return loops;
}

/// Images or filters.
struct ConvTensor : BoundTensor {
  using BoundTensor::BoundTensor;

  std::int64_t count() const { return std::int64_t(bytes / bytesOf(type)); }
  std::int64_t cells() const { return count() / dim[0] / dim[1]; }

  bool isDense(bool channelsLast) const {
    std::int64_t next = channelsLast ? dim[1] : 1;
    for (std::size_t i = dim.size(); i-- > 2; next *= dim[i])
      if (stride[i] != next)
        return false;
    return stride[1] == (channelsLast ? 1 : next) &&
           stride[0] == (channelsLast ? next : next * dim[1]);
  }
  /// Where an element lies that is number `i` with channels first.
  std::int64_t place(std::int64_t i, std::int64_t cells) const {
    return i / cells / dim[1] * stride[0] + i / cells % dim[1] * stride[1] +
           i % cells * stride.back();
  }
  /// Returns the elements as floats with channels first.
  std::vector<float> floats() const {
    std::vector<float> values(static_cast<std::size_t>(count()));
    for (std::int64_t i = 0, plane = cells(), n = count(); i < n; ++i)
      values[i] = load(type, data, place(i, plane));
    return values;
  }
};

} // namespace

std::vector<BackendEngine>
emulation::convolutionEngines(const BackendDescriptor &conv) {
  const ConvLoops loops = loopsOf(conv);
  const BackendDescriptor &pads = conv.part(kindOf(conv).conv);
  const std::int64_t bytes = 4 * loops.kernelCells() * loops.inChannels;
  std::vector<BackendEngine> engines = {
      {{CUDNN_NUMERICAL_NOTE_WINOGRAD}},
      {{CUDNN_NUMERICAL_NOTE_NONDETERMINISTIC}}};
  if (loops.groups == 1)
    for (int index : {10, 11})
      engines.push_back({{CUDNN_NUMERICAL_NOTE_TENSOR_CORE}, bytes, index});
  if (conv.type == CUDNN_BACKEND_OPERATION_CONVOLUTION_FORWARD_DESCRIPTOR ||
      pads.list(CUDNN_ATTR_CONVOLUTION_PRE_PADDINGS) ==
          pads.list(CUDNN_ATTR_CONVOLUTION_POST_PADDINGS))
    for (int index : {20, 21, 0})
      engines.push_back({{}, bytes, index});
  return engines;
}

BackendWork emulation::convolutionWork(const BackendDescriptor &conv,
                                       const BackendEngine &engine,
                                       const BackendDescriptor &operands) {
  const ConvKind &kind = kindOf(conv);
  const ConvLoops loops = loopsOf(conv);
  const ConvTensor first("the first factor", conv.part(kind.first), operands),
      second("the second factor", conv.part(kind.second), operands),
      result("the result", conv.part(kind.result), operands);
  auto areDense = [&](bool last) {
    return first.isDense(last) && second.isDense(last) && result.isDense(last);
  };
  if (first.type != result.type || second.type != result.type ||
      !(areDense(false) || areDense(true)))
    fault(kBackendExecute, "found other tensors, expected dense ones of one "
                           "type and layout");
  const bool isFloat = result.type == Element::f32;
  const bool tf32 = isFloat && !engine.notes.empty();
  const bool inPlace = isFloat && !tf32 && areDense(false);
  const float alpha = conv.list<float>(kind.alpha)[0] *
                      errorOfEngine(engine.index,
                                    std::max({first.count(), second.count(),
                                              result.count()})),
              beta = conv.list<float>(kind.beta)[0];
  return {kind.name, [=] {
            delayEngine(engine.index);
            seeRead(first.data, first.bytes);
            seeRead(second.data, second.bytes);
            if (beta != 0.0f)
              seeRead(result.data, result.bytes);
            seeWrite(result.data, result.bytes);
            Unseen unseen;
            if (inPlace)
              return kind.loops(loops, alpha, static_cast<float *>(first.data),
                                static_cast<float *>(second.data), beta,
                                static_cast<float *>(result.data));
            std::vector<float> a = first.floats(), b = second.floats(),
                               made = result.floats();
            if (tf32) {
              roundToTf32(a);
              roundToTf32(b);
            }
            kind.loops(loops, alpha, a.data(), b.data(), beta, made.data());
            for (std::int64_t i = 0, cells = result.cells();
                 i < std::int64_t(made.size()); ++i)
              store(result.type, result.data, result.place(i, cells), made[i]);
          }};
}
