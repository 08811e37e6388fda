//===- Backend.h - cuDNN's graph API, emulated ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Graphs have one operation: a convolution or a grouped matmul. The real
// library judges them in test/cudnn.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_BACKEND_H
#define PARTITA_TEST_EMULATION_BACKEND_H

#include "Elements.h"
#include "Handles.h"
#include "cudnn_graph.h"

#include <cstring>
#include <functional>

namespace emulation {

inline constexpr char kBackendExecute[] = "cudnnBackendExecute";

struct BackendDescriptor {
  using Name = cudnnBackendAttributeName_t;

  std::map<Name, std::vector<char>> attributes;
  cudnnBackendDescriptorType_t type;
  bool isFinal = false;
  /// If this describes an engine or its configuration, this is that engine's
  /// index in the list for its operation.
  std::size_t engine = 0;

  explicit BackendDescriptor(cudnnBackendDescriptorType_t type) : type(type) {}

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

struct BackendEngine {
  std::vector<cudnnBackendNumericalNote_t> notes;
  std::int64_t workspace = 0, index = 1;
};

/// A tensor of an operation with its address, which has been checked.
struct BoundTensor {
  BoundTensor(const char *name, const BackendDescriptor &tensor,
              const BackendDescriptor &operands);

  std::vector<std::int64_t> dim, stride;
  Element type = Element::f32;
  void *data = nullptr;
  std::size_t bytes = 0;
};

/// Executing a plan queues this work. PARTITA_EMULATION_DROP selects it by its
/// name.
struct BackendWork {
  const char *name;
  std::function<void()> run;
};

std::vector<BackendEngine> convolutionEngines(const BackendDescriptor &conv);
BackendWork convolutionWork(const BackendDescriptor &conv,
                            const BackendEngine &engine,
                            const BackendDescriptor &operands);

std::vector<BackendEngine> groupedEngines();
BackendWork groupedWork(const BackendDescriptor &operation,
                        const BackendDescriptor &operands);

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_BACKEND_H
