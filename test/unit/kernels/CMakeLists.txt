#===- CMakeLists.txt - tests of the kernels ------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

find_package(dnnl CONFIG REQUIRED)

partita_add_unit_test(PartitaKernelTests
  AlignmentTest.cpp
  AttentionTest.cpp
  ConvTest.cpp
  CopyBoxesTest.cpp
  DftTest.cpp
  ElementsTest.cpp
  FusedTest.cpp
  GatherTest.cpp
  GroupNormTest.cpp
  IndexingTest.cpp
  LinearAttentionTest.cpp
  MovementTest.cpp
  NormalizeTest.cpp
  OneDnnTest.cpp
  PackedWeightsTest.cpp
  PoolTest.cpp
  RecurrentTest.cpp
  RemapTest.cpp
  RoutedTest.cpp
  SoftmaxTest.cpp
  ThreadsTest.cpp
  VectorMathTest.cpp
  RUNTIME
  LINK PartitaKernelsCpu DNNL::dnnl)

# As the kernels themselves, see runtime/CMakeLists.txt.
if(TARGET PartitaKernelTests AND NOT PARTITA_SANITIZE STREQUAL "thread")
  find_package(OpenMP COMPONENTS CXX)
  if(OpenMP_CXX_FOUND)
    target_link_libraries(PartitaKernelTests PRIVATE OpenMP::OpenMP_CXX)
  endif()
endif()
