//===- GroupedCudnn.cpp - cuDNN's grouped matmul --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The graph has a single operation, so it is described to cuDNN's C API and
// needs no cudnn-frontend.
//
//===----------------------------------------------------------------------===//

#include "GroupedMatmul.h"
#include "Libraries.h"
#include "RoutedTiles.h"

#include <algorithm>
#include <cudnn_graph.h>
#include <map>
#include <vector>

using namespace partita;
using namespace partita::kernels;

#if CUDNN_VERSION < 91500

std::shared_ptr<const GroupedMatmul>
kernels::cudnnGrouped(const CudnnGpu &, const GroupedSizes &,
                      std::string &obstacle) {
  obstacle = "Partita was built with the headers of a cuDNN before 9.15; build "
             "it with 9.28 or newer";
  return nullptr;
}

#else

namespace {

class BackendObject {
public:
  explicit BackendObject(cudnnBackendDescriptorType_t type) {
    cudnnBackendDescriptor_t made = nullptr;
    PARTITA_CHECK(cudnnBackendCreateDescriptor(type, &made));
    descriptor.reset(made, cudnnBackendDestroyDescriptor);
  }

  cudnnBackendDescriptor_t get() const { return descriptor.get(); }

  template <typename T>
  BackendObject &set(cudnnBackendAttributeName_t name,
                     cudnnBackendAttributeType_t type,
                     const std::vector<T> &values) {
    PARTITA_CHECK(cudnnBackendSetAttribute(
        get(), name, type, std::int64_t(values.size()), values.data()));
    return *this;
  }
  BackendObject &set(cudnnBackendAttributeName_t name,
                     const BackendObject &part) {
    parts.push_back(part);
    return set(name, CUDNN_TYPE_BACKEND_DESCRIPTOR, std::vector{part.get()});
  }
  BackendObject &finalize() {
    PARTITA_CHECK(cudnnBackendFinalize(get()));
    return *this;
  }

  /// Returns as many values of an attribute as `values` has room for.
  template <typename T>
  std::vector<T> read(cudnnBackendAttributeName_t name,
                      cudnnBackendAttributeType_t type,
                      std::vector<T> values) const {
    std::int64_t count = 0;
    PARTITA_CHECK(cudnnBackendGetAttribute(
        get(), name, type, std::int64_t(values.size()), &count, values.data()));
    values.resize(std::min(values.size(), std::size_t(count)));
    return values;
  }
  std::vector<BackendObject> readObjects(cudnnBackendAttributeName_t name,
                                         cudnnBackendDescriptorType_t type,
                                         std::size_t most) const {
    std::vector<BackendObject> objects;
    std::vector<cudnnBackendDescriptor_t> room(most);
    for (cudnnBackendDescriptor_t &each : room) {
      each = objects.emplace_back(type).get();
      objects.back().parts.push_back(*this);
    }
    auto count =
        std::ptrdiff_t(read(name, CUDNN_TYPE_BACKEND_DESCRIPTOR, room).size());
    objects.erase(objects.begin() + count, objects.end());
    return objects;
  }

private:
  /// The objects that this one was made from must outlive it.
  std::vector<BackendObject> parts;
  std::shared_ptr<void> descriptor;
};

enum GroupedUid : std::int64_t {
  kRowsUid = 1,
  kMatricesUid,
  kOffsetsUid,
  kResultUid
};

BackendObject describeTensor(GroupedUid uid, cudnnDataType_t type,
                             const Dims &shape, bool isTransposed = false) {
  const Dims strides = {shape[1] * shape[2], isTransposed ? 1 : shape[2],
                        isTransposed ? shape[1] : 1};
  return BackendObject(CUDNN_BACKEND_TENSOR_DESCRIPTOR)
      .set(CUDNN_ATTR_TENSOR_UNIQUE_ID, CUDNN_TYPE_INT64, Dims{uid})
      .set(CUDNN_ATTR_TENSOR_DATA_TYPE, CUDNN_TYPE_DATA_TYPE, std::vector{type})
      .set(CUDNN_ATTR_TENSOR_DIMENSIONS, CUDNN_TYPE_INT64, shape)
      .set(CUDNN_ATTR_TENSOR_STRIDES, CUDNN_TYPE_INT64, strides)
      .set(CUDNN_ATTR_TENSOR_BYTE_ALIGNMENT, CUDNN_TYPE_INT64,
           Dims{kCudnnAlignment})
      .finalize();
}

BackendObject describeGrouped(const GroupedSizes &s) {
  auto typeOf = [](DType type) {
    return type == DType::f32    ? CUDNN_DATA_FLOAT
           : type == DType::bf16 ? CUDNN_DATA_BFLOAT16
                                 : CUDNN_DATA_HALF;
  };
  return BackendObject(CUDNN_BACKEND_OPERATION_MOE_GROUPED_MATMUL_DESCRIPTOR)
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_MODE,
           CUDNN_TYPE_MOE_GROUPED_MATMUL_MODE,
           std::vector{CUDNN_MOE_GROUPED_MATMUL_MODE_NONE})
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_MATH_PREC,
           CUDNN_TYPE_DATA_TYPE, std::vector{CUDNN_DATA_FLOAT})
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_TOKEN_DESC,
           describeTensor(kRowsUid, typeOf(s.factors), {1, s.rows, s.k}))
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_WEIGHT_DESC,
           describeTensor(kMatricesUid, typeOf(s.factors), {s.groups, s.k, s.n},
                          s.transW))
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_FIRST_TOKEN_OFFSET_DESC,
           describeTensor(kOffsetsUid, CUDNN_DATA_INT32, {s.groups + 1, 1, 1}))
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_OUTPUT_DESC,
           describeTensor(kResultUid, typeOf(s.result), {1, s.rows, s.n}))
      .finalize();
}

