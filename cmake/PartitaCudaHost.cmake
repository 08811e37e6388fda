#===- PartitaCudaHost.cmake - the C++ compiler behind nvcc --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# nvcc refuses a GCC that is newer than itself: CUDA 13.0 takes up to GCC 15.
# So .cu files may need an older GCC than the rest, which GCC 16 then links.
# Partita's build and the CMake files of emitted programs both use this file.
#
#===----------------------------------------------------------------------===#

function(partita_nvcc_takes result compiler)
  execute_process(
    COMMAND "${CMAKE_CUDA_COMPILER}" -ccbin "${compiler}" -std=c++20 -E -x cu
      /dev/null
    RESULT_VARIABLE refused OUTPUT_QUIET ERROR_QUIET)
  if(refused)
    set(${result} FALSE PARENT_SCOPE)
  endif()
endfunction()

# Finds nvcc and a GCC that it takes: the user's choice, else the newest.
function(partita_find_cuda_compilers)
  find_program(CMAKE_CUDA_COMPILER NAMES $ENV{CUDACXX} nvcc
    PATHS "$ENV{CUDA_HOME}/bin" "$ENV{CUDA_PATH}/bin" /usr/local/cuda/bin)
  if(NOT CMAKE_CUDA_COMPILER)
    return()
  endif()
  set(names $ENV{CUDAHOSTCXX} "${CMAKE_CXX_COMPILER}")
  foreach(version RANGE 15 10 -1)
    # The Red Hat family keeps further versions off the PATH.
    list(APPEND names g++-${version}
      /opt/rh/gcc-toolset-${version}/root/usr/bin/g++)
  endforeach()
  find_program(CMAKE_CUDA_HOST_COMPILER NAMES ${names} g++
    VALIDATOR partita_nvcc_takes)
endfunction()

# Enables the language, with the C++ library of the compiler that links.
macro(partita_enable_cuda)
  partita_find_cuda_compilers()
  enable_language(CUDA)
  list(FILTER CMAKE_CUDA_IMPLICIT_LINK_DIRECTORIES EXCLUDE REGEX "/lib/gcc(/|$)")
  set(CMAKE_CUDA_HOST_LINK_LAUNCHER "${CMAKE_CXX_COMPILER}")
endmacro()
