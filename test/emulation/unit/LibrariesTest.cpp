//===- LibrariesTest.cpp - cuBLASLt and cuDNN, and their faults -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Products and convolutions against their definitions in double precision.
//
//===----------------------------------------------------------------------===//

#include "Testing.h"

#include "cublasLt.h"
#include "cudnn_graph.h"

#include <algorithm>
#include <cmath>
#include <random>

using namespace emulation::testing;

namespace {

using Floats = std::vector<float>;

Floats randomFloats(std::size_t count, unsigned seed) {
  std::mt19937 generator(seed);
  std::uniform_real_distribution<float> distribution(-1.0f, 1.0f);
  Floats values(count);
  for (float &value : values)
    value = distribution(generator);
  return values;
}

void expectClose(const Floats &found, const std::vector<double> &expected) {
  ASSERT_EQ(found.size(), expected.size());
  for (std::size_t i = 0; i < found.size(); ++i)
    ASSERT_NEAR(found[i], expected[i], 1e-4) << "at " << i;
}

//===----------------------------------------------------------------------===//
// Products
//===----------------------------------------------------------------------===//

struct Product {
  std::int64_t m, n, k;
  std::int32_t batch;
  bool turnsA, turnsB;
  float alpha, beta;
  /// More than needed between columns and between matrices.
  std::int64_t slack;
  cublasLtEpilogue_t epilogue = CUBLASLT_EPILOGUE_DEFAULT;
};

/// Matrices of rows x columns with `slack` between columns and matrices.
struct Matrices {
  Matrices(std::int64_t rows, std::int64_t columns, const Product &product)
      : leading(rows + product.slack),
        stride(leading * columns + product.slack) {
    EXPECT_EQ(CUBLAS_STATUS_SUCCESS,
              cublasLtMatrixLayoutCreate(&layout, CUDA_R_32F, rows, columns,
                                         leading));
    set(CUBLASLT_MATRIX_LAYOUT_BATCH_COUNT, product.batch);
    set(CUBLASLT_MATRIX_LAYOUT_STRIDED_BATCH_OFFSET, stride);
  }
  Matrices(const Matrices &) = delete;
  Matrices &operator=(const Matrices &) = delete;
  ~Matrices() { cublasLtMatrixLayoutDestroy(layout); }

  template <typename T>
  void set(cublasLtMatrixLayoutAttribute_t attribute, T value) {
    EXPECT_EQ(CUBLAS_STATUS_SUCCESS,
              cublasLtMatrixLayoutSetAttribute(layout, attribute, &value,
                                               sizeof(value)));
  }

  std::int64_t leading, stride;
  cublasLtMatrixLayout_t layout = nullptr;
};

/// A product with its descriptors; what it finds is kept in `found`.
class OwnProduct {
public:
  explicit OwnProduct(const Product &product)
      : a(product.turnsA ? product.k : product.m,
          product.turnsA ? product.m : product.k, product),
        b(product.turnsB ? product.n : product.k,
          product.turnsB ? product.k : product.n, product),
        d(product.m, product.n, product), sizes(product) {
    cublasLtCreate(&handle);
    cublasLtMatmulDescCreate(&descriptor, CUBLAS_COMPUTE_32F, CUDA_R_32F);
    cublasLtMatmulPreferenceCreate(&preference);
    set(CUBLASLT_MATMUL_DESC_TRANSA,
        std::int32_t(product.turnsA ? CUBLAS_OP_T : CUBLAS_OP_N));
    set(CUBLASLT_MATMUL_DESC_TRANSB,
        std::int32_t(product.turnsB ? CUBLAS_OP_T : CUBLAS_OP_N));
    set(CUBLASLT_MATMUL_DESC_EPILOGUE, std::uint32_t(product.epilogue));
    prefer(CUBLASLT_MATMUL_PREF_MAX_WORKSPACE_BYTES, std::uint64_t(1) << 20);
  }
  OwnProduct(const OwnProduct &) = delete;
  OwnProduct &operator=(const OwnProduct &) = delete;
  ~OwnProduct() {
    cublasLtMatmulPreferenceDestroy(preference);
    cublasLtMatmulDescDestroy(descriptor);
    cublasLtDestroy(handle);
  }

