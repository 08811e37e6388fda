//===- CudnnGraph.cpp - One operation on cuDNN's graph API ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CudnnGraph.h"

#include <numeric>

using namespace partita;
using namespace partita::kernels;

BackendObject kernels::describeTensor(std::int64_t uid, DType type,
                                      const Dims &shape, const Dims &strides) {
  cudnnDataType_t element = type == DType::f32    ? CUDNN_DATA_FLOAT
                            : type == DType::bf16 ? CUDNN_DATA_BFLOAT16
                            : type == DType::f16  ? CUDNN_DATA_HALF
                                                  : CUDNN_DATA_INT32;
  return BackendObject(CUDNN_BACKEND_TENSOR_DESCRIPTOR)
      .set(CUDNN_ATTR_TENSOR_UNIQUE_ID, CUDNN_TYPE_INT64, Dims{uid})
      .set(CUDNN_ATTR_TENSOR_DATA_TYPE, CUDNN_TYPE_DATA_TYPE,
           std::vector{element})
      .set(CUDNN_ATTR_TENSOR_DIMENSIONS, CUDNN_TYPE_INT64, shape)
      .set(CUDNN_ATTR_TENSOR_STRIDES, CUDNN_TYPE_INT64, strides)
      .set(CUDNN_ATTR_TENSOR_BYTE_ALIGNMENT, CUDNN_TYPE_INT64,
           Dims{kCudnnAlignment})
      .finalize();
}

/// Tells a heuristic or a plan of a GPU that is only described. A present one
/// is known by the graph's handle.
static void describeGpu([[maybe_unused]] BackendObject &to,
                        [[maybe_unused]] bool isPlan, const CudnnGpu &gpu) {
  if (gpu.device)
    return;
#if CUDNN_VERSION >= 91500
  const std::vector<char> json(gpu.properties.begin(), gpu.properties.end());
  to.set(
      isPlan ? CUDNN_ATTR_EXECUTION_PLAN_DEVICEPROP
             : CUDNN_ATTR_ENGINEHEUR_DEVICEPROP,
      BackendObject(CUDNN_BACKEND_DEVICEPROP_DESCRIPTOR)
          .set(CUDNN_ATTR_DEVICEPROP_JSON_REPRESENTATION, CUDNN_TYPE_CHAR, json)
          .finalize());
#endif
}

/// True if cuDNN says that it cannot do this, and nothing worse. Such statuses
/// lie between 3000 and 3999, but so do those of a faulty installation.
static bool isUnsupported(cudnnStatus_t status) {
  return int(status) / 1000 == 3 && !blamesInstallation(status);
}

static bool finalizeIfSupported(const BackendObject &object) {
  cudnnStatus_t status = cudnnBackendFinalize(object.get());
  if (isUnsupported(status))
    return false;
  cuda::check(status, "cudnnBackendFinalize");
  return true;
}

/// Returns the configurations of engines, the fastest first.
static std::vector<BackendObject> enginesFor(const CudnnGpu &gpu,
                                             const BackendObject &graph,
                                             cudnnBackendHeurMode_t mode) {
  constexpr std::size_t kMostEngines = 64;
  BackendObject heuristic(CUDNN_BACKEND_ENGINEHEUR_DESCRIPTOR);
  describeGpu(heuristic, /*isPlan=*/false, gpu);
  heuristic.set(CUDNN_ATTR_ENGINEHEUR_OPERATION_GRAPH, graph)
      .set(CUDNN_ATTR_ENGINEHEUR_MODE, CUDNN_TYPE_HEUR_MODE, std::vector{mode});
  if (!finalizeIfSupported(heuristic))
    return {};
  return heuristic.readObjects(CUDNN_ATTR_ENGINEHEUR_RESULTS,
                               CUDNN_BACKEND_ENGINECFG_DESCRIPTOR,
                               kMostEngines);
}

static std::vector<cudnnBackendNumericalNote_t>
notesOf(const BackendObject &engine) {
  return engine.read(CUDNN_ATTR_ENGINE_NUMERICAL_NOTE,
                     CUDNN_TYPE_NUMERICAL_NOTE,
                     std::vector<cudnnBackendNumericalNote_t>(
                         CUDNN_NUMERICAL_NOTE_TYPE_COUNT));
}

