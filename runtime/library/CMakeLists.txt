# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception

# partita/library.h includes DLPack. Callers who lack it get this copy.
find_path(PARTITA_DLPACK_DIR dlpack/dlpack.h REQUIRED)
set(dlpack "${CMAKE_CURRENT_BINARY_DIR}/include/partita/dlpack.h")
configure_file("${PARTITA_DLPACK_DIR}/dlpack/dlpack.h" "${dlpack}" COPYONLY)
install(FILES "${dlpack}" DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}/partita")

# All that a caller of a library needs, in C or C++.
add_library(PartitaLibraryHeaders INTERFACE)
target_include_directories(PartitaLibraryHeaders INTERFACE
  "$<BUILD_INTERFACE:${PARTITA_RUNTIME_SOURCE_DIR}/include>"
  "$<BUILD_INTERFACE:${CMAKE_CURRENT_BINARY_DIR}/include>"
  "$<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>")
install(TARGETS PartitaLibraryHeaders EXPORT PartitaRuntimeTargets)

# It gets the functions of Target.h from the library that is linked after it.
partita_add_runtime_library(PartitaLibraryCore
  CallerChannel.cpp
  CallerTensor.cpp
  Driver.cpp
  FunctionRank.cpp
  Interface.cpp
  LibraryRank.cpp
  Model.cpp
  ProgramRank.cpp
  Seats.cpp
  WrittenBatch.cpp
  LINK PartitaLibraryHeaders PartitaRuntimeStep PartitaCommMessages
    PartitaCommThreads ${CMAKE_DL_LIBS})
if(TARGET PartitaCommMpi)
  target_link_libraries(PartitaLibraryCore PUBLIC PartitaCommMpi)
  target_compile_definitions(PartitaLibraryCore PRIVATE PARTITA_HAVE_MPI)
endif()
# Nothing refers to the interface. And the library must stay loaded, because
# OpenMP's threads outlive its handles.
target_link_options(PartitaLibraryCore INTERFACE
  -Wl,--undefined=partita_open -Wl,-z,nodelete)
if(NOT PARTITA_SANITIZE)
  target_link_options(PartitaLibraryCore INTERFACE -Wl,--no-undefined)
endif()

partita_add_runtime_library(PartitaLibraryTargetCpu cpu/Target.cpp
  LINK PartitaLibraryHeaders PartitaDeviceCpu PartitaCommThreads)
if(TARGET OpenMP::OpenMP_CXX)
  target_link_libraries(PartitaLibraryTargetCpu PRIVATE OpenMP::OpenMP_CXX)
endif()

if(TARGET PartitaCommNccl)
  partita_add_runtime_library(PartitaLibraryTargetCuda
    cuda/NcclWorld.cpp cuda/Target.cpp
    LINK PartitaLibraryHeaders PartitaCommNccl PartitaCommStaged
      PartitaCommMessages PartitaCommThreads)
endif()