  template <typename T>
  void set(cublasLtMatmulDescAttributes_t attribute, T value) {
    EXPECT_EQ(CUBLAS_STATUS_SUCCESS,
              cublasLtMatmulDescSetAttribute(descriptor, attribute, &value,
                                             sizeof(value)));
  }
  template <typename T>
  void prefer(cublasLtMatmulPreferenceAttributes_t attribute, T value) {
    EXPECT_EQ(CUBLAS_STATUS_SUCCESS,
              cublasLtMatmulPreferenceSetAttribute(preference, attribute,
                                                   &value, sizeof(value)));
  }

  void find() {
    int count = 0;
    EXPECT_EQ(CUBLAS_STATUS_SUCCESS,
              cublasLtMatmulAlgoGetHeuristic(handle, descriptor, a.layout,
                                             b.layout, d.layout, d.layout,
                                             preference, 1, &found, &count));
    EXPECT_EQ(count, 1);
    EXPECT_EQ(found.state, CUBLAS_STATUS_SUCCESS);
  }

  void run(cudaStream_t stream, const float *onA, const float *onB, float *onD,
           void *workspace) {
    EXPECT_EQ(CUBLAS_STATUS_SUCCESS,
              cublasLtMatmul(handle, descriptor, &sizes.alpha, onA, a.layout,
                             onB, b.layout, &sizes.beta, onD, d.layout, onD,
                             d.layout, &found.algo, workspace,
                             found.workspaceSize, stream));
  }

  Matrices a, b, d;
  Product sizes;
  cublasLtHandle_t handle = nullptr;
  cublasLtMatmulDesc_t descriptor = nullptr;
  cublasLtMatmulPreference_t preference = nullptr;
  cublasLtMatmulHeuristicResult_t found = {};
};

/// What the matrices of d hold afterwards, and what lies between them.
std::vector<double> expectedOf(const OwnProduct &own, const Floats &a,
                               const Floats &b, const Floats &bias,
                               const Floats &d) {
  const Product &product = own.sizes;
  std::vector<double> expected(d.begin(), d.end());
  for (std::int64_t i = 0; i < product.batch; ++i)
    for (std::int64_t row = 0; row < product.m; ++row)
      for (std::int64_t column = 0; column < product.n; ++column) {
        double sum = 0;
        for (std::int64_t term = 0; term < product.k; ++term)
          sum += double(a[i * own.a.stride +
                          (product.turnsA ? row * own.a.leading + term
                                          : term * own.a.leading + row)]) *
                 b[i * own.b.stride + (product.turnsB
                                           ? term * own.b.leading + column
                                           : column * own.b.leading + term)];
        double &value =
            expected[i * own.d.stride + column * own.d.leading + row];
        value = product.alpha * sum +
                (product.beta == 0.0f ? 0.0 : product.beta * value);
        if (product.epilogue != CUBLASLT_EPILOGUE_DEFAULT)
          value += bias[row];
        if (product.epilogue == CUBLASLT_EPILOGUE_RELU_BIAS)
          value = std::max(value, 0.0);
      }
  return expected;
}

void checkProduct(const Product &product) {
  OwnStream stream;
  OwnProduct own(product);
  Floats a = randomFloats(own.a.stride * product.batch, 1);
  Floats b = randomFloats(own.b.stride * product.batch, 2);
  Floats d = randomFloats(own.d.stride * product.batch, 3);
  Floats bias = randomFloats(product.m, 4);
  if (product.beta == 0.0f)
    // Not to be read.
    d.assign(d.size(), std::numeric_limits<float>::quiet_NaN());
  std::vector<double> expected = expectedOf(own, a, b, bias, d);
  Array<float> onA(a), onB(b), onD(d), onBias(bias);
  own.set(CUBLASLT_MATMUL_DESC_BIAS_POINTER,
          static_cast<const void *>(onBias.data()));
  own.find();
  Array<char> workspace(own.found.workspaceSize);
  own.run(stream, onA.data(), onB.data(), onD.data(), workspace.data());
  Floats found = onD.get(stream);
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (std::isnan(expected[i]))
      // What lies between columns and matrices stays.
      ASSERT_TRUE(std::isnan(found[i])) << "at " << i;
    else
      ASSERT_NEAR(found[i], expected[i], 1e-4) << "at " << i;
  }
}

