//===- ReleasedLaunches.cpp - Kernels from their description --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Measuring programs of the first release describe library kernels and leave
// their construction to the runtime. Later ones bring the code, so no kernel is
// ever added here.
//
//===----------------------------------------------------------------------===//

#include "measure/LaunchSpec.h"
#include "partita/kernels.h"

#include <memory>

using namespace partita;
using namespace partita::measure;

namespace {

using Make = LaunchCall (*)(Device &, const LaunchSpec &);

const float *in(void *const *buffers, std::size_t i) {
  return static_cast<const float *>(buffers[i]);
}
float *out(const LaunchSpec &launch, void *const *buffers, std::size_t i = 0) {
  return static_cast<float *>(buffers[launch.inputs.size() + i]);
}

/// The sizes before a dimension, of it, and behind it.
struct Around {
  std::int64_t outer = 1, axis = 1, inner = 1;
};

Around around(const LaunchSpec &launch, const Dims &dims) {
  std::int64_t axis = launch.number("axis", 1);
  Around sizes;
  for (std::int64_t i = 0; i < static_cast<std::int64_t>(dims.size()); ++i)
    (i < axis ? sizes.outer : i == axis ? sizes.axis : sizes.inner) *= dims[i];
  return sizes;
}

ConvSizes convOf(const LaunchSpec &launch, const TensorSpec &x,
                 const TensorSpec &w) {
  return convSizes(x.dims, w.dims, launch.params.at("strides"),
                   launch.params.at("dilations"), launch.params.at("pads"),
                   launch.number("groups", 1));
}

PoolSizes poolOf(const LaunchSpec &launch, const TensorSpec &x,
                 const TensorSpec &y) {
  return poolSizes(x.dims, y.dims, launch.params.at("kernel"),
                   launch.params.at("strides"), launch.params.at("dilations"),
                   launch.params.at("pads"));
}

LaunchCall conv(Device &device, const LaunchSpec &l) {
  bool hasBias = l.inputs.size() > 2;
  auto kernel = std::make_shared<ConvForward>(
      device, convOf(l, l.inputs.at(0), l.inputs.at(1)), hasBias);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), hasBias ? in(b, 2) : nullptr,
              out(l, b));
  };
}

LaunchCall convInputGrad(Device &device, const LaunchSpec &l) {
  auto kernel = std::make_shared<ConvInputGrad>(
      device, convOf(l, l.outputs.at(0), l.inputs.at(1)));
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), out(l, b));
  };
}

LaunchCall convFilterGrad(Device &device, const LaunchSpec &l) {
  auto kernel = std::make_shared<ConvFilterGrad>(
      device, convOf(l, l.inputs.at(0), l.outputs.at(0)));
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), out(l, b));
  };
}

LaunchCall matmul(Device &device, const LaunchSpec &l) {
  auto matrices = [](const Dims &dims) {
    std::int64_t count = 1;
    for (std::size_t i = 0; i + 2 < dims.size(); ++i)
      count *= dims[i];
    return count;
  };
  const Dims &a = l.inputs.at(0).dims, &b = l.inputs.at(1).dims,
             &y = l.outputs.at(0).dims;
  if (a.size() < 2 || b.size() < 2 || y.size() < 2)
    throw Error("a launch of nn.matmul needs matrices");
  MatmulSizes sizes;
  sizes.transA = l.number("transpose_a") != 0;
  sizes.transB = l.number("transpose_b") != 0;
  sizes.m = y[y.size() - 2];
  sizes.n = y.back();
  sizes.k = sizes.transA ? a[a.size() - 2] : a.back();
  sizes.batch = matrices(y);
  bool repeatsA = matrices(a) == 1, repeatsB = matrices(b) == 1;
  sizes.strideA = repeatsA ? 0 : sizes.m * sizes.k;
  sizes.strideB = repeatsB ? 0 : sizes.k * sizes.n;
  // One matrix for all: the rows of the batch are rows of one product.
  if (sizes.batch != 1 && !repeatsA && repeatsB && !sizes.transA) {
    sizes.m *= sizes.batch;
    sizes.batch = 1;
    sizes.strideA = 0;
  }
  bool hasBias = l.inputs.size() > 2;
  Epilogue epilogue = !hasBias                ? Epilogue::none
                      : l.number("relu") != 0 ? Epilogue::biasRelu
                                              : Epilogue::bias;
  auto kernel = std::make_shared<Matmul>(device, sizes, epilogue);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), hasBias ? in(b, 2) : nullptr,
              out(l, b));
  };
}