/// Tells an object of a GPU that is only described. A present one is known by
/// the graph's handle.
void describeGpu(BackendObject &to, cudnnBackendAttributeName_t name,
                 const CudnnGpu &gpu) {
  if (gpu.device)
    return;
  const std::vector<char> json(gpu.properties.begin(), gpu.properties.end());
  to.set(name, BackendObject(CUDNN_BACKEND_DEVICEPROP_DESCRIPTOR)
                   .set(CUDNN_ATTR_DEVICEPROP_JSON_REPRESENTATION,
                        CUDNN_TYPE_CHAR, json)
                   .finalize());
}

/// Whether an engine adds in fp32, and in the same order in every run.
bool addsReproducibly(const BackendObject &configuration) {
  const auto notes =
      configuration
          .readObjects(CUDNN_ATTR_ENGINECFG_ENGINE,
                       CUDNN_BACKEND_ENGINE_DESCRIPTOR, 1)
          .at(0)
          .read(CUDNN_ATTR_ENGINE_NUMERICAL_NOTE, CUDNN_TYPE_NUMERICAL_NOTE,
                std::vector<cudnnBackendNumericalNote_t>(
                    CUDNN_NUMERICAL_NOTE_TYPE_COUNT));
  return std::none_of(notes.begin(), notes.end(), [](auto note) {
    return note == CUDNN_NUMERICAL_NOTE_NONDETERMINISTIC ||
           note == CUDNN_NUMERICAL_NOTE_REDUCED_PRECISION_REDUCTION;
  });
}