TEST(Blas, products_of_all_kinds) {
  for (bool turnsA : {false, true})
    for (bool turnsB : {false, true})
      for (std::int64_t slack : {0, 3})
        for (float beta : {0.0f, 1.0f, -0.5f}) {
          checkProduct({5, 7, 3, 2, turnsA, turnsB, 1.5f, beta, slack});
          checkProduct({1, 1, 1, 1, turnsA, turnsB, 1.0f, beta, slack});
          // Several blocks of terms and of columns.
          checkProduct({33, 6, 600, 1, turnsA, turnsB, 0.1f, beta, slack});
          checkProduct({600, 9, 5, 1, turnsA, turnsB, 1.0f, beta, slack});
        }
  checkProduct({4, 3, 5, 2, false, false, 0.0f, 0.0f, 0});
}

TEST(Blas, epilogues) {
  for (auto epilogue : {CUBLASLT_EPILOGUE_BIAS, CUBLASLT_EPILOGUE_RELU_BIAS}) {
    checkProduct({5, 7, 3, 2, false, true, 1.5f, 0.0f, 3, epilogue});
    checkProduct({33, 6, 600, 1, true, false, 0.1f, 0.5f, 0, epilogue});
  }
}

/// A product of matrices of 4 x 4 after `change` of its descriptors, with
/// tensors that begin `offset` floats behind an aligned address.
void faultyProduct(const std::function<void(OwnProduct &)> &before,
                   const std::function<void(OwnProduct &)> &after = {},
                   std::size_t count = 32, std::size_t offset = 0) {
  OwnStream stream;
  OwnProduct own({4, 4, 4, 1, false, false, 1.0f, 0.0f, 0});
  before(own);
  own.find();
  if (after)
    after(own);
  Array<float> a(count), b(64), d(64);
  Array<char> workspace(1024);
  own.run(stream, a.data() + offset, b.data(), d.data(), workspace.data());
}

TEST(BlasFault, descriptors) {
  auto nothing = [](OwnProduct &) {};
  expectFault(
      [] {
        cublasLtMatrixLayout_t layout;
        cublasLtMatrixLayoutCreate(&layout, CUDA_R_32F, 4, 4, 3);
      },
      "cublasLtMatrixLayoutCreate: found columns that are 3 elements apart, "
      "expected at least 4");
  expectFault(
      [] {
        faultyProduct([](OwnProduct &own) {
          own.d.set(CUBLASLT_MATRIX_LAYOUT_BATCH_COUNT, std::int32_t(2));
        });
      },
      "cublasLtMatmulAlgoGetHeuristic: found 1 matrices of a, 16 elements "
      "apart, expected as many as d has, 2");
  expectFault(
      [] {
        faultyProduct([](OwnProduct &own) {
          for (Matrices *matrices : {&own.a, &own.b, &own.d})
            matrices->set(CUBLASLT_MATRIX_LAYOUT_BATCH_COUNT, std::int32_t(2));
          own.d.set(CUBLASLT_MATRIX_LAYOUT_STRIDED_BATCH_OFFSET,
                    std::int64_t(8));
        });
      },
      "cublasLtMatmulAlgoGetHeuristic: found matrices of d that overlap, 8 "
      "elements apart; expected at least 16");
  expectFault(
      [] {
        faultyProduct([](OwnProduct &own) {
          own.set(CUBLASLT_MATMUL_DESC_TRANSA, std::int32_t(2));
        });
      },
      "cublasLtMatmulAlgoGetHeuristic: found the operation 2, expected "
      "CUBLAS_OP_N or CUBLAS_OP_T");
  expectFault(
      [] {
        faultyProduct([](OwnProduct &own) {
          own.set(CUBLASLT_MATMUL_DESC_TRANSA, std::int64_t(1));
        });
      },
      "cublasLtMatmulDescSetAttribute: found 8 bytes for attribute 3, "
      "expected 4");
  expectFault(
      [] {
        faultyProduct([](OwnProduct &own) {
          own.set(CUBLASLT_MATMUL_DESC_EPILOGUE,
                  std::uint32_t(CUBLASLT_EPILOGUE_BIAS));
        });
      },
      "cublasLtMatmulAlgoGetHeuristic: found no bias for the epilogue 4");
  expectFault(
      [&] {
        faultyProduct(nothing, [](OwnProduct &own) {
          own.set(CUBLASLT_MATMUL_DESC_TRANSA, std::int32_t(CUBLAS_OP_T));
        });
      },
      "cublasLtMatmul: found an algorithm that was not found for this product");
}

