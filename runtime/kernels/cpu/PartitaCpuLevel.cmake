#===- PartitaCpuLevel.cmake - chooses the CPU kernels --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Used by the build and by the installed package.
#
#===----------------------------------------------------------------------===#

set(PARTITA_CPU_ARCH "native" CACHE STRING
  "Processor that programs linking the CPU kernels are compiled for (-march)")

# Sets `result` to the variant of the kernels that goes with PARTITA_CPU_ARCH.
function(partita_cpu_level result includeDir)
  list(TRANSFORM PARTITA_CPU_ARCH PREPEND "-march=" OUTPUT_VARIABLE march)
  execute_process(
    COMMAND "${CMAKE_CXX_COMPILER}" ${march} -E -dM -x c++
      "${includeDir}/partita/cpu_check.h"
    OUTPUT_VARIABLE macros ERROR_VARIABLE error RESULT_VARIABLE failed)
  if(failed OR NOT macros MATCHES "PARTITA_CPU_LEVEL \"([^\"]+)\"")
    message(FATAL_ERROR "PARTITA_CPU_ARCH: found '${PARTITA_CPU_ARCH}', "
      "expected a value of -march, such as native or x86-64-v3\n${error}")
  endif()
  set(${result} "${CMAKE_MATCH_1}" PARENT_SCOPE)
endfunction()
