//===- Convolution.cpp - Convolutions -------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Picks the way to compute a pass, see docs/reference/kernels.md. Through
// oneDNN it is a fixed sequence: reorder the operands that are not in the
// layout it computes fastest in, compute, reorder the result back.
//
//===----------------------------------------------------------------------===//

#include "ConvLoops.h"
#include "NarrowConv.h"
#include "OneDnn.h"
#include "Product.h"
#include "base/Notes.h"

#include <array>
#include <optional>

using namespace partita;
using namespace partita::kernels;
using dnnl::memory;
using Slot = OneDnnSequence::Slot;

namespace {

struct SequenceConv final : Product {
  void run(const void *first, const void *second, const float *bias,
           void *result) const override {
    const void *tensors[] = {first, second, result, bias};
    sequence.run(tensors);
  }
  std::size_t bytes() const override { return sequence.workspaceBytes(); }

  OneDnnSequence sequence;
};

/// Our own loops over floats: vectors along the rows or, without them, simple
/// ones.
struct LoopConv final : Product {
  LoopConv(const ConvSizes &sizes, ConvPass pass,
           std::optional<NarrowConv> narrow = {})
      : pass(pass), narrow(std::move(narrow)), loops(sizes) {}

  void run(const void *first, const void *second, const float *bias,
           void *result) const override {
    auto *a = static_cast<const float *>(first);
    auto *b = static_cast<const float *>(second);
    auto *to = static_cast<float *>(result);
    if (pass == ConvPass::filterGrad)
      return narrow ? narrow->filterGrad(a, b, to) : loops.filterGrad(a, b, to);
    if (narrow)
      return narrow->forward(a, b, bias, to);
    return pass == ConvPass::forward ? loops.forward(a, b, bias, to)
                                     : loops.inputGrad(a, b, to);
  }
  std::size_t bytes() const override {
    if (!narrow)
      return 0;
    return pass == ConvPass::filterGrad ? narrow->filterGradBytes()
                                        : narrow->forwardBytes();
  }

  ConvPass pass;
  std::optional<NarrowConv> narrow;
  ConvLoops loops;
};

/// A layout of x and y to ask oneDNN for.
enum class Layout { chosen, channelsLast, plain };

/// One pass of a convolution.
class Problem {
public:
  Problem(const ConvSizes &sizes, ConvPass pass, bool hasBias,
          ProductTypes types);

  ProductPtr prepare() const;

private:
  bool isEmpty() const {
    return elementsOf(x) == 0 || elementsOf(w) == 0 || elementsOf(y) == 0;
  }
  bool crops() const;
  /// The factors and the result, from what stands for x, w and y.
  template <typename T> std::array<T, 3> inOrder(T ofX, T ofW, T ofY) const {
    if (pass == ConvPass::forward)
      return {ofX, ofW, ofY};
    if (pass == ConvPass::inputGrad)
      return {ofY, ofW, ofX};
    return {ofX, ofY, ofW};
  }
  /// The type of the tensor that is the result of pass `of`.
  DType typeOf(ConvPass of) const {
    return of == pass ? types.result : types.factors;
  }

  void noteSlow(const std::string &how) const {
    if (double(elementsOf(y)) * double(elementsOf(w)) >
        kNotableProducts * double(sizes.outChannels))
      noteOnce(describe(ConvCall{sizes, pass, hasBias, types.factors,
                                 types.result}) +
               " " + how + ": no faster kernel suits it on this CPU");
  }

  // Each gives null where it cannot do the pass, or is not the best way.
  ProductPtr asMatmul() const;
  ProductPtr byNarrowConv() const;
  ProductPtr byMergingGroups() const;
  ProductPtr byOneDnn() const;

  std::optional<OneDnnPrimitive> primitiveIn(Layout layout) const;
  ProductPtr sequenceOf(const OneDnnPrimitive &conv) const;

  const ConvSizes &sizes;
  ConvPass pass;
  bool hasBias;
  ProductTypes types;
  /// As oneDNN sees them.
  Dims x, w, y;
};

} // namespace

Problem::Problem(const ConvSizes &sizes, ConvPass pass, bool hasBias,
                 ProductTypes types)
    : sizes(sizes), pass(pass), hasBias(hasBias), types(types) {
  x = {sizes.batch, sizes.inChannels};
  x.insert(x.end(), sizes.in.begin(), sizes.in.end());
  if (sizes.groups > 1)
    w.push_back(sizes.groups);
  w.push_back(sizes.outChannels / sizes.groups);
  w.push_back(sizes.inChannels / sizes.groups);
  w.insert(w.end(), sizes.kernel.begin(), sizes.kernel.end());
  Dims out = sizes.out();
  y = {sizes.batch, sizes.outChannels};
  y.insert(y.end(), out.begin(), out.end());
}