TEST(BlasFault, memory) {
  auto nothing = [](OwnProduct &) {};
  expectFault([&] { faultyProduct(nothing, {}, 15); },
              "cublasLtMatmul: found a = 0x[0-9a-f]+ for 64 bytes, which lies "
              "at byte 0 of the 60 bytes");
  expectFault([&] { faultyProduct(nothing, {}, 32, 4); },
              "cublasLtMatmul: found a = 0x[0-9a-f]+, aligned to 16 bytes, "
              "expected 256, as the algorithm was asked for");
  expectFault(
      [&] {
        faultyProduct(nothing,
                      [](OwnProduct &own) { own.found.workspaceSize = 0; });
      },
      "cublasLtMatmul: found a workspace of 0 bytes, expected at least 16");
}

TEST(BlasFault, handles) {
  expectFault(
      [] {
        cublasLtHandle_t handle;
        cublasLtCreate(&handle);
        cublasLtDestroy(handle);
        cublasLtDestroy(handle);
      },
      "cublasLtDestroy: found the cuBLASLt handle 0x[0-9a-f]+, expected one "
      "that has been made and not destroyed");
  expectFault(
      [] {
        OwnProduct own({4, 4, 4, 1, false, false, 1.0f, 0.0f, 0});
        own.find();
        Array<float> a(64);
        own.run(nullptr, a.data(), a.data(), a.data(), nullptr);
      },
      "cublasLtMatmul: found the stream .*the default stream is not emulated");
}

//===----------------------------------------------------------------------===//
// Convolutions
//===----------------------------------------------------------------------===//

using Sizes = std::vector<std::int64_t>;

struct Shape {
  int batch, groups, inChannels, outChannels;
  Sizes in, kernel, stride, dilation, pad;

  Sizes out() const {
    Sizes result;
    for (std::size_t i = 0; i < in.size(); ++i)
      result.push_back(
          (in[i] + 2 * pad[i] - dilation[i] * (kernel[i] - 1) - 1) / stride[i] +
          1);
    return result;
  }
};

/// Sizes with others in front of them.
Sizes with(Sizes front, const Sizes &back) {
  front.insert(front.end(), back.begin(), back.end());
  return front;
}

std::size_t countOf(const Sizes &sizes) {
  std::size_t count = 1;
  for (std::int64_t size : sizes)
    count *= static_cast<std::size_t>(size);
  return count;
}

/// A convolution in cuDNN's graph API. A test may change its sizes, strides and
/// mode before it runs it.
class OwnConv {
public:
  OwnConv(cudaStream_t stream, const Shape &shape)
      : xSizes(with({shape.batch, shape.inChannels}, shape.in)),
        wSizes(with({shape.outChannels, shape.inChannels / shape.groups},
                    shape.kernel)),
        ySizes(with({shape.batch, shape.outChannels}, shape.out())),
        shape(shape) {
    cudnnCreate(&handle);
    cudnnSetStream(handle, stream);
  }
  OwnConv(const OwnConv &) = delete;
  OwnConv &operator=(const OwnConv &) = delete;
  ~OwnConv() {
    for (void *each : made)
      cudnnBackendDestroyDescriptor(each);
    cudnnDestroy(handle);
  }

