#===- CMakeLists.txt - trace, watchdog and compared collectives ----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeTrace
  CallCheck.cpp
  Expected.cpp
  RankLog.cpp
  Timeline.cpp
  Watchdog.cpp
  LINK PartitaCommGroup PartitaRuntimeIO)
