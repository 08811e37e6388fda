#===- CMakeLists.txt - the programs that measure a machine --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# The compiler prints them, so that they have the kernels of emitted programs.
#
#===----------------------------------------------------------------------===#

partita_add_tool(print-loops LaunchList.cpp PrintLoops.cpp
  LINK PartitaCodegenProgram PartitaCalibration PartitaNN PartitaDist PartitaSPMD)
set_target_properties(print-loops PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}")

# partita_print_measure(TARGET SOURCE): the program for cpu or cuda.
function(partita_print_measure target source)
  set(loops "${CMAKE_CURRENT_SOURCE_DIR}/loops.mlir")
  add_custom_command(OUTPUT "${source}"
    COMMAND print-loops ${target} "${loops}" "${source}"
    DEPENDS print-loops "${loops}"
    COMMENT "Printing the program that measures a ${target}")
endfunction()

set(source "${CMAKE_CURRENT_BINARY_DIR}/measure.cpp")
partita_print_measure(cpu "${source}")
add_custom_target(partita-measure-source DEPENDS "${source}")
find_package(OpenMP COMPONENTS CXX QUIET)
foreach(level IN LISTS PARTITA_CPU_LEVELS)
  set(name partita-measure-${level})
  # As objects, these kernels take precedence over PartitaMeasureCpu's.
  add_executable(${name} "${source}"
    $<TARGET_OBJECTS:PartitaKernelsCpu-${level}>)
  add_dependencies(${name} partita-measure-source PartitaKernelsCpu-${level})
  target_link_libraries(${name} PRIVATE PartitaMeasureCpu)
  # The flags of emitted programs (codegen/Program/CMakeFile.cpp).
  target_compile_options(${name} PRIVATE
    -O3 -ffp-contract=fast -fno-math-errno -fno-trapping-math -fopenmp-simd
    $<$<NOT:$<STREQUAL:${level},baseline>>:-march=${level}>)
  if(OpenMP_CXX_FOUND AND NOT PARTITA_SANITIZE STREQUAL "thread")
    target_link_libraries(${name} PRIVATE OpenMP::OpenMP_CXX)
  endif()
  set_target_properties(${name} PROPERTIES INSTALL_RPATH_USE_LINK_PATH ON
    RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/libexec/partita")
  install(TARGETS ${name} DESTINATION libexec/partita)
endforeach()
add_executable(partita-measure Dispatch.cpp)
target_link_libraries(partita-measure PRIVATE PartitaRuntimeHeaders)
add_dependencies(partita-measure partita-measure-${PARTITA_CPU_LEVEL})

set(source "${CMAKE_CURRENT_BINARY_DIR}/measure.cu")
partita_print_measure(cuda "${source}")
# The tests also run it emulated.
add_custom_target(partita-measure-cuda-source ALL DEPENDS "${source}")
option(PARTITA_BUILD_MEASURE_CUDA
  "Build partita-measure-cuda; OFF installs its source for partita profile" ON)
if(NOT PARTITA_BUILD_MEASURE_CUDA)
  install(FILES "${source}" DESTINATION share/partita)
elseif(TARGET PartitaMeasureCuda)
  add_executable(partita-measure-cuda "${source}")
  target_link_libraries(partita-measure-cuda PRIVATE PartitaMeasureCuda)
  add_dependencies(partita-measure-cuda partita-measure-cuda-source)
endif()
