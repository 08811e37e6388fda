#===- CMakeLists.txt - what all communication backends share -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaCommGroup
  Communicator.cpp
  Pipe.cpp
  LINK PartitaDeviceStream PartitaRuntimeIO)