  /// `roles` are the attributes of alpha, beta, the convolution, x, w and y.
  /// The engine is the last of the list unless a test names another.
  void run(cudnnBackendDescriptorType_t pass, const std::vector<int> &roles,
           float alpha, float beta, const std::vector<void *> &tensors,
           void *workspace, int engine = -1) {
    void *operation = make(pass, {{roles[0], std::vector{alpha}},
                                  {roles[1], std::vector{beta}},
                                  {roles[2], std::vector{convolution()}},
                                  {roles[3], std::vector{tensor(1, xSizes)}},
                                  {roles[4], std::vector{tensor(2, wSizes)}},
                                  {roles[5], std::vector{tensor(3, ySizes)}}});
    void *graph =
        make(CUDNN_BACKEND_OPERATIONGRAPH_DESCRIPTOR,
             {{CUDNN_ATTR_OPERATIONGRAPH_OPS, std::vector{operation}}});
    void *heuristic =
        make(CUDNN_BACKEND_ENGINEHEUR_DESCRIPTOR,
             {{CUDNN_ATTR_ENGINEHEUR_OPERATION_GRAPH, std::vector{graph}}});
    std::vector<void *> engines(8);
    for (void *&each : engines)
      each = make(CUDNN_BACKEND_ENGINECFG_DESCRIPTOR, {});
    std::int64_t count = 0;
    cudnnBackendGetAttribute(heuristic, CUDNN_ATTR_ENGINEHEUR_RESULTS,
                             CUDNN_TYPE_BACKEND_DESCRIPTOR, 8, &count,
                             engines.data());
    void *plan =
        make(CUDNN_BACKEND_EXECUTION_PLAN_DESCRIPTOR,
             {{CUDNN_ATTR_EXECUTION_PLAN_ENGINE_CONFIG,
               std::vector{engines[engine < 0 ? count - 1 : engine]}}});
    void *pack =
        make(CUDNN_BACKEND_VARIANT_PACK_DESCRIPTOR,
             {{CUDNN_ATTR_VARIANT_PACK_UNIQUE_IDS, Sizes{1, 2, 3}},
              {CUDNN_ATTR_VARIANT_PACK_DATA_POINTERS, tensors},
              {CUDNN_ATTR_VARIANT_PACK_WORKSPACE, std::vector{workspace}}});
    EXPECT_EQ(CUDNN_STATUS_SUCCESS, cudnnBackendExecute(handle, plan, pack));
  }

  Sizes xSizes, wSizes, ySizes;
  std::int64_t lastStride = 1;
  cudnnConvolutionMode_t mode = CUDNN_CROSS_CORRELATION;

private:
  struct Attribute {
    template <typename T>
    Attribute(int name, const std::vector<T> &values)
        : name(name), bytes(reinterpret_cast<const char *>(values.data()),
                            values.size() * sizeof(T)) {}
    int name;
    std::string bytes;
  };

  void *make(cudnnBackendDescriptorType_t type,
             const std::vector<Attribute> &attributes) {
    cudnnBackendCreateDescriptor(type, &made.emplace_back());
    for (const Attribute &each : attributes)
      cudnnBackendSetAttribute(
          made.back(), cudnnBackendAttributeName_t(each.name), CUDNN_TYPE_CHAR,
          std::int64_t(each.bytes.size()), each.bytes.data());
    cudnnBackendFinalize(made.back());
    return made.back();
  }

  void *tensor(std::int64_t uid, const Sizes &sizes) {
    Sizes strides(sizes.size(), lastStride);
    for (std::size_t i = sizes.size(); i-- > 1;)
      strides[i - 1] = strides[i] * sizes[i];
    return make(CUDNN_BACKEND_TENSOR_DESCRIPTOR,
                {{CUDNN_ATTR_TENSOR_UNIQUE_ID, Sizes{uid}},
                 {CUDNN_ATTR_TENSOR_DATA_TYPE, std::vector{CUDNN_DATA_FLOAT}},
                 {CUDNN_ATTR_TENSOR_DIMENSIONS, sizes},
                 {CUDNN_ATTR_TENSOR_STRIDES, strides},
                 {CUDNN_ATTR_TENSOR_BYTE_ALIGNMENT, Sizes{16}}});
  }

  void *convolution() {
    return make(
        CUDNN_BACKEND_CONVOLUTION_DESCRIPTOR,
        {{CUDNN_ATTR_CONVOLUTION_COMP_TYPE, std::vector{CUDNN_DATA_FLOAT}},
         {CUDNN_ATTR_CONVOLUTION_CONV_MODE, std::vector{mode}},
         {CUDNN_ATTR_CONVOLUTION_SPATIAL_DIMS,
          Sizes{std::int64_t(shape.in.size())}},
         {CUDNN_ATTR_CONVOLUTION_PRE_PADDINGS, shape.pad},
         {CUDNN_ATTR_CONVOLUTION_POST_PADDINGS, shape.pad},
         {CUDNN_ATTR_CONVOLUTION_DILATIONS, shape.dilation},
         {CUDNN_ATTR_CONVOLUTION_FILTER_STRIDES, shape.stride}});
  }

