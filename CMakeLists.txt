#===- CMakeLists.txt - the Partita build --------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# One library per leaf folder; the link list of a library is the list of what
# it may use. The runtime never sees MLIR and also builds on its own.
#
#===----------------------------------------------------------------------===#

cmake_minimum_required(VERSION 4.4)
project(Partita VERSION 0.6.0 LANGUAGES C CXX)

list(APPEND CMAKE_MODULE_PATH "${CMAKE_CURRENT_SOURCE_DIR}/cmake")

option(PARTITA_BUILD_COMPILER
  "Build the compiler (needs MLIR 19); OFF builds the runtime and its tests"
  ON)
option(PARTITA_BUILD_TESTS "Build the tests" ON)
option(PARTITA_REQUIRE_TESTS "Fail if GoogleTest is missing" OFF)
# The tests keep the code free of warnings for these two compilers; others may
# warn of more.
set(testedCompiler OFF)
if((CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND
    CMAKE_CXX_COMPILER_VERSION MATCHES "^16\\.") OR
   (CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND
    CMAKE_CXX_COMPILER_VERSION MATCHES "^22\\."))
  set(testedCompiler ON)
endif()
option(PARTITA_WERROR "Treat compiler warnings as errors" ${testedCompiler})
option(PARTITA_ASSERTIONS
  "Keep the assertions of the compiler and of MLIR's headers when optimizing" OFF)
option(PARTITA_PCH "Precompile the MLIR headers most rooms include" ON)
option(PARTITA_UNITY
  "Compile libraries as one source each: a faster first build, slower edits" ON)
set(PARTITA_SANITIZE "" CACHE STRING
  "Sanitizer to build with: empty, address (with undefined) or thread")
set_property(CACHE PARTITA_SANITIZE PROPERTY STRINGS "" address thread)

include(PartitaSettings)
include(PartitaTargets)
include(PartitaCuda)

# Before the compiler, so that nothing of MLIR reaches it.
partita_add_room(runtime)

if(PARTITA_BUILD_COMPILER)
  include(PartitaMLIR)
  include(PartitaPch)
  # partita-opt has the passes of test/lib in every build.
  foreach(room IN ITEMS dialects passes codegen test/lib/Faults tools)
    partita_add_room(${room})
  endforeach()
  configure_file(cmake/Reference.cmake.in Reference.cmake @ONLY)
  add_custom_target(partita-reference COMMAND "${CMAKE_COMMAND}"
    "-DOUTPUT=${PROJECT_SOURCE_DIR}/docs/reference" -P Reference.cmake VERBATIM)
endif()

if(PARTITA_BUILD_TESTS)
  enable_testing()
  add_subdirectory(test)
endif()

include(PartitaBuildTime)
