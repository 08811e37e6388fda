#===- CMakeLists.txt - kernels for cpus, by oneDNN and loops -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

# Debian 12 has oneDNN 2.x, Debian 13 has 3.x; OneDnn.cpp knows both.
find_package(dnnl CONFIG)
if(NOT dnnl_FOUND)
  message(FATAL_ERROR
    "oneDNN not found: install libdnnl-dev, or point dnnl_DIR at "
    "lib/cmake/dnnl of an installation")
endif()

set(PARTITA_CPU_ARCH "native" CACHE STRING
  "Processor the cpu kernels are compiled for (-march); programs for a mixed \
cluster need the oldest of its processors, e.g. x86-64-v3")

partita_add_runtime_library(PartitaKernelsCpu
  AvgPool.cpp
  ConvLoops.cpp
  Convolution.cpp
  CopyBoxes.cpp
  CumSum.cpp
  DropoutMask.cpp
  Gather.cpp
  KernelState.cpp
  Lrn.cpp
  Matmul.cpp
  MaxPool.cpp
  Movement.cpp
  NarrowConv.cpp
  Normalize.cpp
  OneDnn.cpp
  Pad.cpp
  Reduce.cpp
  Slice.cpp
  Softmax.cpp
  TopK.cpp
  Transpose.cpp
  Window.cpp
  LINK PartitaKernelSizes)
target_link_libraries(PartitaKernelsCpu PRIVATE DNNL::dnnl)

# The loops are written for the vectoriser: -O3 whatever the build type, except
# where someone wants to step through them.
target_compile_options(PartitaKernelsCpu PRIVATE
  -fopenmp-simd
  -ffp-contract=fast
  -fno-math-errno
  -fno-trapping-math
  # Vectors never cross a call, so it does not matter how they would.
  -Wno-psabi
  # A loop that clang cannot vectorise is slower, not wrong.
  $<$<CXX_COMPILER_ID:Clang>:-Wno-pass-failed>
  $<$<NOT:$<CONFIG:Debug>>:-O3>
  $<$<BOOL:${PARTITA_CPU_ARCH}>:-march=${PARTITA_CPU_ARCH}>)

# Threads inside a rank.
if(OpenMP_CXX_FOUND)
  target_link_libraries(PartitaKernelsCpu PRIVATE OpenMP::OpenMP_CXX)
endif()