  Shape shape;
  cudnnHandle_t handle = nullptr;
  std::vector<void *> made;
};

#define PARTITA_PASS(KIND, NAME, X, W, Y)                                      \
  CUDNN_BACKEND_OPERATION_CONVOLUTION_##KIND##_DESCRIPTOR, {                   \
    CUDNN_ATTR_OPERATION_CONVOLUTION_##NAME##_ALPHA,                           \
        CUDNN_ATTR_OPERATION_CONVOLUTION_##NAME##_BETA,                        \
        CUDNN_ATTR_OPERATION_CONVOLUTION_##NAME##_CONV_DESC,                   \
        CUDNN_ATTR_OPERATION_CONVOLUTION_##NAME##_##X,                         \
        CUDNN_ATTR_OPERATION_CONVOLUTION_##NAME##_##W,                         \
        CUDNN_ATTR_OPERATION_CONVOLUTION_##NAME##_##Y                          \
  }

/// Calls visit(place in x, place in w, place in y) for every product.
template <typename Visit>
void forEachTerm(const Shape &shape, const Visit &visit) {
  Sizes out = shape.out();
  std::size_t cellsIn = countOf(shape.in), cellsOut = countOf(out);
  std::size_t taps = countOf(shape.kernel);
  int inOfGroup = shape.inChannels / shape.groups;
  int outOfGroup = shape.outChannels / shape.groups;
  for (int n = 0; n < shape.batch; ++n)
    for (int o = 0; o < shape.outChannels; ++o)
      for (int c = 0; c < inOfGroup; ++c)
        for (std::size_t cell = 0; cell < cellsOut; ++cell)
          for (std::size_t tap = 0; tap < taps; ++tap) {
            std::size_t restCell = cell, restTap = tap, place = 0, stride = 1;
            bool inside = true;
            for (std::size_t i = out.size(); i-- > 0;) {
              std::int64_t at =
                  static_cast<int>(restCell % out[i]) * shape.stride[i] -
                  shape.pad[i] +
                  static_cast<int>(restTap % shape.kernel[i]) *
                      shape.dilation[i];
              inside &= at >= 0 && at < shape.in[i];
              place += static_cast<std::size_t>(inside ? at : 0) * stride;
              stride *= static_cast<std::size_t>(shape.in[i]);
              restCell /= static_cast<std::size_t>(out[i]);
              restTap /= static_cast<std::size_t>(shape.kernel[i]);
            }
            int channel = o / outOfGroup * inOfGroup + c;
            if (inside)
              visit((n * shape.inChannels + channel) * cellsIn + place,
                    (o * inOfGroup + c) * taps + tap,
                    (n * shape.outChannels + o) * cellsOut + cell);
          }
}

void checkConvolution(const Shape &shape, float alpha, float beta) {
  OwnStream stream;
  OwnConv conv(stream, shape);
  Floats x = randomFloats(countOf(conv.xSizes), 1);
  Floats w = randomFloats(countOf(conv.wSizes), 2);
  Floats y = randomFloats(countOf(conv.ySizes), 3);
  auto scaled = [&](const Floats &values) {
    std::vector<double> result;
    for (float value : values)
      result.push_back(beta * double(value));
    return result;
  };
  std::vector<double> forward = scaled(y), inputGrad = scaled(x),
                      filterGrad = scaled(w);
  forEachTerm(shape, [&](std::size_t i, std::size_t j, std::size_t k) {
    forward[k] += alpha * double(x[i]) * w[j];
    inputGrad[i] += alpha * double(y[k]) * w[j];
    filterGrad[j] += alpha * double(x[i]) * y[k];
  });
  Array<float> onX(x), onW(w), onY(y), toX(x), toW(w), toY(y);

  Array<char> space(1024);
  conv.run(PARTITA_PASS(FORWARD, FORWARD, X, W, Y), alpha, beta,
           {onX.data(), onW.data(), toY.data()}, space.data());
  expectClose(toY.get(stream), forward);
  conv.run(PARTITA_PASS(BACKWARD_DATA, BWD_DATA, DX, W, DY), alpha, beta,
           {toX.data(), onW.data(), onY.data()}, space.data());
  expectClose(toX.get(stream), inputGrad);
  conv.run(PARTITA_PASS(BACKWARD_FILTER, BWD_FILTER, X, DW, DY), alpha, beta,
           {onX.data(), toW.data(), onY.data()}, space.data());
  expectClose(toW.get(stream), filterGrad);
}

