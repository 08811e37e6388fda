//===- Backend.cpp - cuDNN's graph API, emulated --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Backend.h"
#include "Memory.h"
#include "Mishaps.h"
#include "Settings.h"

#include <algorithm>

using namespace emulation;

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

BoundTensor::BoundTensor(const char *name, const BackendDescriptor &tensor,
                         const BackendDescriptor &operands)
    : dim(tensor.list(CUDNN_ATTR_TENSOR_DIMENSIONS)),
      stride(tensor.list(CUDNN_ATTR_TENSOR_STRIDES)) {
  const int stated = tensor.list<int>(CUDNN_ATTR_TENSOR_DATA_TYPE)[0];
  if (stated == CUDNN_DATA_HALF || stated == CUDNN_DATA_BFLOAT16)
    type = stated == CUDNN_DATA_HALF ? Element::f16 : Element::bf16;
  const auto uids = operands.list(CUDNN_ATTR_VARIANT_PACK_UNIQUE_IDS);
  auto uid = std::find(uids.begin(), uids.end(),
                       tensor.list(CUDNN_ATTR_TENSOR_UNIQUE_ID)[0]);
  if (uid == uids.end() || dim.size() != stride.size() ||
      *std::min_element(dim.begin(), dim.end()) < 1)
    fault(kBackendExecute,
          std::string("found ") + name +
              ", expected an address, and a positive size for each stride");
  data = operands.list<void *>(CUDNN_ATTR_VARIANT_PACK_DATA_POINTERS)
             .at(uid - uids.begin());
  std::int64_t elements = 1;
  for (std::size_t i = 0; i < dim.size(); ++i)
    elements += (dim[i] - 1) * stride[i];
  bytes = std::size_t(elements) * bytesOf(type);
  checkDeviceRange({kBackendExecute, name, data, bytes}, currentDevice());
  if (reinterpret_cast<std::uintptr_t>(data) %
          tensor.list(CUDNN_ATTR_TENSOR_BYTE_ALIGNMENT)[0] !=
      0)
    fault(kBackendExecute, std::string("found ") + name + " at " +
                               hexadecimal(data) +
                               ", expected its stated alignment");
}

/// Configurations and engines are copies of their heuristic.
static const BackendDescriptor &
operationOf(const BackendDescriptor &heuristic) {
  return heuristic.part(CUDNN_ATTR_ENGINEHEUR_OPERATION_GRAPH)
      .part(CUDNN_ATTR_OPERATIONGRAPH_OPS);
}

static bool isGrouped(const BackendDescriptor &operation) {
  return operation.type ==
         CUDNN_BACKEND_OPERATION_MOE_GROUPED_MATMUL_DESCRIPTOR;
}

static std::vector<BackendEngine>
enginesOf(const BackendDescriptor &heuristic) {
  const BackendDescriptor &operation = operationOf(heuristic);
  std::vector<BackendEngine> engines =
      isGrouped(operation) ? groupedEngines() : convolutionEngines(operation);
  if (!settings().hasDeterministicConvolution)
    for (BackendEngine &engine : engines)
      engine.notes.push_back(CUDNN_NUMERICAL_NOTE_NONDETERMINISTIC);
  return engines;
}

static BackendEngine engineOf(const BackendDescriptor &configuration) {
  return enginesOf(configuration).at(configuration.engine);
}

