#===- CMakeLists.txt - tensors from one distribution to another -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Copies with the kernels of whichever back end the program links after it.
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRedistribution Redistribution.cpp
  LINK PartitaRuntimeStep)
