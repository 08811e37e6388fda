#===- PartitaBuildTime.cmake - what keeps a clean build short -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Optimisation levels and unity builds, set when all targets exist. Most of the
# time of a source goes into templates that its neighbours instantiate too.
#
#===----------------------------------------------------------------------===#

# The searches and the simulator are the compiler's hot loops.
partita_optimize(-O2 PartitaSolver PartitaCost PartitaCalibration
  PartitaSimulator PartitaPlanCost PartitaPipelineOrders PartitaCheck)
partita_optimize(-O3 PartitaDist)
# The precompiled header has another level, -O1.
foreach(name IN ITEMS PartitaCost PartitaCalibration PartitaSimulator
    PartitaDist PartitaPipelineOrders PartitaPlanCost PartitaSolver)
  if(TARGET ${name})
    set_target_properties(${name} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  endif()
endforeach()
partita_optimize(-O1 PartitaOnnxProto PartitaEmulation
  PartitaEmulatedRuntime HandWrittenMlp MpiChannelTest)

# partita_unity_build(NAME [source...]): compiles a target as one translation
# unit, except the listed sources, whose local names collide with others'.
function(partita_unity_build name)
  if(NOT PARTITA_UNITY OR NOT TARGET ${name})
    return()
  endif()
  set_target_properties(${name} PROPERTIES
    UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
  # GCC takes an included source for a header, where local types are suspect.
  target_compile_options(${name} PRIVATE
    $<$<COMPILE_LANG_AND_ID:CXX,GNU>:-Wno-subobject-linkage>)
  # A unit includes absolute paths. In __FILE__ they would make each clone miss
  # the compiler cache.
  set(relativePaths "-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=")
  target_compile_options(${name} PRIVATE
    "$<$<COMPILE_LANGUAGE:CXX>:${relativePaths}>")
  get_target_property(folder ${name} SOURCE_DIR)
  foreach(source IN LISTS ARGN)
    set_source_files_properties("${folder}/${source}" TARGET_DIRECTORY ${name}
      PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  endforeach()
endfunction()

# partita_unity_build_kernels(NAME): joins the .cu files of runtime/kernels/cuda
# in a target. CMake's own unity build would skip those with options of their
# own. nvcc and the emulation get the same units, so that the tests see names
# resolved as a GPU does.
function(partita_unity_build_kernels name)
  if(NOT PARTITA_UNITY OR NOT TARGET ${name})
    return()
  endif()
  file(GLOB sources "${PROJECT_SOURCE_DIR}/runtime/kernels/cuda/*.cu")
  set_source_files_properties(${sources} TARGET_DIRECTORY ${name}
    PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  # Only programs that use Dft.cu may load cuFFT. The others have local names
  # that collide.
  list(FILTER sources EXCLUDE REGEX "/(Dft|BlockSparseMatmul|Gather|LayerNorm|\
Softmax|TopK)\\.cu$")
  set_source_files_properties(${sources} TARGET_DIRECTORY ${name}
    PROPERTIES HEADER_FILE_ONLY ON)
  get_target_property(folder ${name} BINARY_DIR)
  list(LENGTH sources count)
  math(EXPR last "${count} - 1")
  set(perUnit 11)
  foreach(first RANGE 0 ${last} ${perUnit})
    list(SUBLIST sources ${first} ${perUnit} members)
    set(text "")
    foreach(source IN LISTS members)
      file(RELATIVE_PATH path "${folder}/Unity" "${source}")
      string(APPEND text "#include \"${path}\"\n")
    endforeach()
    set(unit "${folder}/Unity/kernels_${first}.cu")
    file(CONFIGURE OUTPUT "${unit}" CONTENT "${text}")
    target_sources(${name} PRIVATE "${unit}")
    list(GET members 0 source)
    foreach(property IN ITEMS LANGUAGE COMPILE_DEFINITIONS COMPILE_OPTIONS
        SKIP_UNITY_BUILD_INCLUSION)
      get_property(value SOURCE "${source}" TARGET_DIRECTORY ${name}
        PROPERTY ${property})
      set_property(SOURCE "${unit}" TARGET_DIRECTORY ${name}
        PROPERTY ${property} ${value})
    endforeach()
  endforeach()
  target_compile_options(${name} PRIVATE
    $<$<COMPILE_LANGUAGE:CUDA>:-Xcompiler=-Wno-subobject-linkage>)
endfunction()

partita_unity_build_kernels(PartitaKernelsCuda)
partita_unity_build_kernels(PartitaEmulatedRuntime)
partita_unity_build(PartitaKernelsCuda)
# A program links only one of the two entry points.
partita_unity_build(PartitaEmulatedRuntime
  ../../runtime/measure/cuda/CudaTarget.cpp ../../runtime/train/cuda/Launch.cpp)
partita_unity_build(PartitaEmulation library/Blas.cpp library/Blocks.cpp
  library/Crash.cpp library/Fragments.cpp library/Graphs.cpp library/Memory.cpp
  library/Nccl.cpp library/Runtime.cpp library/Transfers.cpp)

partita_unity_build(PartitaCertificate)
partita_unity_build(PartitaCheck Json.cpp)
partita_unity_build(PartitaCodegenEmit Schedule.cpp)
partita_unity_build(PartitaCodegenProgram)
partita_unity_build(PartitaCompare)
partita_unity_build(PartitaCost)
partita_unity_build(PartitaCalibration Calibration.cpp)
partita_unity_build(PartitaMachine)
partita_unity_build(PartitaPipelineOrders)
partita_unity_build(PartitaPipelineSchedule)
partita_unity_build(PartitaPhases)
partita_unity_build(PartitaSimulator)
partita_unity_build(PartitaDeviceCuda)
partita_unity_build(PartitaDist)
partita_unity_build(PartitaFuse)
partita_unity_build(PartitaPartition)
partita_unity_build(PartitaNNKernels)
partita_unity_build(PartitaOptimizers)
partita_unity_build(PartitaNN NNDialect.cpp NNOps.cpp)
partita_unity_build(PartitaPublished Networks.cpp)
partita_unity_build(PartitaDirections)
partita_unity_build(PartitaOffload)
partita_unity_build(PartitaRecompute)
partita_unity_build(PartitaReport)
partita_unity_build(PartitaRuntimeBase CommandLine.cpp Host.cpp Signals.cpp)
partita_unity_build(PartitaRuntimeCheckpoint)
partita_unity_build(PartitaRuntimeData)
partita_unity_build(PartitaRuntimeDecode)
# A library must not get the signal handlers that a lease brings with it.
partita_unity_build(PartitaRuntimeIO FolderLease.cpp)
partita_unity_build(PartitaRuntimeStep)
partita_unity_build(PartitaLibraryCore)
partita_unity_build(PartitaRuntimeText)
partita_unity_build(PartitaRuntimeTrace)
partita_unity_build(PartitaRuntimeTrain)
partita_unity_build(PartitaSchedule GroupStatistics.cpp)
partita_unity_build(PartitaSolver Elimination.cpp Frontiers.cpp)
partita_unity_build(PartitaSPMD)
partita_unity_build(PartitaVerify)

foreach(name IN ITEMS EmulationTest PartitaCompareTests PartitaPlanTests
    PartitaPublishedTests PartitaReportTests PartitaScheduleTests
    PartitaSolverTests RuntimeTest codegen-emit)
  partita_unity_build(${name})
endforeach()
partita_unity_build(EmulatedKernelTests ../unit/kernels/PoolTest.cpp)
partita_unity_build(PartitaCostTests
  MachineTest.cpp MemoryCurveTest.cpp SimulatorTest.cpp)
partita_unity_build(PartitaDistTests LayoutTest.cpp)
partita_unity_build(PartitaKernelTests PoolTest.cpp)

partita_unity_build(PartitaPlanRequest PlanReader.cpp SplitText.cpp)
partita_unity_build(PartitaPlanApply)
partita_unity_build(PartitaPlanCost LayerChain.cpp)
partita_unity_build(PartitaPlanSearch Allocator.cpp Remedy.cpp)
partita_unity_build(PartitaLayouts)
partita_unity_build(PartitaSimplify)
partita_unity_build(PartitaTrain)
partita_unity_build(partita)
partita_unity_build(PartitaFrontend)
partita_unity_build(PartitaProfile)
partita_unity_build(PartitaLaunch)
partita_unity_build(PartitaSimulationReports)
partita_unity_build(PartitaNNExport)
partita_unity_build(PartitaNNImport Fold.cpp Files/TensorData.cpp
  Operators/Recurrent.cpp Operators/Resize.cpp Operators/Subgraphs.cpp
  Restoration/Unfold.cpp)

# Two units: names such as StringSet are ambiguous once mlir's are visible too.
if(TARGET PartitaNNImport)
  set_target_properties(PartitaNNImport PROPERTIES UNITY_BUILD_MODE GROUP)
  file(GLOB_RECURSE sources "${PROJECT_SOURCE_DIR}/dialects/NN/Import/*.cpp")
  foreach(source IN LISTS sources)
    file(STRINGS "${source}" usesMlir REGEX "^using namespace mlir")
    set(group files)
    if(usesMlir)
      set(group operators)
    endif()
    set_source_files_properties("${source}" TARGET_DIRECTORY PartitaNNImport
      PROPERTIES UNITY_GROUP ${group})
  endforeach()
endif()