bool Problem::crops() const {
  for (std::size_t i = 0; i < sizes.in.size(); ++i)
    if (sizes.padLow[i] < 0 || sizes.padHigh[i] < 0)
      return true;
  return false;
}

//===----------------------------------------------------------------------===//
// oneDNN
//===----------------------------------------------------------------------===//

static memory::desc imageDesc(const Dims &shape, Layout layout, DType type) {
  if (layout == Layout::chosen)
    return anyDesc(shape, type);
  Dims strides = rowMajorStrides(shape);
  if (layout == Layout::channelsLast) {
    for (std::size_t i = 2; i < shape.size(); ++i)
      strides[i] *= shape[1];
    strides[1] = 1;
  }
  return stridedDesc(shape, strides, type);
}

static bool isDepthwise(const ConvSizes &sizes) {
  return sizes.groups > 1 && sizes.groups == sizes.inChannels &&
         sizes.groups == sizes.outChannels;
}

/// oneDNN's own choice works on blocks of 16 channels; with fewer, most of the
/// work would be on padding, and channels-last has none.
static Layout inputGradLayout(const ConvSizes &sizes) {
  std::int64_t channels = sizes.inChannels / sizes.groups;
  if (isDepthwise(sizes) || channels >= 16)
    return Layout::chosen;
  // A plain matrix product and a scatter: with one channel there is nothing to
  // block.
  return channels == 1 ? Layout::plain : Layout::channelsLast;
}

/// For channels that are no multiple of 16, oneDNN's own choice is code for
/// older processors, which is good for 8 of them only.
static Layout filterGradLayout(const ConvSizes &sizes) {
  std::int64_t channels = sizes.inChannels / sizes.groups;
  if (isDepthwise(sizes) || channels % 16 == 0 || channels == 8)
    return Layout::chosen;
  return Layout::channelsLast;
}

std::optional<OneDnnPrimitive> Problem::primitiveIn(Layout layout) const {
  Dims skipped;
  for (std::int64_t dilation : sizes.dilations)
    skipped.push_back(dilation - 1);
  auto withTypes = [&](DType ofX, DType ofW, DType ofY) {
    return OneDnnConv{imageDesc(x, layout, ofX),
                      anyDesc(w, ofW),
                      plainDesc({sizes.outChannels}),
                      imageDesc(y, layout, ofY),
                      sizes.strides,
                      skipped,
                      sizes.padLow,
                      sizes.padHigh,
                      hasBias};
  };
  const OneDnnConv conv =
      withTypes(typeOf(ConvPass::inputGrad), typeOf(ConvPass::filterGrad),
                typeOf(ConvPass::forward));
  const OneDnnConv forward =
      withTypes(types.factors, types.factors, types.factors);
  try {
    return pass == ConvPass::forward     ? makeConvForward(conv)
           : pass == ConvPass::inputGrad ? makeConvInputGrad(conv, forward)
                                         : makeConvFilterGrad(conv, forward);
  } catch (const dnnl::error &) {
    return std::nullopt;
  }
}

ProductPtr Problem::sequenceOf(const OneDnnPrimitive &conv) const {
  Layout stored = sizes.channelsLast ? Layout::channelsLast : Layout::plain;
  auto given = inOrder(imageDesc(x, stored, typeOf(ConvPass::inputGrad)),
                       plainDesc(w, typeOf(ConvPass::filterGrad)),
                       imageDesc(y, stored, typeOf(ConvPass::forward)));
  auto wanted = inOrder(conv.x, conv.w, conv.y);
  auto names = inOrder(
      pass == ConvPass::inputGrad ? DNNL_ARG_DIFF_SRC : DNNL_ARG_SRC,
      pass == ConvPass::filterGrad ? DNNL_ARG_DIFF_WEIGHTS : DNNL_ARG_WEIGHTS,
      pass == ConvPass::forward ? DNNL_ARG_DST : DNNL_ARG_DIFF_DST);
  auto state = std::make_unique<SequenceConv>();
  OneDnnSequence &sequence = state->sequence;
  std::vector<std::pair<int, Slot>> arguments;
  Slot first = sequence.addTensor(given[0]),
       second = sequence.addTensor(given[1]);
  arguments.push_back({names[0], sequence.reordered(first, wanted[0])});
  arguments.push_back({names[1], sequence.packed(second, wanted[1])});
  Slot result = sequence.addTensor(given[2]);
  Slot staged = sequence.stagedFor(result, wanted[2]);
  arguments.push_back({names[2], staged});
  if (hasBias)
    arguments.push_back(
        {DNNL_ARG_BIAS, sequence.addTensor(plainDesc({sizes.outChannels}))});
  sequence.add(conv, arguments);
  sequence.addReorder(staged, result);
  return state;
}

