//===- CudnnParts.cpp - the libraries that make up cuDNN ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Libraries.h"

#include <dlfcn.h>
#include <filesystem>
#include <mutex>

using namespace partita;

void kernels::loadCudnnParts() {
  static std::once_flag once;
  std::call_once(once, [] {
    Dl_info cudnn{};
    if (!dladdr(dlsym(RTLD_DEFAULT, "cudnnGetVersion"), &cudnn))
      return;
    const std::filesystem::path folder =
        std::filesystem::path(cudnn.dli_fname).parent_path();
    // The loader searches no path for a name that it has loaded already. Not
    // every version has all parts, and cuDNN reports those that it misses.
    for (const char *part :
         {"graph", "engines_precompiled", "engines_runtime_compiled",
          "engines_tensor_ir", "heuristic", "ext"})
      dlopen((folder / ("libcudnn_" + std::string(part) + ".so.9")).c_str(),
             RTLD_LAZY);
  });
}

bool kernels::blamesInstallation(cudnnStatus_t status) {
  // Older headers lack some of the names, so these are the numbers.
  constexpr int kVersionMismatch = 1002, kLoadingFailed = 1008,
                kUnfitDriver = 3005, kUnfitRuntime = 3006,
                kMissingPrerequisite = 3008, kMissingPart = 3009;
  for (int each : {kVersionMismatch, kLoadingFailed, kUnfitDriver,
                   kUnfitRuntime, kMissingPrerequisite, kMissingPart})
    if (int(status) == each)
      return true;
  return false;
}
