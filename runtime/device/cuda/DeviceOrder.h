//===- DeviceOrder.h - Which GPU a rank gets --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DEVICE_CUDA_DEVICEORDER_H
#define PARTITA_RUNTIME_DEVICE_CUDA_DEVICEORDER_H

#include <algorithm>
#include <cuda_runtime.h>
#include <string>
#include <vector>

namespace partita::cuda {

/// Returns a note that lists a host's GPUs in the order in which ranks get
/// them, or "" if they are all alike. CUDA numbers GPUs fastest first and
/// nvidia-smi by bus, so a machine file written by hand may have another order.
inline std::string deviceOrderNote(const std::vector<cudaDeviceProp> &gpus) {
  auto differ = [](const cudaDeviceProp &a, const cudaDeviceProp &b) {
    return a.totalGlobalMem != b.totalGlobalMem ||
           a.multiProcessorCount != b.multiProcessorCount;
  };
  if (std::adjacent_find(gpus.begin(), gpus.end(), differ) == gpus.end())
    return "";
  std::string names;
  for (const cudaDeviceProp &gpu : gpus)
    names += (names.empty() ? "" : ", ") + std::string(gpu.name);
  return "ranks get this host's GPUs fastest first (" + names +
         "); if the machine file follows nvidia-smi, set "
         "CUDA_DEVICE_ORDER=PCI_BUS_ID";
}

} // namespace partita::cuda

#endif // PARTITA_RUNTIME_DEVICE_CUDA_DEVICEORDER_H
