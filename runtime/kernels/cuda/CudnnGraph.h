//===- CudnnGraph.h - One operation on cuDNN's graph API --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A graph of a single operation is described to cuDNN's C API, and needs no
// cudnn-frontend. Its engines are tried in the order of cuDNN's estimate,
// which is the same for every run on one kind of GPU.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_CUDNNGRAPH_H
#define PARTITA_KERNELS_CUDA_CUDNNGRAPH_H

#include "CudnnAttention.h"
#include "Libraries.h"

#include <algorithm>
#include <cudnn_graph.h>
#include <vector>

namespace partita::kernels {

class BackendObject {
public:
  explicit BackendObject(cudnnBackendDescriptorType_t type) {
    loadCudnnParts();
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

/// Describes a tensor at an address that is a multiple of kCudnnAlignment.
BackendObject describeTensor(std::int64_t uid, DType type, const Dims &shape,
                             const Dims &strides);

/// These rules restrict the choice of a cuDNN engine. Every engine must also
/// add in fp32 and in a fixed order.
struct EngineRules {
  enum class TensorCores { allowed, forbidden, required };
  TensorCores tensorCores = TensorCores::allowed;
  std::size_t mostWorkspace = SIZE_MAX;
  /// Whether the slow engines that take any shape are tried after the others.
  bool fallsBack = false;
  /// The engines with these global indices are not taken.
  Dims skipped = {};
  /// Whether engines that fail to build are an error, if no other is left.
  bool isLastResort = false;
};

class CudnnPlan {
public:
  /// Returns the plan of the first engine that keeps the rules, if there is
  /// one. Throws `Error` when cuDNN fails otherwise.
  static std::optional<CudnnPlan> make(const CudnnGpu &gpu,
                                       const BackendObject &operation,
                                       const EngineRules &rules = {});

  std::size_t workspaceBytes() const { return bytes; }
  bool usesTensorCores() const { return hasTensorCores; }

  std::int64_t engine() const { return index; }
  /// True if an engine before this one only needed too much workspace.
  bool lacksWorkspace() const { return isCramped; }

  /// Queues the operation. Its tensors have the identifiers 1, 2, and so on.
  void run(Stream &stream, const std::vector<const void *> &tensors,
           void *workspace) const;

private:
  BackendObject plan{CUDNN_BACKEND_EXECUTION_PLAN_DESCRIPTOR};
  std::size_t bytes = 0;
  std::int64_t index = 0;
  bool hasTensorCores = false, isCramped = false;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_CUDNNGRAPH_H