/// Kernels that read one or two tensors of floats and write one.
template <typename K>
LaunchCall unary(const LaunchSpec &l, std::shared_ptr<K> kernel) {
  return [l, kernel](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), out(l, b));
  };
}
template <typename K>
LaunchCall binary(const LaunchSpec &l, std::shared_ptr<K> kernel) {
  return [l, kernel](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), out(l, b));
  };
}

LaunchCall maxPool(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<MaxPool>(
                      device, poolOf(l, l.inputs.at(0), l.outputs.at(0))));
}
LaunchCall maxPoolGrad(Device &device, const LaunchSpec &l) {
  return binary(l, std::make_shared<MaxPoolGrad>(
                       device, poolOf(l, l.inputs.at(0), l.inputs.at(1))));
}
LaunchCall avgPool(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<AvgPool>(
                      device, poolOf(l, l.inputs.at(0), l.outputs.at(0)),
                      l.number("count_include_pad") != 0));
}
LaunchCall avgPoolGrad(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<AvgPoolGrad>(
                      device, poolOf(l, l.outputs.at(0), l.inputs.at(0)),
                      l.number("count_include_pad") != 0));
}

// The factors of the formula; they do not change how long it takes.
constexpr float kAlpha = 1e-4f, kBeta = 0.75f, kBias = 1, kEps = 1e-5f;

LaunchCall lrn(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  return unary(l, std::make_shared<Lrn>(device, x.outer, x.axis, x.inner,
                                        l.number("size", 5), kAlpha, kBeta,
                                        kBias));
}
LaunchCall lrnGrad(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  return binary(l, std::make_shared<LrnGrad>(device, x.outer, x.axis, x.inner,
                                             l.number("size", 5), kAlpha, kBeta,
                                             kBias));
}

LaunchCall reduce(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<Reduce>(device, ReduceKind::sum,
                                           l.inputs.at(0).dims,
                                           l.params.at("axes")));
}
LaunchCall variance(Device &device, const LaunchSpec &l) {
  return binary(l, std::make_shared<Variance>(device, l.inputs.at(0).dims,
                                              l.params.at("axes"), 1.0f));
}

LaunchCall normalize(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  auto kernel =
      std::make_shared<Normalize>(device, x.outer, x.axis, x.inner, kEps);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), in(b, 2), in(b, 3), in(b, 4),
              out(l, b));
  };
}
LaunchCall normalizeSums(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  auto kernel =
      std::make_shared<NormalizeSums>(device, x.outer, x.axis, x.inner, kEps);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), in(b, 2), in(b, 3), out(l, b, 0),
              out(l, b, 1));
  };
}
LaunchCall normalizeGrad(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  auto kernel = std::make_shared<NormalizeGrad>(device, x.outer, x.axis,
                                                x.inner, kEps, 0.1f);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), in(b, 1), in(b, 2), in(b, 3), in(b, 4),
              in(b, 5), in(b, 6), out(l, b));
  };
}

template <bool log> LaunchCall softmax(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  return unary(
      l, std::make_shared<Softmax>(device, x.outer, x.axis, x.inner, log));
}
template <bool log>
LaunchCall softmaxGrad(Device &device, const LaunchSpec &l) {
  Around x = around(l, l.inputs.at(0).dims);
  return binary(
      l, std::make_shared<SoftmaxGrad>(device, x.outer, x.axis, x.inner, log));
}

