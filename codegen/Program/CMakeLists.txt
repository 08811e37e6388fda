partita_add_library(PartitaCodegenProgram
  BlockPrinter.cpp
  BuildProgram.cpp
  CMakeFile.cpp
  EmitProgram.cpp
  FileDigests.cpp
  FolderTexts.cpp
  LinkFile.cpp
  LinkedLibraries.cpp
  MeasuringProgram.cpp
  NvccFailure.cpp
  RankArrays.cpp
  RankBlocks.cpp
  RankCalls.cpp
  RankFunctions.cpp
  RankPrinter.cpp
  SetupCalls.cpp
  SourcePrinter.cpp
  StageTables.cpp
  StatePrinter.cpp
  StepPrinter.cpp
  SyncTables.cpp
  TablePrinter.cpp
  TemporaryFolder.cpp
  Weights.cpp
  LINK PartitaRuntimeIO PartitaCodegenCpu PartitaCodegenCuda)
# Weights are drawn by the generator that the programs use.
target_include_directories(PartitaCodegenProgram PRIVATE
  "${PROJECT_SOURCE_DIR}/runtime/include")

# What emitted programs are compiled and linked with. Imported targets are known
# only in the folders that looked for them.
include(GNUInstallDirs)
find_package(Threads REQUIRED)
find_package(dnnl CONFIG QUIET)
find_package(OpenMP COMPONENTS CXX QUIET)
set(MPI_CXX_SKIP_MPICXX ON)
find_package(MPI COMPONENTS CXX QUIET)
find_package(CUDAToolkit QUIET)
include(RuntimeLink.cmake)
foreach(target IN ITEMS PartitaRuntimeCpu PartitaRuntimeCuda
    PartitaLibraryCpu PartitaLibraryCuda PartitaMeasureCpu PartitaMeasureCuda)
  if(TARGET ${target})
    set(main "")
    if(target MATCHES "^PartitaRuntime")
      set(main PartitaMain)
    endif()
    partita_write_link_file(${target} ${main})
    add_custom_target(${target}-libraries)
    add_dependencies(${target}-libraries ${libraries})
  endif()
endforeach()
add_dependencies(PartitaCodegenProgram PartitaRuntimeCpu-libraries
  PartitaLibraryCpu-libraries)
