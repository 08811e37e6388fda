#===- PartitaMLIR.cmake - finds MLIR 19 and how it was built ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Defines the interface targets PartitaCompilerFlags and PartitaMLIR: what the
# compiler is compiled and linked with. Debian's version file refuses the request
# for version "19", so the major version is compared afterwards.
#
#===----------------------------------------------------------------------===#

find_package(MLIR REQUIRED CONFIG PATHS /usr/lib/llvm-19/lib/cmake/mlir)
if(NOT LLVM_VERSION_MAJOR EQUAL 19)
  message(FATAL_ERROR
    "MLIR in ${MLIR_DIR}: found LLVM ${LLVM_PACKAGE_VERSION}, expected 19; "
    "install libmlir-19-dev and mlir-19-tools, or point MLIR_DIR at "
    "lib/cmake/mlir of an LLVM 19 installation")
endif()
foreach(library IN ITEMS MLIR LLVM)
  if(NOT TARGET ${library})
    message(FATAL_ERROR
      "the shared lib${library} is missing in ${MLIR_DIR}; Partita links "
      "against the shared libraries of LLVM 19")
  endif()
endforeach()
message(STATUS "MLIR ${LLVM_PACKAGE_VERSION} in ${MLIR_DIR}")

option(PARTITA_STATIC_MLIR
  "Link only the parts of MLIR and LLVM that are used, statically" OFF)
add_library(PartitaMLIR INTERFACE)
if(PARTITA_STATIC_MLIR)
  # The archives go by file, because their targets ask for the shared libLLVM.
  file(GLOB archives "${LLVM_LIBRARY_DIR}/libMLIR*.a"
    "${LLVM_LIBRARY_DIR}/libLLVM*.a")
  list(JOIN archives "\" \"" archives)
  set(script "${PROJECT_BINARY_DIR}/StaticMLIR.ld")
  file(CONFIGURE OUTPUT "${script}" CONTENT "GROUP(\"${archives}\")")
  find_package(ZLIB REQUIRED)
  find_library(PARTITA_ZSTD_LIBRARY zstd REQUIRED)
  target_link_libraries(PartitaMLIR INTERFACE "${script}" ZLIB::ZLIB
    "${PARTITA_ZSTD_LIBRARY}" pthread rt ${CMAKE_DL_LIBS})
else()
  target_link_libraries(PartitaMLIR INTERFACE MLIR LLVM)
endif()

list(APPEND CMAKE_MODULE_PATH "${MLIR_CMAKE_DIR}" "${LLVM_CMAKE_DIR}")
include(TableGen)
include(AddLLVM)
include(AddMLIR)

# mlir-tblgen searches the folders of the directory property; the libraries
# get them from the target below.
include_directories(SYSTEM "${PROJECT_SOURCE_DIR}/cmake/abi"
  ${MLIR_INCLUDE_DIRS} ${LLVM_INCLUDE_DIRS})
include_directories("${PROJECT_SOURCE_DIR}")
# Generated code is not ours to warn about.
include_directories(SYSTEM "${PROJECT_BINARY_DIR}")

add_library(PartitaCompilerFlags INTERFACE)
separate_arguments(llvmDefinitions NATIVE_COMMAND "${LLVM_DEFINITIONS}")
target_compile_options(PartitaCompilerFlags INTERFACE ${llvmDefinitions})
if(PARTITA_ASSERTIONS)
  target_compile_options(PartitaCompilerFlags INTERFACE -UNDEBUG)
endif()
if(NOT LLVM_ENABLE_RTTI)
  target_compile_options(PartitaCompilerFlags INTERFACE
    $<$<COMPILE_LANGUAGE:CXX>:-fno-rtti>)
endif()
if(NOT LLVM_ENABLE_EH)
  set(throws "$<BOOL:$<TARGET_PROPERTY:PARTITA_EXCEPTIONS>>")
  target_compile_options(PartitaCompilerFlags INTERFACE
    $<$<AND:$<COMPILE_LANGUAGE:CXX>,$<NOT:${throws}>>:-fno-exceptions>)
endif()
# GCC reports false positives inside inlined LLVM containers, and takes a
# reference that an MLIR handle returns for one into the handle.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  target_compile_options(PartitaCompilerFlags INTERFACE
    -Wno-maybe-uninitialized -Wno-array-bounds -Wno-dangling-reference)
endif()