/// Kernels that read logits and labels.
template <typename K, typename... Factors>
LaunchCall labelled(Device &device, const LaunchSpec &l, Factors... factors) {
  Around x = around(l, l.inputs.at(0).dims);
  auto kernel =
      std::make_shared<K>(device, x.outer, x.axis, x.inner, factors...);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, in(b, 0), static_cast<const std::int64_t *>(b[1]),
              out(l, b));
  };
}
LaunchCall crossEntropy(Device &device, const LaunchSpec &l) {
  return labelled<CrossEntropy>(device, l);
}
LaunchCall crossEntropyGrad(Device &device, const LaunchSpec &l) {
  return labelled<CrossEntropyGrad>(device, l, 1.0f);
}
LaunchCall correct(Device &device, const LaunchSpec &l) {
  return labelled<Correct>(device, l);
}

/// Of a launch whose indices lie in all rows of the table.
template <typename K, typename... Sizes>
LaunchCall lookUp(Device &device, const LaunchSpec &l, const TensorSpec &table,
                  Sizes... elementBytes) {
  Around sizes = around(l, table.dims);
  auto kernel =
      std::make_shared<K>(device,
                          GatherSizes{sizes.outer, sizes.axis, sizes.inner,
                                      l.inputs.at(1).elements(), sizes.axis, 0},
                          elementBytes...);
  bool isWide = l.inputs.at(1).elementBytes == 8;
  return [=](Stream &stream, void *const *b) {
    if (isWide)
      (*kernel)(stream, in(b, 0), static_cast<const std::int64_t *>(b[1]),
                out(l, b));
    else
      (*kernel)(stream, in(b, 0), static_cast<const std::int32_t *>(b[1]),
                out(l, b));
  };
}
LaunchCall gather(Device &device, const LaunchSpec &l) {
  return lookUp<Gather>(device, l, l.inputs.at(0), l.inputs.at(0).elementBytes);
}
LaunchCall scatterAdd(Device &device, const LaunchSpec &l) {
  return lookUp<ScatterAdd>(device, l, l.outputs.at(0));
}

LaunchCall transpose(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<Transpose>(device, l.inputs.at(0).dims,
                                              l.params.at("permutation")));
}

LaunchCall slice(Device &device, const LaunchSpec &l) {
  // Where a slice begins does not matter, but it has to lie inside.
  Dims steps = l.params.at("steps"), sizes = l.params.at("sizes"), starts;
  for (std::size_t i = 0; i < steps.size() && i < sizes.size(); ++i)
    starts.push_back(
        steps[i] < 0 ? -steps[i] * std::max<std::int64_t>(sizes[i] - 1, 0) : 0);
  return unary(l, std::make_shared<Slice>(device, l.inputs.at(0).dims, starts,
                                          sizes, steps));
}

LaunchCall pad(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<Pad>(
                      device, l.inputs.at(0).dims, l.params.at("low"),
                      l.params.at("interior"), l.params.at("high"), 0.0f));
}

LaunchCall concat(Device &device, const LaunchSpec &l) {
  std::int64_t axis = l.number("axis");
  std::int64_t outer = 1;
  Dims parts;
  for (const TensorSpec &part : l.inputs) {
    std::int64_t behind = 1;
    outer = 1;
    for (std::int64_t i = 0; i < static_cast<std::int64_t>(part.dims.size());
         ++i)
      (i < axis ? outer : behind) *= part.dims[i];
    parts.push_back(behind);
  }
  auto kernel = std::make_shared<Concat>(device, outer, parts);
  // The call takes a list that is written out, so each number of parts that
  // models have is a case.
  return [=](Stream &stream, void *const *b) {
    float *y = out(l, b);
    switch (l.inputs.size()) {
    case 1:
      return (*kernel)(stream, {b[0]}, y);
    case 2:
      return (*kernel)(stream, {b[0], b[1]}, y);
    case 3:
      return (*kernel)(stream, {b[0], b[1], b[2]}, y);
    case 4:
      return (*kernel)(stream, {b[0], b[1], b[2], b[3]}, y);
    case 5:
      return (*kernel)(stream, {b[0], b[1], b[2], b[3], b[4]}, y);
    case 6:
      return (*kernel)(stream, {b[0], b[1], b[2], b[3], b[4], b[5]}, y);
    default:
      throw Error("nn.concat of " + std::to_string(l.inputs.size()) +
                  " parts is not measured, expected at most 6");
    }
  };
}

