#===- CMakeLists.txt - reductions and who makes them -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaCommCombine Combine.cpp Patterns.cpp
  LINK PartitaCommGroup)

# Sums of large gradients: worth the vectoriser in every optimised build.
target_compile_options(PartitaCommCombine PRIVATE
  $<$<NOT:$<CONFIG:Debug>>:-O3>)
