#===- CMakeLists.txt - times of collectives ------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

find_package(MPI QUIET COMPONENTS CXX)
if(NOT TARGET PartitaCommMpi OR NOT MPI_CXX_FOUND)
  return()
endif()

# Not part of a normal build: ninja ChannelsBench, then tools/bench channels.
add_executable(ChannelsBench EXCLUDE_FROM_ALL ChannelsBench.cpp)
target_link_libraries(ChannelsBench PRIVATE
  PartitaCommMpi PartitaDeviceCpu PartitaRuntimeText MPI::MPI_CXX)
