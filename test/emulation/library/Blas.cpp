//===- Blas.cpp - The calls of cuBLASLt -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements cublasLt.h and cublas_v2.h. A matrix stored by column is, by row,
// its transpose: the product asked for is computed as c' = op(b)' op(a)'.
//
// An algorithm knows what it was found for, and cannot be run for anything
// else. It needs a workspace wherever one is allowed.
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
#include "Settings.h"

#include "cublasLt.h"
#include "cublas_v2.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <vector>

using namespace emulation;

namespace {

/// What a handle stands for.
struct BlasDevice {
  explicit BlasDevice(int device) : device(device) {}
  int device;
};

struct Layout {
  std::int64_t rows = 0, columns = 0, leading = 0, stride = 0;
  std::int32_t batch = 1;
  Element type = Element::f32;

  bool operator==(const Layout &other) const {
    return type == other.type && rows == other.rows &&
           columns == other.columns && leading == other.leading &&
           stride == other.stride && batch == other.batch;
  }
  /// Elements from the first to the last one.
  std::int64_t reach(std::int64_t matrices) const {
    return (matrices - 1) * stride + (columns - 1) * leading + rows;
  }
  /// The elements as floats, which they are in `data` or become in `made`.
  const float *floats(const void *data, std::vector<float> &made,
                      bool tf32 = false) const {
    if (type == Element::f32 && !tf32)
      return static_cast<const float *>(data);
    for (std::int64_t i = 0; i < reach(batch); ++i)
      made.push_back(load(type, data, i));
    if (tf32)
      roundToTf32(made);
    return made.data();
  }
};

struct Product {
  std::int32_t opA = CUBLAS_OP_N, opB = CUBLAS_OP_N;
  std::uint32_t epilogue = CUBLASLT_EPILOGUE_DEFAULT;
  /// Of the result's type.
  const void *bias = nullptr;
  bool tf32 = false;

  bool hasBias() const { return epilogue != CUBLASLT_EPILOGUE_DEFAULT; }
};

struct Preference {
  std::uint64_t workspace = 0;
  std::uint32_t reductions = CUBLASLT_REDUCTION_SCHEME_MASK;
  /// Of a, b, c and d.
  std::array<std::uint32_t, 4> alignments = {256, 256, 256, 256};
};

HandleTable<BlasDevice> &handles() {
  static auto *only = new HandleTable<BlasDevice>("the cuBLASLt handle");
  return *only;
}
HandleTable<Layout> &layouts() {
  static auto *only = new HandleTable<Layout>("the matrix layout");
  return *only;
}
HandleTable<Product> &products() {
  static auto *only = new HandleTable<Product>("the product descriptor");
  return *only;
}
HandleTable<Preference> &preferences() {
  static auto *only = new HandleTable<Preference>("the preference");
  return *only;
}

} // namespace

//===----------------------------------------------------------------------===//
// Handles and descriptors
//===----------------------------------------------------------------------===//

