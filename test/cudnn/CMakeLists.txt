#===- CMakeLists.txt - the real cuDNN as a judge, without a GPU ----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

if(NOT TARGET PartitaKernelsCuda OR NOT PARTITA_CUDNN_FRONTEND_FOUND
   OR NOT TARGET PartitaEmulatedRuntime)
  return()
endif()

add_executable(cudnn-judge CudnnJudge.cpp)
target_link_libraries(cudnn-judge PRIVATE PartitaKernelsCuda)
target_include_directories(cudnn-judge SYSTEM PRIVATE
  "${PARTITA_CUDNN_INCLUDE_DIR}")

add_executable(emulated-cudnn-judge CudnnJudge.cpp)
target_link_libraries(emulated-cudnn-judge PRIVATE PartitaEmulatedRuntime)

set_target_properties(cudnn-judge emulated-cudnn-judge PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/../bin")

foreach(name IN ITEMS Conv Grouped)
  string(TOLOWER "${name}-judge" judge)
  add_executable(${judge} ${name}Judge.cpp)
  target_link_libraries(${judge} PRIVATE PartitaKernelsCuda)
  target_include_directories(${judge} SYSTEM PRIVATE
    "${PARTITA_CUDNN_INCLUDE_DIR}")
  set_target_properties(${judge} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/../bin")
endforeach()