/// Returns the plan of the first such engine that builds, or throws `Error`.
BackendObject planGrouped(const CudnnGpu &gpu, const GroupedSizes &sizes) {
  constexpr std::size_t kMostEngines = 16;
  BackendObject graph(CUDNN_BACKEND_OPERATIONGRAPH_DESCRIPTOR);
  if (gpu.device)
    graph.set(CUDNN_ATTR_OPERATIONGRAPH_HANDLE, CUDNN_TYPE_HANDLE,
              std::vector{prepareCudnn(*gpu.device)});
  graph.set(CUDNN_ATTR_OPERATIONGRAPH_OPS, describeGrouped(sizes)).finalize();
  BackendObject heuristic(CUDNN_BACKEND_ENGINEHEUR_DESCRIPTOR);
  describeGpu(heuristic, CUDNN_ATTR_ENGINEHEUR_DEVICEPROP, gpu);
  heuristic.set(CUDNN_ATTR_ENGINEHEUR_OPERATION_GRAPH, graph)
      .set(CUDNN_ATTR_ENGINEHEUR_MODE, CUDNN_TYPE_HEUR_MODE,
           std::vector{CUDNN_HEUR_MODE_A})
      .finalize();
  for (const BackendObject &configuration : heuristic.readObjects(
           CUDNN_ATTR_ENGINEHEUR_RESULTS, CUDNN_BACKEND_ENGINECFG_DESCRIPTOR,
           kMostEngines)) {
    if (!addsReproducibly(configuration))
      continue;
    BackendObject plan(CUDNN_BACKEND_EXECUTION_PLAN_DESCRIPTOR);
    plan.set(CUDNN_ATTR_EXECUTION_PLAN_ENGINE_CONFIG, configuration);
    describeGpu(plan, CUDNN_ATTR_EXECUTION_PLAN_DEVICEPROP, gpu);
    if (!gpu.compiles ||
        cudnnBackendFinalize(plan.get()) == CUDNN_STATUS_SUCCESS)
      return plan;
  }
  throw Error("cuDNN has no reproducible engine for it; CUDNN_LOGLEVEL_DBG=2 "
              "CUDNN_LOGDEST_DBG=stderr makes the library tell more");
}

class CudnnGrouped final : public GroupedMatmul {
public:
  CudnnGrouped(const CudnnGpu &gpu, const GroupedSizes &sizes)
      : plan(planGrouped(gpu, sizes)) {
    if (gpu.compiles)
      bytes = plan.read(CUDNN_ATTR_EXECUTION_PLAN_WORKSPACE_SIZE,
                        CUDNN_TYPE_INT64, Dims(1))
                  .at(0);
  }

  std::size_t workspaceBytes() const override { return bytes; }

  void run(Stream &stream, const void *x, const void *w, const int *offsets,
           void *y, void *workspace) const override {
    cuda::queue(stream, [&] {
      BackendObject operands(CUDNN_BACKEND_VARIANT_PACK_DESCRIPTOR);
      operands
          .set(CUDNN_ATTR_VARIANT_PACK_UNIQUE_IDS, CUDNN_TYPE_INT64,
               Dims{kRowsUid, kMatricesUid, kOffsetsUid, kResultUid})
          .set(CUDNN_ATTR_VARIANT_PACK_DATA_POINTERS, CUDNN_TYPE_VOID_PTR,
               std::vector<const void *>{x, w, offsets, y})
          .set(CUDNN_ATTR_VARIANT_PACK_WORKSPACE, CUDNN_TYPE_VOID_PTR,
               std::vector{workspace})
          .finalize();
      PARTITA_CHECK(
          cudnnBackendExecute(cudnnOf(stream), plan.get(), operands.get()));
    });
  }

private:
  BackendObject plan;
  std::size_t bytes = 0;
};

} // namespace

std::shared_ptr<const GroupedMatmul>
kernels::cudnnGrouped(const CudnnGpu &gpu, const GroupedSizes &sizes,
                      std::string &obstacle) {
  if (std::size_t version = gpu.platform.version;
      version < kFirstGroupedCudnn) {
    obstacle = "found cuDNN " + std::to_string(version / 10000) + "." +
               std::to_string(version / 100 % 100) + "; install 9.28 or newer";
    return nullptr;
  }
  // cuDNN compiles a kernel for each plan, so layers of one shape share theirs.
  thread_local std::map<std::pair<Device *, Dims>,
                        std::weak_ptr<const GroupedMatmul>>
      known;
  auto &entry =
      known[{gpu.device,
             {gpu.platform.architecture, sizes.groups, sizes.rows, sizes.k,
              sizes.n, sizes.transW, int(sizes.factors), int(sizes.result)}}];
  std::shared_ptr<const GroupedMatmul> made = entry.lock();
  try {
    if (!made)
      entry = made = std::make_shared<CudnnGrouped>(gpu, sizes);
  } catch (const Error &refusal) {
    obstacle = refusal.what();
  }
  return made;
}

#endif // CUDNN_VERSION
