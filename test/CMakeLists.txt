#===- CMakeLists.txt - the tests ----------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Everything runs through ctest: one test per case of the GoogleTest programs
# (label "unit") and one per lit suite, which is a folder (label "lit").
#
#===----------------------------------------------------------------------===#

# The distribution's Python first: it is the one that has PyTorch.
find_program(PARTITA_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH)
find_program(PARTITA_PYTHON python3 REQUIRED)

# What every test runs under. Open MPI refuses root and more ranks than cores
# unless told otherwise; LLVM's own allocators are not instrumented, so the
# poisoning its headers do in our objects would report false positives.
set(tsanSuppressions "${CMAKE_CURRENT_SOURCE_DIR}/tsan-suppressions.txt")
set(PARTITA_TEST_ENVIRONMENT
  "OMPI_ALLOW_RUN_AS_ROOT=1"
  "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1"
  "OMPI_MCA_rmaps_base_oversubscribe=1"
  "OMPI_MCA_hwloc_base_binding_policy=none"
  "PRTE_MCA_rmaps_default_mapping_policy=:oversubscribe"
  "OMPI_MCA_btl_vader_single_copy_mechanism=none"
  "ASAN_OPTIONS=allow_user_poisoning=0:detect_leaks=0"
  "UBSAN_OPTIONS=print_stacktrace=1"
  "TSAN_OPTIONS=halt_on_error=1:suppressions=${tsanSuppressions}")
if(PARTITA_SANITIZE STREQUAL "thread")
  # OpenMP's barriers are not instrumented; oneDNN uses them with more threads.
  list(APPEND PARTITA_TEST_ENVIRONMENT "OMP_NUM_THREADS=1")
endif()

set(missing STATUS)
if(PARTITA_REQUIRE_TESTS)
  set(missing FATAL_ERROR)
endif()

find_package(GTest CONFIG)
if(GTest_FOUND)
  include(GoogleTest)
else()
  message(${missing} "GoogleTest not found (libgtest-dev): no unit tests")
endif()

# Unit tests and conformance suites: each folder that has a CMakeLists.txt.
# Those of the runtime build without the compiler, too.
add_subdirectory(unit)
partita_add_room(conformance)
partita_add_room(emulation)
partita_add_room(cudnn)

if(NOT PARTITA_BUILD_COMPILER)
  return()
endif()

# lit comes as Python source in Debian's llvm-19-tools, or from PyPI.
find_file(PARTITA_LIT lit.py PATHS "${LLVM_INSTALL_PREFIX}/build/utils/lit"
  NO_DEFAULT_PATH)
find_program(PARTITA_LIT NAMES lit llvm-lit)
if(NOT PARTITA_LIT)
  message(${missing} "lit not found (llvm-19-tools): no lit tests")
  return()
endif()

configure_file(lit.site.cfg.py.in lit.site.cfg.py @ONLY)
# lit does not make the folder it reports to.
file(MAKE_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/results")

file(GLOB suites CONFIGURE_DEPENDS RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}" *)
list(REMOVE_ITEM suites Inputs unit conformance)
foreach(suite IN LISTS suites)
  file(GLOB_RECURSE tests CONFIGURE_DEPENDS
    "${suite}/*.mlir" "${suite}/*.test")
  if(NOT tests)
    continue()
  endif()
  add_test(NAME lit.${suite}
    COMMAND "${PARTITA_PYTHON}" "${PARTITA_LIT}" -v --show-unsupported
      --xunit-xml-output
        "${CMAKE_CURRENT_BINARY_DIR}/results/lit-${suite}.xml"
      "${CMAKE_CURRENT_BINARY_DIR}/${suite}")
  set_tests_properties(lit.${suite} PROPERTIES
    LABELS lit TIMEOUT 14400 PROCESSORS 2)
endforeach()

# The whole sweep over operations and splits; its lit suite runs a sample.
add_test(NAME sweep.operations
  COMMAND "${PARTITA_PYTHON}" "${CMAKE_CURRENT_SOURCE_DIR}/sweep/op_sweep.py"
    --tool "$<TARGET_FILE:partita-opt>")
set_tests_properties(sweep.operations PROPERTIES
  LABELS slow TIMEOUT 1800
  ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;OMP_NUM_THREADS=1")