TEST(Convolutions, all_three_directions) {
  for (float beta : {0.0f, 0.5f}) {
    checkConvolution({2, 1, 3, 4, {7, 6}, {3, 2}, {1, 1}, {1, 1}, {0, 0}}, 1.0f,
                     beta);
    checkConvolution({1, 2, 4, 6, {9, 8}, {3, 3}, {2, 3}, {2, 1}, {2, 1}},
                     -0.5f, beta);
    checkConvolution({2, 5, 5, 5, {5, 5}, {3, 3}, {1, 1}, {1, 1}, {1, 1}}, 1.0f,
                     beta);
    checkConvolution(
        {2, 1, 2, 3, {4, 5, 6}, {2, 3, 1}, {1, 2, 2}, {1, 1, 1}, {1, 1, 0}},
        2.0f, beta);
  }
}

struct ConvMistake {
  int engine = -1;
  std::size_t results = 36, workspace = 72, offset = 0;
};

/// A forward convolution after `change` of what it is given.
void expectConvFault(
    const std::function<void(OwnConv &, ConvMistake &)> &change,
    const char *message) {
  expectFault(
      [&] {
        OwnStream stream;
        OwnConv conv(stream,
                     {1, 1, 2, 2, {5, 5}, {3, 3}, {1, 1}, {1, 1}, {0, 0}});
        ConvMistake given;
        change(conv, given);
        Array<float> x(100), w(72), y(given.results);
        Array<char> space(given.workspace);
        conv.run(PARTITA_PASS(FORWARD, FORWARD, X, W, Y), 1, 0,
                 {x.data() + given.offset, w.data(), y.data()}, space.data(),
                 given.engine);
      },
      message);
}

TEST(ConvolutionFault, arguments) {
  expectConvFault([](OwnConv &, ConvMistake &given) { given.engine = 0; },
                  "found an engine with the numerical note 5: Winograd's");
  expectConvFault([](OwnConv &, ConvMistake &given) { given.engine = 1; },
                  "found an engine with the numerical note 4");
  expectConvFault([](OwnConv &, ConvMistake &given) { given.workspace = 71; },
                  "found workspace = 0x[0-9a-f]+ for 72 bytes");
  expectConvFault([](OwnConv &, ConvMistake &given) { given.results = 17; },
                  "found the result = 0x[0-9a-f]+ for 72 bytes, which lies at "
                  "byte 0 of the 68 bytes");
  expectConvFault([](OwnConv &, ConvMistake &given) { given.offset = 1; },
                  "found .*, expected its stated alignment");
}

TEST(ConvolutionFault, descriptors) {
  expectConvFault(
      [](OwnConv &conv, ConvMistake &) { conv.ySizes = {1, 2, 4, 3}; },
      "found x \\[1, 2, 5, 5\\], w \\[2, 2, 3, 3\\] and y \\[1, 2, 4, 3\\], "
      "expected y \\[1, 2, 3, 3\\] and channels that fit");
  expectConvFault([](OwnConv &conv, ConvMistake &) { conv.lastStride = 2; },
                  "found other tensors, expected dense ones of one type");
  expectConvFault([](OwnConv &conv, ConvMistake &) { conv.xSizes = {2, 5, 5}; },
                  "found x .*, expected two or three spatial axes");
  expectConvFault(
      [](OwnConv &conv, ConvMistake &) { conv.mode = CUDNN_CONVOLUTION; },
      "found another mode or type, expected CUDNN_CROSS_CORRELATION");
}

} // namespace