cublasStatus_t cublasLtCreate(cublasLtHandle_t *handle) {
  if (fails("cublasLtCreate"))
    return CUBLAS_STATUS_NOT_INITIALIZED;
  *handle = handles().make<cublasLtHandle_t>(currentDevice());
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtDestroy(cublasLtHandle_t handle) {
  handles().drop("cublasLtDestroy", handle);
  return CUBLAS_STATUS_SUCCESS;
}

const char *cublasLtGetStatusName(cublasStatus_t status) {
  return status == CUBLAS_STATUS_SUCCESS ? "CUBLAS_STATUS_SUCCESS"
                                         : "CUBLAS_STATUS_UNKNOWN";
}
const char *cublasLtGetStatusString(cublasStatus_t status) {
  return status == CUBLAS_STATUS_SUCCESS ? "success" : "unknown error";
}

/// Copies the value of an attribute. Faults unless it has the right size.
template <typename T>
static cublasStatus_t assign(const char *call, int attribute, T &target,
                             const void *value, std::size_t bytes) {
  if (bytes != sizeof(T))
    fault(call, "found " + std::to_string(bytes) + " bytes for attribute " +
                    std::to_string(attribute) + ", expected " +
                    std::to_string(sizeof(T)));
  std::memcpy(&target, value, sizeof(T));
  return CUBLAS_STATUS_SUCCESS;
}

[[noreturn]] static void refuseAttribute(const char *call, int attribute) {
  fault(call, "found the attribute " + std::to_string(attribute) +
                  ", expected one that the emulated header declares");
}

cublasStatus_t cublasLtMatrixLayoutCreate(cublasLtMatrixLayout_t *layout,
                                          cudaDataType_t type,
                                          std::uint64_t rows,
                                          std::uint64_t columns,
                                          std::int64_t leading) {
  const char *call = "cublasLtMatrixLayoutCreate";
  if (type != CUDA_R_32F && type != CUDA_R_16F && type != CUDA_R_16BF)
    fault(call, "found elements of type " + std::to_string(type) +
                    ", expected CUDA_R_32F, CUDA_R_16F or CUDA_R_16BF");
  Layout made{static_cast<std::int64_t>(rows),
              static_cast<std::int64_t>(columns), leading};
  if (made.rows < 1 || made.columns < 1)
    fault(call, "found a matrix of " + std::to_string(made.rows) + " by " +
                    std::to_string(made.columns) +
                    " elements, expected none below 1");
  if (leading < made.rows)
    fault(call, "found columns that are " + std::to_string(leading) +
                    " elements apart, expected at least " +
                    std::to_string(made.rows));
  made.type = type == CUDA_R_32F   ? Element::f32
              : type == CUDA_R_16F ? Element::f16
                                   : Element::bf16;
  *layout = layouts().make<cublasLtMatrixLayout_t>(made);
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t
cublasLtMatrixLayoutSetAttribute(cublasLtMatrixLayout_t layout,
                                 cublasLtMatrixLayoutAttribute_t attribute,
                                 const void *value, std::size_t bytes) {
  const char *call = "cublasLtMatrixLayoutSetAttribute";
  Layout &matrices = layouts().at(call, layout);
  switch (attribute) {
  case CUBLASLT_MATRIX_LAYOUT_BATCH_COUNT:
    return assign(call, attribute, matrices.batch, value, bytes);
  case CUBLASLT_MATRIX_LAYOUT_STRIDED_BATCH_OFFSET:
    return assign(call, attribute, matrices.stride, value, bytes);
  }
  refuseAttribute(call, attribute);
}

cublasStatus_t cublasLtMatrixLayoutDestroy(cublasLtMatrixLayout_t layout) {
  layouts().drop("cublasLtMatrixLayoutDestroy", layout);
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtMatmulDescCreate(cublasLtMatmulDesc_t *product,
                                        cublasComputeType_t computeType,
                                        cudaDataType_t scaleType) {
  Product made;
  made.tf32 = computeType == CUBLAS_COMPUTE_32F_FAST_TF32;
  if ((computeType != CUBLAS_COMPUTE_32F && !made.tf32) ||
      scaleType != CUDA_R_32F)
    fault(
        "cublasLtMatmulDescCreate",
        "found sums of type " + std::to_string(computeType) +
            " and factors of type " + std::to_string(scaleType) +
            ", expected CUBLAS_COMPUTE_32F or its _FAST_TF32, and CUDA_R_32F");
  *product = products().make<cublasLtMatmulDesc_t>(made);
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t
cublasLtMatmulDescSetAttribute(cublasLtMatmulDesc_t product,
                               cublasLtMatmulDescAttributes_t attribute,
                               const void *value, std::size_t bytes) {
  const char *call = "cublasLtMatmulDescSetAttribute";
  Product &matmul = products().at(call, product);
  switch (attribute) {
  case CUBLASLT_MATMUL_DESC_TRANSA:
    return assign(call, attribute, matmul.opA, value, bytes);
  case CUBLASLT_MATMUL_DESC_TRANSB:
    return assign(call, attribute, matmul.opB, value, bytes);
  case CUBLASLT_MATMUL_DESC_EPILOGUE:
    return assign(call, attribute, matmul.epilogue, value, bytes);
  case CUBLASLT_MATMUL_DESC_BIAS_POINTER:
    return assign(call, attribute, matmul.bias, value, bytes);
  }
  refuseAttribute(call, attribute);
}

cublasStatus_t cublasLtMatmulDescDestroy(cublasLtMatmulDesc_t product) {
  products().drop("cublasLtMatmulDescDestroy", product);
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t
cublasLtMatmulPreferenceCreate(cublasLtMatmulPreference_t *preference) {
  *preference = preferences().make<cublasLtMatmulPreference_t>();
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtMatmulPreferenceSetAttribute(
    cublasLtMatmulPreference_t preference,
    cublasLtMatmulPreferenceAttributes_t attribute, const void *value,
    std::size_t bytes) {
  const char *call = "cublasLtMatmulPreferenceSetAttribute";
  Preference &wish = preferences().at(call, preference);
  switch (attribute) {
  case CUBLASLT_MATMUL_PREF_MAX_WORKSPACE_BYTES:
    return assign(call, attribute, wish.workspace, value, bytes);
  case CUBLASLT_MATMUL_PREF_REDUCTION_SCHEME_MASK:
    return assign(call, attribute, wish.reductions, value, bytes);
  case CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_A_BYTES:
  case CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_B_BYTES:
  case CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_C_BYTES:
  case CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_D_BYTES:
    return assign(
        call, attribute,
        wish.alignments[attribute - CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_A_BYTES],
        value, bytes);
  }
  refuseAttribute(call, attribute);
}

cublasStatus_t
cublasLtMatmulPreferenceDestroy(cublasLtMatmulPreference_t preference) {
  preferences().drop("cublasLtMatmulPreferenceDestroy", preference);
  return CUBLAS_STATUS_SUCCESS;
}

//===----------------------------------------------------------------------===//
// Products
//===----------------------------------------------------------------------===//

namespace {

/// A product with everything that its algorithm depends on. c lies as d.
struct Request {
  Product product;
  Layout a, b, d;

  bool turnsA() const { return product.opA == CUBLAS_OP_T; }
  bool turnsB() const { return product.opB == CUBLAS_OP_T; }
  std::int64_t terms() const { return turnsA() ? a.rows : a.columns; }
};

/// Why an algorithm was found, as its own words.
struct Reason {
  std::uint64_t request;
  std::uint64_t workspace;
  /// Of a, b, c, d and the bias.
  std::array<std::uint32_t, 5> alignments;
  int engine;
};
static_assert(sizeof(Reason) <= sizeof(cublasLtMatmulAlgo_t));

} // namespace

static std::string textOf(const Layout &layout) {
  return "[" + std::to_string(layout.rows) + ", " +
         std::to_string(layout.columns) + "]";
}

static void checkBatch(const char *call, const char *name, const Layout &layout,
                       const Layout &result) {
  if (layout.batch != result.batch || layout.batch < 1 || layout.stride < 0)
    fault(call, std::string("found ") + std::to_string(layout.batch) +
                    " matrices of " + name + ", " +
                    std::to_string(layout.stride) +
                    " elements apart, expected as many as d has, " +
                    std::to_string(result.batch) + ", and no stride below 0");
}

/// Faults unless the layouts are those of one product.
static Request requestOf(const char *call, cublasLtMatmulDesc_t product,
                         cublasLtMatrixLayout_t a, cublasLtMatrixLayout_t b,
                         cublasLtMatrixLayout_t c, cublasLtMatrixLayout_t d) {
  Request request{products().at(call, product), layouts().at(call, a),
                  layouts().at(call, b), layouts().at(call, d)};
  for (std::int32_t op : {request.product.opA, request.product.opB})
    if (op != CUBLAS_OP_N && op != CUBLAS_OP_T)
      fault(call, "found the operation " + std::to_string(op) +
                      ", expected CUBLAS_OP_N or CUBLAS_OP_T");
  std::uint32_t epilogue = request.product.epilogue;
  if (epilogue != CUBLASLT_EPILOGUE_DEFAULT &&
      epilogue != CUBLASLT_EPILOGUE_BIAS &&
      epilogue != CUBLASLT_EPILOGUE_RELU_BIAS)
    fault(call, "found the epilogue " + std::to_string(epilogue) +
                    ", expected one that the emulated header declares");
  if (request.product.hasBias() && !request.product.bias)
    fault(call, "found no bias for the epilogue " + std::to_string(epilogue) +
                    ", expected CUBLASLT_MATMUL_DESC_BIAS_POINTER to be set: "
                    "algorithms depend on how it is aligned");
  const auto &[ignored, left, right, result] = request;
  std::int64_t rows = request.turnsA() ? left.columns : left.rows;
  std::int64_t columns = request.turnsB() ? right.rows : right.columns;
  std::int64_t terms = request.turnsB() ? right.columns : right.rows;
  if (terms != request.terms() || rows != result.rows ||
      columns != result.columns || !(layouts().at(call, c) == result))
    fault(call, "found the product of " + textOf(left) +
                    (request.turnsA() ? " transposed" : "") + " and " +
                    textOf(right) + (request.turnsB() ? " transposed" : "") +
                    " in c " + textOf(layouts().at(call, c)) + " and d " +
                    textOf(result) + ", expected sizes that fit");
  if (left.type != right.type ||
      (result.type != Element::f32 && result.type != left.type))
    fault(call, "found factors of two types, or a result of a third, expected "
                "factors of one type and a result of that or CUDA_R_32F");
  if (request.product.tf32 && left.type != Element::f32)
    fault(call, "found TF32 for factors of 16 bits, expected CUDA_R_32F");
  checkBatch(call, "a", left, result);
  checkBatch(call, "b", right, result);
  if (result.batch > 1 && result.stride < result.reach(1))
    fault(call, "found matrices of d that overlap, " +
                    std::to_string(result.stride) +
                    " elements apart; expected at least " +
                    std::to_string(result.reach(1)));
  return request;
}

/// Two requests that differ have different numbers, but for rare accidents.
static std::uint64_t numberOf(const Request &request) {
  std::uint64_t number = 14695981039346656037u;
  auto add = [&](std::int64_t value) {
    number = (number ^ static_cast<std::uint64_t>(value)) * 1099511628211u;
    number ^= number >> 29;
  };
  const Product &product = request.product;
  add(product.opA);
  add(product.opB);
  add(product.epilogue);
  for (const Layout &layout : {request.a, request.b, request.d})
    for (std::int64_t value :
         {layout.rows, layout.columns, layout.leading, layout.stride,
          std::int64_t(layout.batch), std::int64_t(layout.type)})
      add(value);
  return number;
}

/// The largest power of two, up to 256, that divides an address.
static std::uint32_t alignmentOf(const void *address) {
  std::uint32_t alignment = 256;
  while (reinterpret_cast<std::uintptr_t>(address) % alignment != 0)
    alignment /= 2;
  return alignment;
}

cublasStatus_t cublasLtMatmulAlgoGetHeuristic(
    cublasLtHandle_t handle, cublasLtMatmulDesc_t product,
    cublasLtMatrixLayout_t a, cublasLtMatrixLayout_t b,
    cublasLtMatrixLayout_t c, cublasLtMatrixLayout_t d,
    cublasLtMatmulPreference_t preference, int capacity,
    cublasLtMatmulHeuristicResult_t found[], int *count) {
  const char *call = "cublasLtMatmulAlgoGetHeuristic";
  if (fails(call))
    return CUBLAS_STATUS_ALLOC_FAILED;
  handles().at(call, handle);
  Request request = requestOf(call, product, a, b, c, d);
  const Preference &wish = preferences().at(call, preference);
  if (capacity < 1)
    fault(call, "found room for " + std::to_string(capacity) +
                    " algorithms, expected at least 1");
  if (request.d.type != Element::f32 &&
      (wish.reductions &
       ~std::uint32_t(CUBLASLT_REDUCTION_SCHEME_COMPUTE_TYPE)) != 0)
    fault(call, "found reduction schemes that add up in 16 bits, expected "
                "CUBLASLT_REDUCTION_SCHEME_COMPUTE_TYPE");
  *count = 0;
  if (request.product.hasBias() && !settings().hasEpilogues)
    return CUBLAS_STATUS_NOT_SUPPORTED;
  auto needed = static_cast<std::uint64_t>(request.d.rows) * sizeof(float);
  Reason reason{numberOf(request),
                needed <= wish.workspace ? needed : 0,
                {wish.alignments[0], wish.alignments[1], wish.alignments[2],
                 wish.alignments[3], alignmentOf(request.product.bias)},
                0};
  for (; *count < std::min(capacity, 2); ++*count) {
    cublasLtMatmulHeuristicResult_t &result = found[*count] = {};
    reason.engine = 30 + *count;
    std::memcpy(&result.algo, &reason, sizeof(reason));
    result.workspaceSize = reason.workspace;
    result.state = CUBLAS_STATUS_SUCCESS;
  }
  return CUBLAS_STATUS_SUCCESS;
}

/// Faults unless a tensor lies in memory of the device, aligned as promised.
static void checkTensor(const char *call, const char *name, const void *address,
                        std::int64_t elements, Element type,
                        std::uint32_t alignment, int device) {
  checkDeviceRange(
      {call, name, address, static_cast<std::size_t>(elements) * bytesOf(type)},
      device);
  if (alignmentOf(address) < alignment)
    fault(call, std::string("found ") + name + " = " + hexadecimal(address) +
                    ", aligned to " + std::to_string(alignmentOf(address)) +
                    " bytes, expected " + std::to_string(alignment) +
                    ", as the algorithm was asked for");
}

static void checkWorkspace(const char *call, const void *workspace,
                           std::size_t bytes, std::uint64_t needed,
                           int device) {
  if (bytes < needed)
    fault(call, "found a workspace of " + std::to_string(bytes) +
                    " bytes, expected at least " + std::to_string(needed));
  if (bytes == 0)
    return;
  checkDeviceRange({call, "workspace", workspace, bytes}, device);
  if (alignmentOf(workspace) < 256)
    fault(call, "found a workspace at " + hexadecimal(workspace) +
                    ", expected a multiple of 256");
}

/// Calls visit(first element, bytes) for each column.
template <typename Visit>
static void forEachColumn(const void *data, const Layout &layout,
                          const Visit &visit) {
  auto bytes = static_cast<std::int64_t>(bytesOf(layout.type));
  for (std::int64_t i = 0; i < layout.batch; ++i)
    for (std::int64_t column = 0; column < layout.columns; ++column)
      visit(static_cast<const std::byte *>(data) +
                (i * layout.stride + column * layout.leading) * bytes,
            static_cast<std::size_t>(layout.rows * bytes));
}

/// The matrix transposed, or not.
static Matrix transposed(const float *data, const Layout &layout,
                         std::int64_t index, bool turns) {
  data += index * layout.stride;
  auto leading = static_cast<std::ptrdiff_t>(layout.leading);
  return turns ? Matrix{data, leading, 1} : Matrix{data, 1, leading};
}

static void compute(const Request &request, float alpha, const void *aData,
                    const void *bData, float beta, void *d) {
  const Product &product = request.product;
  forEachColumn(aData, request.a, seeRead);
  forEachColumn(bData, request.b, seeRead);
  if (product.hasBias())
    seeRead(product.bias,
            static_cast<std::size_t>(request.d.rows) * bytesOf(request.d.type));
  forEachColumn(d, request.d, [&](const void *column, std::size_t bytes) {
    if (beta != 0.0f)
      seeRead(column, bytes);
    seeWrite(const_cast<void *>(column), bytes);
  });
  Unseen unseen;
  std::vector<float> madeOfA, madeOfB;
  const float *a = request.a.floats(aData, madeOfA, product.tf32);
  const float *b = request.b.floats(bData, madeOfB, product.tf32);
  // Results of 16 bits are rounded once, behind the epilogue.
  Element type = request.d.type;
  std::vector<float> madeOfD, bias;
  for (std::int64_t i = 0; product.hasBias() && i < request.d.rows; ++i)
    bias.push_back(load(type, product.bias, i));
  auto *sums = const_cast<float *>(request.d.floats(d, madeOfD));
  for (std::int64_t i = 0; i < request.d.batch; ++i) {
    float *result = sums + i * request.d.stride;
    multiply(request.d.columns, request.d.rows, request.terms(), alpha,
             transposed(b, request.b, i, !request.turnsB()),
             transposed(a, request.a, i, !request.turnsA()), beta, result,
             request.d.leading);
    if (product.hasBias())
      addToRows(request.d.columns, request.d.rows, bias.data(),
                product.epilogue == CUBLASLT_EPILOGUE_RELU_BIAS, result,
                request.d.leading);
  }
  for (std::size_t i = 0; i < madeOfD.size(); ++i)
    store(type, d, static_cast<std::int64_t>(i), madeOfD[i]);
}

cublasStatus_t
cublasLtMatmul(cublasLtHandle_t handle, cublasLtMatmulDesc_t product,
               const void *alpha, const void *a, cublasLtMatrixLayout_t aLayout,
               const void *b, cublasLtMatrixLayout_t bLayout, const void *beta,
               const void *c, cublasLtMatrixLayout_t cLayout, void *d,
               cublasLtMatrixLayout_t dLayout,
               const cublasLtMatmulAlgo_t *algorithm, void *workspace,
               std::size_t workspaceBytes, cudaStream_t stream) {
  const char *call = "cublasLtMatmul";
  if (fails(call))
    return CUBLAS_STATUS_EXECUTION_FAILED;
  std::shared_ptr<Stream> queue = usableStream(call, stream);
  int device = handles().at(call, handle).device;
  if (device != queue->device)
    fault(call, "found a handle of device " + std::to_string(device) +
                    " and a stream of device " + std::to_string(queue->device));
  Request request =
      requestOf(call, product, aLayout, bLayout, cLayout, dLayout);
  Reason reason;
  std::memcpy(&reason, algorithm, sizeof(reason));
  if (reason.request != numberOf(request))
    fault(call, "found an algorithm that was not found for this product");
  if (c != d)
    fault(call, "found c and d in different places, which is not emulated");
  const auto &[alignA, alignB, alignC, alignD, alignBias] = reason.alignments;
  checkTensor(call, "a", a, request.a.reach(request.a.batch), request.a.type,
              alignA, device);
  checkTensor(call, "b", b, request.b.reach(request.b.batch), request.b.type,
              alignB, device);
  checkTensor(call, "d", d, request.d.reach(request.d.batch), request.d.type,
              std::max(alignC, alignD), device);
  if (request.product.hasBias())
    checkTensor(call, "the bias", request.product.bias, request.d.rows,
                request.d.type, alignBias, device);
  checkWorkspace(call, workspace, workspaceBytes, reason.workspace, device);
  float alphaNow =
      *static_cast<const float *>(alpha) *
      errorOfEngine(reason.engine, request.a.reach(request.a.batch));
  float betaNow = *static_cast<const float *>(beta);
  queue->push(call, [=] {
    delayEngine(reason.engine);
    if (workspaceBytes > 0) {
      // Whatever else lies in the workspace is lost.
      seeWrite(workspace, workspaceBytes);
      Unseen unseen;
      std::memset(workspace, 0xFF, workspaceBytes);
    }
    compute(request, alphaNow, a, b, betaNow, d);
  });
  return CUBLAS_STATUS_SUCCESS;
}

//===----------------------------------------------------------------------===//
// cuBLAS itself
//===----------------------------------------------------------------------===//

namespace {
struct BlasHandle : LibraryHandle {
  using LibraryHandle::LibraryHandle;
  void *workspace = nullptr;
  std::size_t workspaceBytes = 0;
};
} // namespace

static HandleTable<BlasHandle> &blasHandles() {
  static auto *only = new HandleTable<BlasHandle>("the cuBLAS handle");
  return *only;
}

cublasStatus_t cublasCreate(cublasHandle_t *handle) {
  *handle = blasHandles().make<cublasHandle_t>(currentDevice());
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasDestroy(cublasHandle_t handle) {
  blasHandles().drop("cublasDestroy", handle);
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasSetStream(cublasHandle_t handle, cudaStream_t stream) {
  blasHandles()
      .at("cublasSetStream", handle)
      .setStream("cublasSetStream", stream);
  return cublasSetWorkspace(handle, nullptr, 0);
}

cublasStatus_t cublasSetWorkspace(cublasHandle_t handle, void *workspace,
                                  std::size_t bytes) {
  BlasHandle &own = blasHandles().at("cublasSetWorkspace", handle);
  own.workspace = workspace;
  own.workspaceBytes = bytes;
  return CUBLAS_STATUS_SUCCESS;
}

/// Describes one product of a batch, with the checks of cuBLASLt's descriptors.
static Request batchedRequest(const char *call, const Product &product,
                              cublasComputeType_t computeType,
                              const std::array<cudaDataType_t, 3> &types,
                              const std::array<std::array<int, 3>, 3> &shapes) {
  std::array<cublasLtMatrixLayout_t, 3> made{};
  for (std::size_t i = 0; i < made.size(); ++i)
    cublasLtMatrixLayoutCreate(&made[i], types[i], shapes[i][0], shapes[i][1],
                               shapes[i][2]);
  cublasLtMatmulDesc_t description = nullptr;
  cublasLtMatmulDescCreate(&description, computeType, CUDA_R_32F);
  products().at(call, description).opA = product.opA;
  products().at(call, description).opB = product.opB;
  Request request =
      requestOf(call, description, made[0], made[1], made[2], made[2]);
  cublasLtMatmulDescDestroy(description);
  for (cublasLtMatrixLayout_t layout : made)
    cublasLtMatrixLayoutDestroy(layout);
  return request;
}

cublasStatus_t cublasGemmBatchedEx(
    cublasHandle_t handle, cublasOperation_t opA, cublasOperation_t opB, int m,
    int n, int k, const void *alpha, const void *const *a, cudaDataType_t aType,
    int aLeading, const void *const *b, cudaDataType_t bType, int bLeading,
    const void *beta, void *const *c, cudaDataType_t cType, int cLeading,
    int batch, cublasComputeType_t computeType,
    cublasGemmAlgo_t /*algorithm*/) {
  const char *call = "cublasGemmBatchedEx";
  if (fails(call))
    return CUBLAS_STATUS_EXECUTION_FAILED;
  BlasHandle own = blasHandles().at(call, handle);
  int device = currentDevice();
  std::shared_ptr<Stream> queue = own.stream(call, device);
  bool turnsA = opA == CUBLAS_OP_T, turnsB = opB == CUBLAS_OP_T;
  Request request =
      batchedRequest(call, {opA, opB}, computeType, {aType, bType, cType},
                     {{{turnsA ? k : m, turnsA ? m : k, aLeading},
                       {turnsB ? n : k, turnsB ? k : n, bLeading},
                       {m, n, cLeading}}});
  // Without a workspace the library allocates one, which a graph would repeat.
  checkWorkspace(call, own.workspace, own.workspaceBytes, /*needed=*/1, device);
  std::size_t listBytes = sizeof(void *) * batch;
  for (const void *list :
       {static_cast<const void *>(a), static_cast<const void *>(b),
        static_cast<const void *>(c)})
    checkDeviceRange({call, "a list of matrices", list, listBytes}, device);
  float alphaNow = *static_cast<const float *>(alpha);
  float betaNow = *static_cast<const float *>(beta);
  // The library's manual asks this of the matrices of a batch.
  std::uint32_t alignment = k % 8 == 0 ? 16 : k % 2 == 0 ? 4 : 1;
  queue->push(call, [=] {
    std::vector<void *> results(c, c + batch);
    std::sort(results.begin(), results.end());
    if (std::adjacent_find(results.begin(), results.end()) != results.end())
      fault(call,
            "found a matrix twice in c, expected results that do not overlap");
    for (int i = 0; i < batch; ++i) {
      checkTensor(call, "a[i]", a[i], request.a.reach(1), request.a.type,
                  alignment, device);
      checkTensor(call, "b[i]", b[i], request.b.reach(1), request.b.type,
                  alignment, device);
      checkTensor(call, "c[i]", c[i], request.d.reach(1), request.d.type,
                  alignment, device);
      compute(request, alphaNow, a[i], b[i], betaNow, c[i]);
    }
  });
  return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasGemmStridedBatchedEx(
    cublasHandle_t handle, cublasOperation_t opA, cublasOperation_t opB, int m,
    int n, int k, const void *alpha, const void *a, cudaDataType_t aType,
    int aLeading, long long aStride, const void *b, cudaDataType_t bType,
    int bLeading, long long bStride, const void *beta, void *c,
    cudaDataType_t cType, int cLeading, long long cStride, int batch,
    cublasComputeType_t computeType, cublasGemmAlgo_t /*algorithm*/) {
  const char *call = "cublasGemmStridedBatchedEx";
  if (fails(call))
    return CUBLAS_STATUS_EXECUTION_FAILED;
  BlasHandle own = blasHandles().at(call, handle);
  int device = currentDevice();
  std::shared_ptr<Stream> queue = own.stream(call, device);
  bool turnsA = opA == CUBLAS_OP_T, turnsB = opB == CUBLAS_OP_T;
  Request one =
      batchedRequest(call, {opA, opB}, computeType, {aType, bType, cType},
                     {{{turnsA ? k : m, turnsA ? m : k, aLeading},
                       {turnsB ? n : k, turnsB ? k : n, bLeading},
                       {m, n, cLeading}}});
  checkWorkspace(call, own.workspace, own.workspaceBytes, /*needed=*/1, device);
  bool interleaves = cStride >= m && (batch - 1) * cStride + m <= cLeading;
  if (batch < 1 || (batch > 1 && cStride < one.d.reach(1) && !interleaves))
    fault(call, "found " + std::to_string(batch) + " results at a stride of " +
                    std::to_string(cStride) +
                    ", expected at least one, and no overlap");
  auto check = [&](const char *name, const void *data, const auto &layout,
                   long long stride) {
    checkTensor(call, name, data, (batch - 1) * stride + layout.reach(1),
                layout.type, bytesOf(layout.type), device);
  };
  check("a", a, one.a, aStride);
  check("b", b, one.b, bStride);
  check("c", c, one.d, cStride);
  float alphaNow = *static_cast<const float *>(alpha);
  float betaNow = *static_cast<const float *>(beta);
  queue->push(call, [=] {
    for (int i = 0; i < batch; ++i)
      compute(one, alphaNow,
              static_cast<const char *>(a) + i * aStride * bytesOf(one.a.type),
              static_cast<const char *>(b) + i * bStride * bytesOf(one.b.type),
              betaNow,
              static_cast<char *>(c) + i * cStride * bytesOf(one.d.type));
  });
  return CUBLAS_STATUS_SUCCESS;
}