ProductPtr Problem::byOneDnn() const {
  bool isHalf = types.factors != DType::f32;
  if (crops() || (isHalf && !oneDnnHasBf16()))
    return nullptr;
  Layout layout = sizes.channelsLast            ? Layout::channelsLast
                  : pass == ConvPass::forward   ? Layout::chosen
                  : pass == ConvPass::inputGrad ? inputGradLayout(sizes)
                                                : filterGradLayout(sizes);
  std::optional<OneDnnPrimitive> conv = primitiveIn(layout);
  if (layout != Layout::chosen && (!conv || conv->isReference()))
    conv = primitiveIn(Layout::chosen);
  if (!conv || (isHalf && conv->isReference()))
    return nullptr;
  // Without AVX-512, oneDNN's filter gradients reach 30 to 60 % of its sgemm.
  // With it, strided ones reach 60 to 80 %.
  bool isStrided = elementsOf(sizes.strides) > 1 && sizes.inChannels >= 32;
  if (sizes.channelsLast && pass == ConvPass::filterGrad && !isHalf &&
      (isStrided || conv->implementation.find("avx512") == std::string::npos))
    if (ProductPtr product = preparePatchGrad(sizes))
      return product;
  if (conv->isReference())
    noteSlow("runs as oneDNN's reference code");
  try {
    return sequenceOf(*conv);
  } catch (const dnnl::error &) {
    // This version of oneDNN lacks a reorder.
    return nullptr;
  }
}

//===----------------------------------------------------------------------===//
// The choice
//===----------------------------------------------------------------------===//

namespace {
/// A product with its factors the other way round.
struct Swapped final : Product {
  explicit Swapped(ProductPtr product) : product(std::move(product)) {}
  void run(const void *first, const void *second, const float *bias,
           void *result) const override {
    product->run(second, first, bias, result);
  }
  std::size_t bytes() const override { return product->bytes(); }

  ProductPtr product;
};
} // namespace

ProductPtr Problem::asMatmul() const {
  Dims ones(sizes.in.size(), 1), zeros(sizes.in.size(), 0);
  if (sizes.groups != 1 || sizes.kernel != ones || sizes.strides != ones ||
      sizes.padLow != zeros || sizes.padHigh != zeros)
    return nullptr;
  std::int64_t rows = sizes.batch * elementsOf(sizes.in);
  std::int64_t in = sizes.inChannels, out = sizes.outChannels;
  if (pass == ConvPass::forward)
    return prepareMatmul({1, rows, out, in, false, true},
                         hasBias ? Epilogue::bias : Epilogue::none, types);
  if (pass == ConvPass::inputGrad)
    return prepareMatmul({1, rows, in, out}, Epilogue::none, types);
  return std::make_unique<Swapped>(
      prepareMatmul({1, out, in, rows, true}, Epilogue::none, types));
}

ProductPtr Problem::byNarrowConv() const {
  if (crops())
    return nullptr;
  auto narrow = pass == ConvPass::forward ? NarrowConv::forForward(sizes)
                : pass == ConvPass::inputGrad
                    ? NarrowConv::forInputGrad(sizes)
                    : NarrowConv::forFilterGrad(sizes);
  if (!narrow)
    return nullptr;
  return std::make_unique<LoopConv>(sizes, pass, std::move(narrow));
}

ProductPtr Problem::byMergingGroups() const {
  ConvSizes wide = sizes;
  wide.groups /= groupsToMerge(sizes);
  if (wide.groups == sizes.groups || crops())
    return nullptr;
  return withMergedGroups(sizes, pass,
                          Problem(wide, pass, hasBias, types).prepare());
}

