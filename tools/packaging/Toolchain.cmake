#===- Toolchain.cmake - builds with the pinned toolchain ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# toolchain.py names this file and the prefix in the environment. The cache
# keeps the prefix, so that later builds need neither.
#
#===----------------------------------------------------------------------===#

set(PARTITA_TOOLCHAIN "$ENV{PARTITA_TOOLCHAIN}" CACHE PATH
  "The prefix of the pinned toolchain")
set(CMAKE_TRY_COMPILE_PLATFORM_VARIABLES PARTITA_TOOLCHAIN)
if(NOT CMAKE_CXX_COMPILER)
  set(CMAKE_C_COMPILER "${PARTITA_TOOLCHAIN}/bin/x86_64-conda-linux-gnu-gcc")
  set(CMAKE_CXX_COMPILER "${PARTITA_TOOLCHAIN}/bin/x86_64-conda-linux-gnu-g++")
endif()
set(CMAKE_CUDA_HOST_COMPILER
  "${PARTITA_TOOLCHAIN}/nvcc-host/bin/x86_64-conda-linux-gnu-g++")

# The system's headers and libraries belong to another C library.
set(CMAKE_IGNORE_PREFIX_PATH / /usr /usr/local)
list(APPEND CMAKE_PREFIX_PATH "${PARTITA_TOOLCHAIN}"
  "${PARTITA_TOOLCHAIN}/graphviz"
  "${PARTITA_TOOLCHAIN}/x86_64-conda-linux-gnu/sysroot/usr")
set(CMAKE_INSTALL_LIBDIR lib CACHE PATH "Where libraries are installed")
# tools/run-tests installs PyTorch and ONNX into this Python.
set(PARTITA_PYTHON "${CMAKE_CURRENT_LIST_DIR}/../../build/python/bin/python3"
  CACHE FILEPATH "The Python that runs the tests")
