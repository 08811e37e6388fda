# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
# tools/bench instructions builds these two, and reads the kernels' code for an
# H100.
if(NOT TARGET PartitaKernelsCuda)
  return()
endif()
file(GLOB kernels CONFIGURE_DEPENDS
  "${PROJECT_SOURCE_DIR}/runtime/kernels/cuda/*.cu"
  "${PROJECT_SOURCE_DIR}/runtime/kernels/cuda/*.cpp")
list(FILTER kernels EXCLUDE REGEX
  "/(Attention|BlockSparse|Cudnn(Attention|InPlace|Pass|Ragged|Tiled))[^/]*$")
add_library(PartitaHopperKernels STATIC EXCLUDE_FROM_ALL ${kernels})
add_library(PartitaRecorder STATIC EXCLUDE_FROM_ALL Recorder.cpp)
set_target_properties(PartitaHopperKernels PROPERTIES
  CUDA_ARCHITECTURES 90-real CUDA_STANDARD 20 EXPORT_COMPILE_COMMANDS OFF)
foreach(name IN ITEMS PartitaHopperKernels PartitaRecorder)
  target_link_libraries(${name} PRIVATE PartitaDeviceCuda PartitaKernelSizes)
  target_include_directories(${name} SYSTEM PRIVATE
    "${PARTITA_CUDNN_INCLUDE_DIR}")
endforeach()