ProductPtr Problem::prepare() const {
  bool areFloats = types.factors == DType::f32;
  ProductPtr product;
  if (!isEmpty()) {
    if (sizes.channelsLast)
      product = asMatmul();
    if (!product && sizes.channelsLast)
      product = prepareDepthwise(sizes, pass, types);
    // Vectors of bf16 do twice the multiplications, and Winograd needs a
    // quarter.
    if (!product && sizes.channelsLast && (areFloats || !oneDnnHasAmx()))
      product = prepareWinograd(sizes, pass, types);
    if (!product && areFloats && !sizes.channelsLast)
      product = byNarrowConv();
    if (!product && areFloats && sizes.channelsLast)
      product = prepareLongConv(sizes, pass);
    if (!product && areFloats && sizes.channelsLast)
      product = byMergingGroups();
    if (!product)
      product = byOneDnn();
  }
  if (product)
    return product;
  noteSlow(areFloats ? "runs as plain loops" : "is converted to fp32");
  if (areFloats)
    return std::make_unique<LoopConv>(sizes, pass);
  auto counts = inOrder(elementsOf(x), elementsOf(w), elementsOf(y));
  return narrowed(widened(Problem(sizes, pass, hasBias, {}).prepare(),
                          counts[0], counts[1]),
                  types.result, counts[2]);
}

//===----------------------------------------------------------------------===//
// The classes
//===----------------------------------------------------------------------===//

namespace {
struct ConvState final : Kernel::State {
  void run(Stream &stream, const void *first, const void *second,
           const float *bias, void *result) const {
    stream.run(kernel, [this, first, second, bias, result] {
      product->run(first, second, hasBias ? bias : nullptr, result);
    });
  }

  const char *kernel = nullptr;
  ProductPtr product;
  bool hasBias = false;
};
} // namespace

static std::unique_ptr<Kernel::State>
prepare(const char *kernel, const ConvSizes &sizes, ConvPass pass,
        ProductTypes types = {}, bool bias = false) {
  checkConv(kernel, sizes);
  libraryCalls().emplace_back(
      ConvCall{sizes, pass, bias, types.factors, types.result});
  auto state = std::make_unique<ConvState>();
  state->kernel = kernel;
  state->product = Problem(sizes, pass, bias, types).prepare();
  state->hasBias = bias;
  state->workspace = state->product->bytes();
  return reserved(std::move(state));
}

ConvForward::ConvForward(Device &, const ConvSizes &sizes, bool bias)
    : Kernel(prepare("conv", sizes, ConvPass::forward, {}, bias)) {}

void ConvForward::operator()(Stream &stream, const float *x, const float *w,
                             const float *bias, float *y) const {
  as<ConvState>(state).run(stream, x, w, bias, y);
}

ConvInputGrad::ConvInputGrad(Device &, const ConvSizes &sizes)
    : Kernel(prepare("conv_input_grad", sizes, ConvPass::inputGrad)) {}

void ConvInputGrad::operator()(Stream &stream, const float *dy, const float *w,
                               float *dx) const {
  as<ConvState>(state).run(stream, dy, w, /*bias=*/nullptr, dx);
}

ConvFilterGrad::ConvFilterGrad(Device &, const ConvSizes &sizes)
    : Kernel(prepare("conv_filter_grad", sizes, ConvPass::filterGrad)) {}

void ConvFilterGrad::operator()(Stream &stream, const float *x, const float *dy,
                                float *dw) const {
  as<ConvState>(state).run(stream, x, dy, /*bias=*/nullptr, dw);
}

HalfConvForward::HalfConvForward(Device &, const ConvSizes &sizes, bool bias,
                                 DType factors, DType result)
    : Kernel(prepare("conv", sizes, ConvPass::forward,
                     halfTypes("conv", factors, result), bias)) {}

void HalfConvForward::operator()(Stream &stream, const void *x, const void *w,
                                 const float *bias, void *y) const {
  as<ConvState>(state).run(stream, x, w, bias, y);
}

HalfConvInputGrad::HalfConvInputGrad(Device &, const ConvSizes &sizes,
                                     DType factors, DType result)
    : Kernel(prepare("conv_input_grad", sizes, ConvPass::inputGrad,
                     halfTypes("conv_input_grad", factors, result))) {}

void HalfConvInputGrad::operator()(Stream &stream, const void *dy,
                                   const void *w, void *dx) const {
  as<ConvState>(state).run(stream, dy, w, /*bias=*/nullptr, dx);
}

HalfConvFilterGrad::HalfConvFilterGrad(Device &, const ConvSizes &sizes,
                                       DType factors)
    : Kernel(prepare("conv_filter_grad", sizes, ConvPass::filterGrad,
                     halfTypes("conv_filter_grad", factors, DType::f32))) {}

void HalfConvFilterGrad::operator()(Stream &stream, const void *x,
                                    const void *dy, float *dw) const {
  as<ConvState>(state).run(stream, x, dy, /*bias=*/nullptr, dw);
}
