#===- CMakeLists.txt - unit tests of the runtime -------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_unit_test(RuntimeTest
  text/CommandLineTest.cpp
  base/LaunchTest.cpp
  io/MixCodesTest.cpp
  base/PhiloxTest.cpp
  base/ServerGroupsTest.cpp
  base/TileTest.cpp
  comm/PatienceTest.cpp
  comm/PipeTest.cpp
  data/DataTest.cpp
  data/SampleOrderTest.cpp
  device/StreamTest.cpp
  io/EncodingTest.cpp
  io/FolderLeaseTest.cpp
  io/JsonTest.cpp
  io/NpyFileTest.cpp
  io/OutputFileTest.cpp
  io/SafetensorsTest.cpp
  measure/TimingTest.cpp
  trace/CallCheckTest.cpp
  trace/TimelineTest.cpp
  trace/WatchdogTest.cpp
  train/BalanceTest.cpp
  train/GridProgramTest.cpp
  train/OptionsTest.cpp
  train/StagedStateTest.cpp
  train/VoteTest.cpp
  RUNTIME
  LINK PartitaCommThreads PartitaDeviceCpu PartitaMeasureCore
    PartitaRuntimeTrain)

partita_add_unit_test(RedistributionTest train/RedistributionTest.cpp RUNTIME
  LINK PartitaRedistribution PartitaKernelsCpu PartitaCommThreads
    PartitaDeviceCpu PartitaRuntimeTrain)
