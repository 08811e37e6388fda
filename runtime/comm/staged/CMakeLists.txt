#===- CMakeLists.txt - the host's channels for GPUs -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

if(NOT PARTITA_CUDA_FOUND)
  return()
endif()

partita_add_runtime_library(PartitaCommStaged StagedCommunicator.cpp
  LINK PartitaDeviceCuda PartitaCommGroup)
