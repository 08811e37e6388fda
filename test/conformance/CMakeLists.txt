#===- CMakeLists.txt - one suite for every back end -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# What a channel must do is written once (ChannelCases) and run on ranks as
# threads and, through mpirun, as processes. The hand-written program plays
# an emitted one.
#
#===----------------------------------------------------------------------===#

if(NOT TARGET GTest::gtest_main)
  return()
endif()

add_library(PartitaChannelCases STATIC
  AlgorithmCases.cpp ChannelCases.cpp FieldCases.cpp ServerCases.cpp
  TransferCases.cpp)
target_link_libraries(PartitaChannelCases PUBLIC PartitaCommGroup)

partita_add_unit_test(ThreadChannelTest ThreadChannelTest.cpp RUNTIME
  SLOW "LargeBuffersOn[4-8]"
  LINK PartitaChannelCases PartitaCommThreads PartitaDeviceCpu)

partita_add_unit_test(RelayChannelTest RelayChannelTest.cpp RUNTIME
  SLOW "On[4-8]"
  LINK PartitaChannelCases PartitaCommRelay PartitaCommThreads PartitaDeviceCpu)

add_executable(HandWrittenMlp HandWrittenMlp.cpp)
target_link_libraries(HandWrittenMlp PRIVATE PartitaRuntimeCpu)
set_target_properties(HandWrittenMlp PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/test/bin")

set(launcher "")
if(TARGET PartitaCommMpi)
  # The program is started by a shell, which sets what mpirun needs.
  string(REPLACE ";" " " launcher
    "env;${PARTITA_TEST_ENVIRONMENT};${MPIEXEC_EXECUTABLE}")
  add_executable(MpiChannelTest MpiChannelTest.cpp)
  target_link_libraries(MpiChannelTest PRIVATE
    PartitaChannelCases PartitaCommMpi PartitaDeviceCpu)
  set_target_properties(MpiChannelTest PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/test/bin")
  foreach(ranks RANGE 1 8)
    add_test(NAME MpiChannelTest.On${ranks}
      COMMAND "${MPIEXEC_EXECUTABLE}" -n ${ranks}
        $<TARGET_FILE:MpiChannelTest>)
    set_tests_properties(MpiChannelTest.On${ranks} PROPERTIES
      LABELS unit TIMEOUT 120 PROCESSORS 2
      ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT}")
  endforeach()
  add_test(NAME MpiChannelTest.e01HaloExchangeOn16
    COMMAND "${MPIEXEC_EXECUTABLE}" -n 16
      $<TARGET_FILE:MpiChannelTest> e01HaloExchange)
  set_tests_properties(MpiChannelTest.e01HaloExchangeOn16 PROPERTIES
    LABELS unit TIMEOUT 120 PROCESSORS 2
    ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT}")
  # Ranks on nodes of some ranks each, equally many and not.
  foreach(layout "4;1" "4;2" "5;2" "8;3" "8;4")
    list(GET layout 0 ranks)
    list(GET layout 1 nodeSize)
    set(name MpiChannelTest.On${ranks}InNodesOf${nodeSize})
    add_test(NAME ${name}
      COMMAND "${MPIEXEC_EXECUTABLE}" -n ${ranks}
        $<TARGET_FILE:MpiChannelTest> algorithms algorithmsOnLargeBuffers
        algorithmsInGroups automaticChoice algorithmsCountBytes
        shardsAcrossNodes transferBothWays)
    set_tests_properties(${name} PROPERTIES
      LABELS unit TIMEOUT 120 PROCESSORS 2
      ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT};PARTITA_NODE_SIZE=${nodeSize}")
  endforeach()
  find_package(MPI REQUIRED QUIET COMPONENTS CXX)
  add_executable(MpiPortTest MpiPortTest.cpp)
  target_link_libraries(MpiPortTest PRIVATE PartitaCommMpi MPI::MPI_CXX)
  set_target_properties(MpiPortTest PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/test/bin")
  add_test(NAME MpiPortTest
    COMMAND "${MPIEXEC_EXECUTABLE}" -n 6 $<TARGET_FILE:MpiPortTest>)
  set_tests_properties(MpiPortTest PROPERTIES
    LABELS unit TIMEOUT 120 PROCESSORS 2
    ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT}")
  foreach(long IN ITEMS 5 6 7 8 4InNodesOf1 5InNodesOf2 8InNodesOf3 8InNodesOf4)
    set_tests_properties(MpiChannelTest.On${long} PROPERTIES LABELS slow)
  endforeach()
endif()

partita_add_unit_test(HandWrittenMlpTest HandWrittenMlpTest.cpp RUNTIME
  LINK PartitaRuntimeIO)
target_compile_definitions(HandWrittenMlpTest PRIVATE
  PARTITA_MPIEXEC="${launcher}"
  PARTITA_HAND_WRITTEN_MLP="$<TARGET_FILE:HandWrittenMlp>")
add_dependencies(HandWrittenMlpTest HandWrittenMlp)