LaunchCall dropoutMask(Device &device, const LaunchSpec &l) {
  const Dims &dims = l.outputs.at(0).dims;
  auto kernel = std::make_shared<DropoutMask>(device, dims, dims,
                                              Dims(dims.size(), 0), 0.5f, 0);
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, 1, 1, out(l, b));
  };
}

LaunchCall iota(Device &device, const LaunchSpec &l) {
  auto kernel = std::make_shared<Iota>(device, l.outputs.at(0).elements(), 0);
  return [=](Stream &stream, void *const *b) { (*kernel)(stream, out(l, b)); };
}
LaunchCall fill(Device &device, const LaunchSpec &l) {
  auto kernel = std::make_shared<Fill>(device, l.outputs.at(0).elements());
  return [=](Stream &stream, void *const *b) {
    (*kernel)(stream, 1.0f, out(l, b));
  };
}
LaunchCall copy(Device &device, const LaunchSpec &l) {
  return unary(l, std::make_shared<Copy>(device, l.outputs.at(0).bytes()));
}

/// Packing, unpacking and slices of moves: rows that lie apart in x, which has
/// as much between them, and side by side in y.
LaunchCall copyBoxes(Device &device, const LaunchSpec &l) {
  const Dims &dims = l.outputs.at(0).dims;
  if (dims.size() != 2)
    throw Error("a launch of copy_boxes has rows and elements of a row");
  std::int64_t rows = dims[0], run = dims[1];
  BoxToCopy box{{rows, run}, 0, {run, 1}, 0, {run, 1}};
  std::vector<BoxToCopy> boxes = {box};
  // Two boxes, so that rows do not become one.
  if (rows > 1) {
    std::int64_t half = rows / 2;
    boxes = {{{half, run}, 0, {2 * run, 1}, 0, {run, 1}},
             {{rows - half, run}, run, {2 * run, 1}, half * run, {run, 1}}};
  }
  return unary(l, std::make_shared<CopyBoxes>(device, "copy boxes",
                                              l.outputs.at(0).elementBytes,
                                              boxes));
}

const std::map<std::string, Make> &kernelTable() {
  static const std::map<std::string, Make> table = {
      {"nn.conv", conv},
      {"nn.conv_input_grad", convInputGrad},
      {"nn.conv_filter_grad", convFilterGrad},
      {"nn.matmul", matmul},
      {"nn.max_pool", maxPool},
      {"nn.max_pool_grad", maxPoolGrad},
      {"nn.avg_pool", avgPool},
      {"nn.avg_pool_grad", avgPoolGrad},
      {"nn.lrn", lrn},
      {"nn.lrn_grad", lrnGrad},
      {"nn.reduce", reduce},
      {"nn.variance", variance},
      {"nn.normalize", normalize},
      {"nn.normalize_sums", normalizeSums},
      {"nn.normalize_grad", normalizeGrad},
      {"nn.softmax", softmax<false>},
      {"nn.log_softmax", softmax<true>},
      {"nn.softmax_grad", softmaxGrad<false>},
      {"nn.log_softmax_grad", softmaxGrad<true>},
      {"nn.cross_entropy", crossEntropy},
      {"nn.cross_entropy_grad", crossEntropyGrad},
      {"nn.correct", correct},
      {"nn.gather", gather},
      {"nn.scatter_add", scatterAdd},
      {"nn.transpose", transpose},
      {"nn.slice", slice},
      {"nn.pad", pad},
      {"nn.concat", concat},
      {"nn.dropout_mask", dropoutMask},
      {"nn.iota", iota},
      {"nn.fill", fill},
      {"copy_boxes", copyBoxes},
      {"copy", copy},
      {"stream", copy}};
  return table;
}

} // namespace

LaunchCall measure::prepareReleasedLaunch(Device &device,
                                          const LaunchSpec &launch) {
  auto it = kernelTable().find(launch.kernel);
  if (it == kernelTable().end())
    throw Error("no kernel of the library computes '" + launch.kernel + "'");
  try {
    return it->second(device, launch);
  } catch (const std::out_of_range &) {
    throw Error("its description lacks a tensor or a parameter");
  }
}
