//===- Grouped.cpp - cuDNN's grouped matmul, emulated ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// It follows the manual of cudnn-frontend, "MoE Grouped Matmul", in the mode
// NONE with explicit boundaries. The real library judges the graphs in
// test/cudnn.
//
//===----------------------------------------------------------------------===//

#include "Elements.h"
#include "Fault.h"
#include "Handles.h"
#include "Loops.h"
#include "Memory.h"
#include "Mishaps.h"
#include "Settings.h"
#include "cudnn_graph.h"

#include <algorithm>
#include <atomic>
#include <cstring>
#include <map>

using namespace emulation;

namespace {

constexpr char kBackendExecute[] = "cudnnBackendExecute";
constexpr std::int64_t kGroupedWorkspace = 128;

std::atomic<std::int64_t> multiplications{0};

struct BackendDescriptor {
  using Name = cudnnBackendAttributeName_t;

  std::map<Name, std::vector<char>> attributes;
  bool isFinal = false;

  static HandleTable<BackendDescriptor> &all() {
    static auto *only = new HandleTable<BackendDescriptor>("the descriptor");
    return *only;
  }
  static const BackendDescriptor &finalized(const void *handle) {
    const BackendDescriptor &found = all().at("cuDNN's graph API", handle);
    if (!found.isFinal)
      fault("cuDNN's graph API",
            "found a descriptor in use, expected cudnnBackendFinalize first");
    return found;
  }

  template <typename T = std::int64_t> std::vector<T> list(Name name) const {
    auto found = attributes.find(name);
    if (found == attributes.end() || found->second.size() < sizeof(T))
      fault("cuDNN's graph API", "found no attribute " + std::to_string(name) +
                                     ", expected it to be set");
    std::vector<T> values(found->second.size() / sizeof(T));
    std::memcpy(static_cast<void *>(values.data()), found->second.data(),
                values.size() * sizeof(T));
    return values;
  }
  const BackendDescriptor &part(Name name) const {
    return finalized(list<void *>(name)[0]);
  }
};

struct GroupedTensor {
  GroupedTensor(const char *name, const BackendDescriptor &tensor,
                const BackendDescriptor &operands, int device)
      : dim(tensor.list(CUDNN_ATTR_TENSOR_DIMENSIONS)),
        stride(tensor.list(CUDNN_ATTR_TENSOR_STRIDES)) {
    const int stated = tensor.list<int>(CUDNN_ATTR_TENSOR_DATA_TYPE)[0];
    if (stated == CUDNN_DATA_HALF || stated == CUDNN_DATA_BFLOAT16)
      type = stated == CUDNN_DATA_HALF ? Element::f16 : Element::bf16;
    const auto uids = operands.list(CUDNN_ATTR_VARIANT_PACK_UNIQUE_IDS);
    auto uid = std::find(uids.begin(), uids.end(),
                         tensor.list(CUDNN_ATTR_TENSOR_UNIQUE_ID)[0]);
    if (uid == uids.end() || dim.size() != 3 || stride.size() != 3)
      fault(kBackendExecute,
            std::string("found ") + name +
                ", expected an address and three dimensions for it");
    data = operands.list<void *>(CUDNN_ATTR_VARIANT_PACK_DATA_POINTERS)
               .at(uid - uids.begin());
    const std::size_t elements = at(dim[0] - 1, dim[1] - 1, dim[2] - 1) + 1;
    checkDeviceRange({kBackendExecute, name, data, elements * bytesOf(type)},
                     device);
    if (reinterpret_cast<std::uintptr_t>(data) %
            tensor.list(CUDNN_ATTR_TENSOR_BYTE_ALIGNMENT)[0] !=
        0)
      fault(kBackendExecute, std::string("found ") + name + " at " +
                                 hexadecimal(data) +
                                 ", expected its stated alignment");
  }

  std::int64_t at(std::int64_t matrix, std::int64_t row,
                  std::int64_t column) const {
    return matrix * stride[0] + row * stride[1] + column * stride[2];
  }
  std::vector<float> rows(std::int64_t matrix, std::int64_t begin,
                          std::int64_t end) const {
    std::vector<float> values;
    for (std::int64_t row = begin; row < end; ++row)
      for (std::int64_t column = 0; column < dim[2]; ++column)
        values.push_back(load(type, data, at(matrix, row, column)));
    return values;
  }

  std::vector<std::int64_t> dim, stride;
  Element type = Element::f32;
  void *data = nullptr;
};

struct GroupedCall {
  GroupedTensor x, w, offsets, y;

  void checkShapes() const {
    using Shape = std::vector<std::int64_t>;
    if (x.dim != Shape{1, y.dim[1], w.dim[1]} ||
        y.dim != Shape{1, x.dim[1], w.dim[2]} ||
        offsets.dim != Shape{w.dim[0] + 1, 1, 1} || x.type != w.type)
      fault(kBackendExecute,
            "found other tensors, expected tokens [1, R, K], weights [E, K, N] "
            "of their type, offsets [E + 1, 1, 1] and an output [1, R, N]");
  }

