#===- CMakeLists.txt - a CPU as a device ----------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaDeviceCpu CpuDevice.cpp Spinning.cpp
  LINK PartitaDeviceStream)
# For the number of threads that the kernels of a rank use.
if(TARGET OpenMP::OpenMP_CXX)
  target_link_libraries(PartitaDeviceCpu PRIVATE OpenMP::OpenMP_CXX)
endif()
