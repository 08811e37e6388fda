#===- CMakeLists.txt - ranks as processes of an MPI job -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

if(NOT MPI_CXX_FOUND)
  return()
endif()

partita_add_runtime_library(PartitaCommMpi
  MpiBeacon.cpp MpiChannel.cpp MpiWorld.cpp
  LINK PartitaCommMessages)
target_link_libraries(PartitaCommMpi PRIVATE MPI::MPI_CXX)