  /// The rows behind the last offset stay as they are.
  void run() const {
    const std::int64_t groups = w.dim[0], k = w.dim[1], n = w.dim[2];
    const auto *bounds = static_cast<const std::int32_t *>(offsets.data);
    if (bounds[0] != 0 || bounds[groups] > x.dim[1] ||
        !std::is_sorted(bounds, bounds + groups + 1))
      fault(kBackendExecute, "found other offsets, expected them to rise from "
                             "0 to at most the rows");
    for (std::int64_t g = 0; g < groups; ++g) {
      const std::int64_t m = bounds[g + 1] - bounds[g];
      if (m == 0)
        continue;
      std::vector<float> a = x.rows(0, bounds[g], bounds[g + 1]),
                         b = w.rows(g, 0, k), c(m * n);
      multiply(m, n, k, 1, {a.data(), k, 1}, {b.data(), n, 1}, 0, c.data(), n);
      for (std::int64_t i = 0; i < m * n; ++i)
        store(y.type, y.data, y.at(0, bounds[g] + i / n, i % n), c[i]);
      multiplications += m * n * k;
    }
  }
};

} // namespace

std::int64_t emulation::groupedMultiplications() { return multiplications; }

cudnnStatus_t
cudnnBackendCreateDescriptor(cudnnBackendDescriptorType_t /*type*/,
                             cudnnBackendDescriptor_t *descriptor) {
  *descriptor = BackendDescriptor::all().make<cudnnBackendDescriptor_t>();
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
  const bool isEnum = type == CUDNN_TYPE_DATA_TYPE ||
                      type == CUDNN_TYPE_HEUR_MODE ||
                      type == CUDNN_TYPE_MOE_GROUPED_MATMUL_MODE;
  const int size = type == CUDNN_TYPE_CHAR ? 1 : isEnum ? 4 : 8;
  const auto *bytes = static_cast<const char *>(values);
  own.attributes[name].assign(bytes, bytes + count * size);
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnBackendFinalize(cudnnBackendDescriptor_t descriptor) {
  BackendDescriptor::all().at("cudnnBackendFinalize", descriptor).isFinal =
      true;
  return CUDNN_STATUS_SUCCESS;
}

cudnnStatus_t cudnnBackendGetAttribute(cudnnBackendDescriptor_t descriptor,
                                       cudnnBackendAttributeName_t name,
                                       cudnnBackendAttributeType_t /*type*/,
                                       std::int64_t room, std::int64_t *count,
                                       void *values) {
  const char *call = "cudnnBackendGetAttribute";
  const BackendDescriptor &own = BackendDescriptor::finalized(descriptor);
  const bool hasEngine =
      settings().architecture >= 80 && settings().cudnnVersion >= 92800;
  *count = hasEngine ? 1 : 0;
  if (!hasEngine || room == 0)
    return CUDNN_STATUS_SUCCESS;
  switch (name) {
  // The only engine and its configuration are copies of the heuristic.
  case CUDNN_ATTR_ENGINEHEUR_RESULTS:
  case CUDNN_ATTR_ENGINECFG_ENGINE:
    BackendDescriptor::all().at(call, *static_cast<void **>(values)) = own;
    break;
  case CUDNN_ATTR_ENGINE_NUMERICAL_NOTE:
    *static_cast<cudnnBackendNumericalNote_t *>(values) =
        settings().hasDeterministicConvolution
            ? CUDNN_NUMERICAL_NOTE_TENSOR_CORE
            : CUDNN_NUMERICAL_NOTE_NONDETERMINISTIC;
    break;
  case CUDNN_ATTR_EXECUTION_PLAN_WORKSPACE_SIZE:
    *static_cast<std::int64_t *>(values) = kGroupedWorkspace;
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
  const int device = currentDevice();
  std::shared_ptr<Stream> stream = cudnnHandles()
                                       .at(kBackendExecute, handle)
                                       .stream(kBackendExecute, device);
  const BackendDescriptor &pack = BackendDescriptor::finalized(operands);
  const BackendDescriptor &operation =
      BackendDescriptor::finalized(plan)
          .part(CUDNN_ATTR_EXECUTION_PLAN_ENGINE_CONFIG)
          .part(CUDNN_ATTR_ENGINEHEUR_OPERATION_GRAPH)
          .part(CUDNN_ATTR_OPERATIONGRAPH_OPS);
  auto bind = [&](const char *name, cudnnBackendAttributeName_t role) {
    return GroupedTensor(name, operation.part(role), pack, device);
  };
  const GroupedCall call = {
      bind("Token", CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_TOKEN_DESC),
      bind("Weight", CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_WEIGHT_DESC),
      bind("FirstTokenOffset",
           CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_FIRST_TOKEN_OFFSET_DESC),
      bind("Output", CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_OUTPUT_DESC)};
  call.checkShapes();
  void *workspace = pack.list<void *>(CUDNN_ATTR_VARIANT_PACK_WORKSPACE)[0];
  checkDeviceRange({kBackendExecute, "workspace", workspace, kGroupedWorkspace},
                   device);
  stream->push(kBackendExecute, [call, workspace] {
    // Whatever else lies in the workspace is lost.
    std::memset(workspace, 0xFF, kGroupedWorkspace);
    call.run();
  });
  return CUDNN_STATUS_SUCCESS;
}