cudnnStatus_t
cudnnBackendCreateDescriptor(cudnnBackendDescriptorType_t type,
                             cudnnBackendDescriptor_t *descriptor) {
  *descriptor = BackendDescriptor::all().make<cudnnBackendDescriptor_t>(type);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t
cudnnBackendDestroyDescriptor(cudnnBackendDescriptor_t descriptor) {
  BackendDescriptor::all().drop("cudnnBackendDestroyDescriptor", descriptor);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnBackendSetAttribute(cudnnBackendDescriptor_t descriptor,
                                       cudnnBackendAttributeName_t name,
                                       cudnnBackendAttributeType_t type,
                                       std::int64_t count, const void *values) {
  const char *call = "cudnnBackendSetAttribute";
  BackendDescriptor &own = BackendDescriptor::all().at(call, descriptor);
  if (own.isFinal)
    fault(call, "found a finalized descriptor, expected one that may change");
  const bool isWord =
      type == CUDNN_TYPE_DATA_TYPE || type == CUDNN_TYPE_FLOAT ||
      type == CUDNN_TYPE_CONVOLUTION_MODE || type == CUDNN_TYPE_HEUR_MODE ||
      type == CUDNN_TYPE_MOE_GROUPED_MATMUL_MODE;
  const int size = type == CUDNN_TYPE_CHAR ? 1 : isWord ? 4 : 8;
  const auto *bytes = static_cast<const char *>(values);
  own.attributes[name].assign(bytes, bytes + count * size);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnBackendFinalize(cudnnBackendDescriptor_t descriptor) {
  const char *call = "cudnnBackendFinalize";
  if (fails(call))
    return CUDNN_STATUS_EXECUTION_FAILED;
  BackendDescriptor &own = BackendDescriptor::all().at(call, descriptor);
  if (own.type == CUDNN_BACKEND_EXECUTION_PLAN_DESCRIPTOR && fails("engines"))
    return CUDNN_STATUS_NOT_SUPPORTED_SUBLIBRARY_UNAVAILABLE;
  own.isFinal = true;
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnBackendGetAttribute(cudnnBackendDescriptor_t descriptor,
                                       cudnnBackendAttributeName_t name,
                                       cudnnBackendAttributeType_t /*type*/,
                                       std::int64_t room, std::int64_t *count,
                                       void *values) {
  const char *call = "cudnnBackendGetAttribute";
  const BackendDescriptor &own = BackendDescriptor::finalized(descriptor);
  auto copyTo = [&](std::int64_t i) -> BackendDescriptor & {
    return BackendDescriptor::all().at(call, static_cast<void **>(values)[i]) =
               own;
  };
  *count = std::min<std::int64_t>(room, 1);
  if (room == 0)
    return CUDNN_STATUS_SUCCESS;
  switch (name) {
  case CUDNN_ATTR_ENGINEHEUR_RESULTS:
    *count = std::min(room, std::int64_t(enginesOf(own).size()));
    for (std::int64_t i = 0; i < *count; ++i)
      copyTo(i).engine = std::size_t(i);
    break;
  case CUDNN_ATTR_ENGINECFG_ENGINE:
    copyTo(0);
    break;
  case CUDNN_ATTR_ENGINE_GLOBAL_INDEX:
    *static_cast<std::int64_t *>(values) = engineOf(own).index;
    break;
  case CUDNN_ATTR_ENGINE_NUMERICAL_NOTE: {
    const auto notes = engineOf(own).notes;
    *count = std::min(room, std::int64_t(notes.size()));
    std::copy_n(notes.begin(), *count,
                static_cast<cudnnBackendNumericalNote_t *>(values));
    break;
  }
  case CUDNN_ATTR_EXECUTION_PLAN_WORKSPACE_SIZE:
    *static_cast<std::int64_t *>(values) =
        engineOf(own.part(CUDNN_ATTR_EXECUTION_PLAN_ENGINE_CONFIG)).workspace;
    break;
  default:
    fault(call, "found attribute " + std::to_string(name) +
                    ", expected one that is emulated");
  }
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnBackendExecute(cudnnHandle_t handle,
                                  cudnnBackendDescriptor_t plan,
                                  cudnnBackendDescriptor_t operands) {
  if (fails(kBackendExecute))
    return CUDNN_STATUS_EXECUTION_FAILED;
  std::shared_ptr<Stream> stream =
      cudnnHandles()
          .at(kBackendExecute, handle)
          .stream(kBackendExecute, currentDevice());
  const BackendDescriptor &pack = BackendDescriptor::finalized(operands);
  const BackendDescriptor &configuration =
      BackendDescriptor::finalized(plan).part(
          CUDNN_ATTR_EXECUTION_PLAN_ENGINE_CONFIG);
  const BackendDescriptor &operation = operationOf(configuration);
  const BackendEngine engine = engineOf(configuration);
  for (cudnnBackendNumericalNote_t note : engine.notes)
    if (note != CUDNN_NUMERICAL_NOTE_TENSOR_CORE)
      fault(kBackendExecute,
            "found an engine with the numerical note " + std::to_string(note) +
                ": Winograd's rounding and sums in changing order are not "
                "emulated");
  const BackendWork work = isGrouped(operation)
                               ? groupedWork(operation, pack)
                               : convolutionWork(operation, engine, pack);
  void *workspace = pack.list<void *>(CUDNN_ATTR_VARIANT_PACK_WORKSPACE)[0];
  const auto bytes = std::size_t(engine.workspace);
  checkDeviceRange({kBackendExecute, "workspace", workspace, bytes},
                   stream->device);
  stream->push(work.name, [work, workspace, bytes] {
    // Whatever else lies in the workspace is lost.
    std::memset(workspace, 0xFF, bytes);
    work.run();
  });
  return CUDNN_STATUS_SUCCESS;
}
