#===- CMakeLists.txt - the runtime of emitted programs --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# One static library per leaf folder; an emitted program links
# PartitaRuntimeCpu or PartitaRuntimeCuda, and a shared object links
# PartitaLibraryCpu or PartitaLibraryCuda. Configures as a part of Partita
# and on its own (cmake -S runtime); needs no MLIR. MPI, oneDNN and CUDA are
# used by their own leaf folders only.
#
#===----------------------------------------------------------------------===#

cmake_minimum_required(VERSION 4.4)
if(CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  project(PartitaRuntime VERSION 0.6.0 LANGUAGES C CXX)
  set(PARTITA_SANITIZE "" CACHE STRING
    "Sanitizer to build with: empty, address (with undefined) or thread")
  option(PARTITA_WERROR "Treat compiler warnings as errors" OFF)
  list(APPEND CMAKE_MODULE_PATH "${CMAKE_CURRENT_SOURCE_DIR}/../cmake")
  include(PartitaSettings)
  include(PartitaTargets)
  include(PartitaCuda)
endif()

option(PARTITA_MPI "Let emitted programs run under mpirun, if MPI is there" ON)

include(GNUInstallDirs)
find_package(Threads REQUIRED)

if(PARTITA_MPI)
  # The C++ bindings are long dead and do not compile without warnings.
  set(MPI_CXX_SKIP_MPICXX ON)
  find_package(MPI COMPONENTS CXX)
  if(NOT MPI_CXX_FOUND)
    message(STATUS
      "MPI not found (libopenmpi-dev): emitted programs run their ranks as "
      "threads only")
  endif()
endif()

# ThreadSanitizer does not understand OpenMP's barriers and would report races
# that are none; there, a rank has one thread.
if(NOT PARTITA_SANITIZE STREQUAL "thread")
  find_package(OpenMP COMPONENTS CXX)
endif()

# The public headers, and this folder for the runtime's own.
add_library(PartitaRuntimeHeaders INTERFACE)
target_compile_features(PartitaRuntimeHeaders INTERFACE cxx_std_17)
target_include_directories(PartitaRuntimeHeaders INTERFACE
  "$<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>"
  "$<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>")
# LD_LIBRARY_PATH may name another cuDNN or MPI. It comes before a program's own
# folders only with these tags, which not every linker writes by default.
target_link_options(PartitaRuntimeHeaders INTERFACE -Wl,--enable-new-dtags)

# partita_add_runtime_library(NAME source... LINK library...)
function(partita_add_runtime_library name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "LINK")
  add_library(${name} STATIC ${arg_UNPARSED_ARGUMENTS})
  target_include_directories(${name} PUBLIC
    "$<BUILD_INTERFACE:${PARTITA_RUNTIME_SOURCE_DIR}>")
  target_link_libraries(${name} PUBLIC PartitaRuntimeHeaders ${arg_LINK})
  install(TARGETS ${name} EXPORT PartitaRuntimeTargets)
endfunction()

# partita_link_by_path(TARGET NAME HEADER): links libNAME so that neither the
# link files of emitted programs nor the installed package have to find it again.
function(partita_link_by_path target name header)
  find_library(PARTITA_${name}_LIBRARY ${name})
  find_path(PARTITA_${name}_INCLUDE_DIR ${header})
  if(NOT PARTITA_${name}_LIBRARY OR NOT PARTITA_${name}_INCLUDE_DIR)
    message(FATAL_ERROR "lib${name} not found: install lib${name}-dev")
  endif()
  target_include_directories(${target} SYSTEM PRIVATE
    "${PARTITA_${name}_INCLUDE_DIR}")
  target_link_libraries(${target} PRIVATE "${PARTITA_${name}_LIBRARY}")
endfunction()

set(PARTITA_RUNTIME_SOURCE_DIR "${CMAKE_CURRENT_SOURCE_DIR}")

foreach(room IN ITEMS text base io device/stream device/cpu device/cuda
    comm/group comm/combine comm/messages comm/threads comm/mpi comm/relay
    comm/nccl comm/staged kernels
    step reshard library trace decode data checkpoint train train/check
    train/cpu train/cuda train/main measure)
  partita_add_room(${room})
endforeach()

# partita_add_runtime_bundle(NAME library...): a name for users to link.
function(partita_add_runtime_bundle name)
  add_library(${name} INTERFACE)
  target_link_libraries(${name} INTERFACE ${ARGN})
  install(TARGETS ${name} EXPORT PartitaRuntimeTargets)
endfunction()

partita_add_runtime_bundle(PartitaRuntimeCpu
  PartitaLaunchCpu PartitaRedistribution PartitaKernelsCpu)
if(TARGET PartitaLaunchCuda)
  partita_add_runtime_bundle(PartitaRuntimeCuda
    PartitaLaunchCuda PartitaRedistribution PartitaKernelsCuda)
endif()
partita_add_runtime_bundle(PartitaLibraryCpu PartitaLibraryCore
  PartitaLibraryTargetCpu PartitaRedistribution PartitaKernelsCpu)
if(TARGET PartitaLibraryTargetCuda)
  partita_add_runtime_bundle(PartitaLibraryCuda PartitaLibraryCore
    PartitaLibraryTargetCuda PartitaRedistribution PartitaKernelsCuda)
endif()

# The package that emitted folders find with find_package(PartitaRuntime), in
# the build tree and installed.
include(CMakePackageConfigHelpers)
set(packageDir "${CMAKE_INSTALL_LIBDIR}/cmake/PartitaRuntime")
configure_package_config_file(PartitaRuntimeConfig.cmake.in
  "${PROJECT_BINARY_DIR}/PartitaRuntime/PartitaRuntimeConfig.cmake"
  INSTALL_DESTINATION "${packageDir}")
set(modules kernels/cpu/PartitaCpuLevel.cmake ../cmake/PartitaCudaHost.cmake)
foreach(module IN LISTS modules)
  configure_file(${module} "${PROJECT_BINARY_DIR}/PartitaRuntime/" COPYONLY)
endforeach()
install(TARGETS PartitaRuntimeHeaders
  EXPORT PartitaRuntimeTargets)
install(EXPORT PartitaRuntimeTargets DESTINATION "${packageDir}")
install(DIRECTORY include/ DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
install(FILES "${PROJECT_BINARY_DIR}/PartitaRuntime/PartitaRuntimeConfig.cmake"
  ${modules} DESTINATION "${packageDir}")
export(EXPORT PartitaRuntimeTargets
  FILE "${PROJECT_BINARY_DIR}/PartitaRuntime/PartitaRuntimeTargets.cmake")
