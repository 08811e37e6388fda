#===- CMakeLists.txt - text as people type and read it -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeText
  CommandLine.cpp
  Quantity.cpp
  Spelling.cpp
  TextFile.cpp)