/// Winograd's rounding errors grow with its tiles, and ranks with other shapes
/// would get other tiles.
static bool spoilsResults(cudnnBackendNumericalNote_t note) {
  return note == CUDNN_NUMERICAL_NOTE_NONDETERMINISTIC ||
         note == CUDNN_NUMERICAL_NOTE_REDUCED_PRECISION_REDUCTION ||
         note == CUDNN_NUMERICAL_NOTE_DOWN_CONVERT_INPUTS ||
         note == CUDNN_NUMERICAL_NOTE_WINOGRAD;
}

std::optional<CudnnPlan> CudnnPlan::make(const CudnnGpu &gpu,
                                         const BackendObject &operation,
                                         const EngineRules &rules) {
  using TensorCores = EngineRules::TensorCores;
  BackendObject graph(CUDNN_BACKEND_OPERATIONGRAPH_DESCRIPTOR);
  if (gpu.device)
    graph.set(CUDNN_ATTR_OPERATIONGRAPH_HANDLE, CUDNN_TYPE_HANDLE,
              std::vector{prepareCudnn(*gpu.device)});
  if (!finalizeIfSupported(graph.set(CUDNN_ATTR_OPERATIONGRAPH_OPS, operation)))
    return std::nullopt;
  bool isCramped = false;
  cudnnStatus_t failure = CUDNN_STATUS_SUCCESS;
  for (auto mode : {CUDNN_HEUR_MODE_A, CUDNN_HEUR_MODE_FALLBACK}) {
    for (const BackendObject &configuration : enginesFor(gpu, graph, mode)) {
      const BackendObject engine =
          configuration
              .readObjects(CUDNN_ATTR_ENGINECFG_ENGINE,
                           CUDNN_BACKEND_ENGINE_DESCRIPTOR, 1)
              .at(0);
      const auto notes = notesOf(engine);
      CudnnPlan made;
      made.isCramped = isCramped;
      made.index =
          engine.read(CUDNN_ATTR_ENGINE_GLOBAL_INDEX, CUDNN_TYPE_INT64, Dims(1))
              .at(0);
      made.hasTensorCores = std::count(notes.begin(), notes.end(),
                                       CUDNN_NUMERICAL_NOTE_TENSOR_CORE) > 0;
      if (std::any_of(notes.begin(), notes.end(), spoilsResults) ||
          std::count(rules.skipped.begin(), rules.skipped.end(), made.index) >
              0 ||
          rules.tensorCores == (made.hasTensorCores ? TensorCores::forbidden
                                                    : TensorCores::required))
        continue;
      made.plan.set(CUDNN_ATTR_EXECUTION_PLAN_ENGINE_CONFIG, configuration);
      describeGpu(made.plan, /*isPlan=*/true, gpu);
      if (!gpu.compiles)
        return made;
      // An engine may fail to compile its kernel although the next one works.
      if (cudnnStatus_t status = cudnnBackendFinalize(made.plan.get())) {
        failure = isUnsupported(status) ? failure : status;
        continue;
      }
      made.bytes = made.plan
                       .read(CUDNN_ATTR_EXECUTION_PLAN_WORKSPACE_SIZE,
                             CUDNN_TYPE_INT64, Dims(1))
                       .at(0);
      if (made.bytes <= rules.mostWorkspace)
        return made;
      isCramped = true;
    }
    if (!rules.fallsBack)
      break;
  }
  if (rules.isLastResort)
    cuda::check(failure, "cudnnBackendFinalize");
  return std::nullopt;
}

void CudnnPlan::run(Stream &stream, const std::vector<const void *> &tensors,
                    void *workspace) const {
  cuda::queue(stream, [&] {
    Dims uids(tensors.size());
    std::iota(uids.begin(), uids.end(), 1);
    BackendObject operands(CUDNN_BACKEND_VARIANT_PACK_DESCRIPTOR);
    operands.set(CUDNN_ATTR_VARIANT_PACK_UNIQUE_IDS, CUDNN_TYPE_INT64, uids)
        .set(CUDNN_ATTR_VARIANT_PACK_DATA_POINTERS, CUDNN_TYPE_VOID_PTR,
             tensors)
        .set(CUDNN_ATTR_VARIANT_PACK_WORKSPACE, CUDNN_TYPE_VOID_PTR,
             std::vector{workspace})
        .finalize();
    PARTITA_CHECK(
        cudnnBackendExecute(cudnnOf(stream), plan.get(), operands.get()));
  });
}
