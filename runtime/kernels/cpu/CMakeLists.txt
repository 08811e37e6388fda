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

set(sources
  Alignment.cpp
  Attention.cpp
  AttentionScores.cpp
  AvgPool.cpp
  CausalConv.cpp
  ChannelPool.cpp
  ConvLoops.cpp
  Convolution.cpp
  CopyBoxes.cpp
  CumSum.cpp
  Depthwise.cpp
  Dequantize.cpp
  Dft.cpp
  DropoutMask.cpp
  Gather.cpp
  GroupNorm.cpp
  KernelState.cpp
  LayerNorm.cpp
  LinearAttention.cpp
  LinearCrossEntropy.cpp
  LongConv.cpp
  Lrn.cpp
  Matmul.cpp
  MaxPool.cpp
  MergedGroups.cpp
  Movement.cpp
  NarrowConv.cpp
  Normalize.cpp
  NoteViolation.cpp
  OneDnn.cpp
  Pad.cpp
  PatchGrad.cpp
  Product.cpp
  Recurrent.cpp
  Reduce.cpp
  Remap.cpp
  Rotary.cpp
  RoutedMatmul.cpp
  Slice.cpp
  Softmax.cpp
  Tiles.cpp
  TopK.cpp
  Transpose.cpp
  Window.cpp
  Winograd.cpp)

# One library per vector width, so that an installation serves every CPU at full
# speed, whichever it was built on.
include(PartitaCpuLevel.cmake)
partita_cpu_level(ownLevel "${CMAKE_CURRENT_SOURCE_DIR}/../../include")
set(levels ${ownLevel})
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64" AND PARTITA_ALL_ARCHITECTURES AND
   NOT PARTITA_SANITIZE)
  set(levels baseline x86-64-v3 x86-64-v4)
endif()
set(PARTITA_CPU_LEVELS "${levels}" CACHE INTERNAL "")
set(PARTITA_CPU_LEVEL "${ownLevel}" CACHE INTERNAL "")

foreach(level IN LISTS levels)
  set(name PartitaKernelsCpu-${level})
  partita_add_runtime_library(${name} ${sources} LINK PartitaKernelSizes)
  if(NOT level STREQUAL ownLevel)
    set_target_properties(${name} PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
  endif()
  target_link_libraries(${name} PRIVATE DNNL::dnnl)
  target_include_directories(${name} SYSTEM PRIVATE third_party/pocketfft)

  # The loops are written for the vectoriser: -O3 whatever the build type, except
  # where someone wants to step through them.
  target_compile_options(${name} PRIVATE
    -fopenmp-simd
    -ffp-contract=fast
    -fno-math-errno
    -fno-trapping-math
    # Vectors never cross a call, so it does not matter how they would.
    -Wno-psabi
    # A loop that clang cannot vectorise is slower, not wrong.
    $<$<CXX_COMPILER_ID:Clang>:-Wno-pass-failed>
    $<$<NOT:$<CONFIG:Debug>>:-O3>
    $<$<NOT:$<STREQUAL:${level},baseline>>:-march=${level}>)

  # Threads inside a rank.
  if(OpenMP_CXX_FOUND)
    target_link_libraries(${name} PRIVATE OpenMP::OpenMP_CXX)
  endif()
endforeach()

# The package chooses again, for the program that finds it.
add_library(PartitaKernelsCpu INTERFACE)
target_link_libraries(PartitaKernelsCpu INTERFACE
  $<BUILD_INTERFACE:PartitaKernelsCpu-${ownLevel}>)
install(TARGETS PartitaKernelsCpu EXPORT PartitaRuntimeTargets)
