#===- CMakeLists.txt - the tests ----------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ctest runs each case of the GoogleTest programs. The lit and Python tests are
# one queue of pytest (conftest.py), which reads lit.site.cfg.py from here.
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

configure_file(lit.site.cfg.py.in lit.site.cfg.py @ONLY)

# The whole sweep over operations and splits; its lit suite runs a sample.
add_test(NAME sweep.operations
  COMMAND "${PARTITA_PYTHON}" "${CMAKE_CURRENT_SOURCE_DIR}/sweep/op_sweep.py"
    --tool "$<TARGET_FILE:partita-opt>")
set_tests_properties(sweep.operations PROPERTIES
  LABELS slow TIMEOUT 1800
  ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;OMP_NUM_THREADS=1")
