#===- CMakeLists.txt - library kernels against references -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

# Links no kernels: it gets those of the target that is linked after it.
partita_add_runtime_library(PartitaKernelChecks
  AttentionTrial.cpp BorrowedArena.cpp ConvTrial.cpp KernelChecks.cpp
  ProductTrials.cpp Trial.cpp
  LINK PartitaKernelSizes PartitaRuntimeIO)
