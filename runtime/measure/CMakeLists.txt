#===- CMakeLists.txt - programs that measure a machine --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Such a program links PartitaMeasureCpu or PartitaMeasureCuda.
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaMeasureCore
  Buffers.cpp
  CalibrationFile.cpp
  Calls.cpp
  LaunchSpec.cpp
  Measure.cpp
  Profile.cpp
  Replay.cpp
  Request.cpp
  Target.cpp
  Timing.cpp
  LINK PartitaCommThreads PartitaRuntimeIO PartitaRuntimeText)
if(TARGET PartitaCommMpi)
  target_link_libraries(PartitaMeasureCore PUBLIC PartitaCommMpi)
  target_compile_definitions(PartitaMeasureCore PRIVATE PARTITA_HAVE_MPI)
endif()

partita_add_runtime_library(PartitaMeasureCpu cpu/CoreWatch.cpp cpu/CpuTarget.cpp
  LINK PartitaMeasureCore PartitaKernelsCpu PartitaDeviceCpu)
if(OpenMP_CXX_FOUND)
  target_link_libraries(PartitaMeasureCpu PRIVATE OpenMP::OpenMP_CXX)
endif()
if(TARGET PartitaLaunchCuda)
  partita_add_runtime_library(PartitaMeasureCuda cuda/CudaTarget.cpp
    LINK PartitaMeasureCore PartitaKernelsCuda PartitaCommNccl PartitaCommStaged
      PartitaDeviceCuda)
endif()
