#===- CMakeLists.txt - programs for GPUs on a CPU -------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# The libraries of CUDA, emulated, and the cuda rooms of the runtime compiled
# against them as C++. Needs nothing of CUDA.
#
#===----------------------------------------------------------------------===#

option(PARTITA_EMULATION
  "Build the emulation of CUDA and the tests that run on it" ON)
option(PARTITA_EMULATION_SWEEP
  "Also test programs for GPUs under many plans, which takes long" OFF)
if(NOT PARTITA_EMULATION)
  return()
endif()

find_package(Threads REQUIRED)

# Sources for nvcc are C++ here, with the macro by which they know it.
function(partita_compile_as_cxx)
  foreach(source IN LISTS ARGN)
    if(source MATCHES "\\.cu$")
      set_source_files_properties("${source}" PROPERTIES
        LANGUAGE CXX
        COMPILE_DEFINITIONS __CUDACC__
        COMPILE_OPTIONS -Wno-unknown-pragmas)
    endif()
  endforeach()
endfunction()

# ---- The emulation ---------------------------------------------------------

add_library(PartitaEmulation STATIC
  library/Attention.cpp
  library/AttentionRules.cpp
  library/Backend.cpp
  library/Blas.cpp
  library/Blocks.cpp
  library/Convolutions.cpp
  library/Crash.cpp
  library/Fault.cpp
  library/Fft.cpp
  library/Fragments.cpp
  library/Fibers.cpp
  library/Graphs.cpp
  library/Grouped.cpp
  library/Loops.cpp
  library/Meeting.cpp
  library/Memory.cpp
  library/Mishaps.cpp
  library/Nccl.cpp
  library/Runtime.cpp
  library/Settings.cpp
  library/Streams.cpp
  library/Threads.cpp
  library/Transfers.cpp)
target_compile_features(PartitaEmulation PUBLIC cxx_std_20)
# As the headers of CUDA.
target_include_directories(PartitaEmulation SYSTEM PUBLIC include)
target_link_libraries(PartitaEmulation PUBLIC Threads::Threads)
# The kernels do not look here for their names, the reports do.
set_source_files_properties(library/Loops.cpp PROPERTIES COMPILE_OPTIONS
  "-O3;-fno-math-errno;$<$<STREQUAL:${PARTITA_SANITIZE},thread>:-fno-sanitize=thread>;$<$<BOOL:${PARTITA_CPU_ARCH}>:-march=${PARTITA_CPU_ARCH}>")

# ---- The runtime for GPUs, on the emulation --------------------------------

set(runtime "${PROJECT_SOURCE_DIR}/runtime")
if(NOT EXISTS "${runtime}")
  # The runtime is a project of its own.
  set(runtime "${PROJECT_SOURCE_DIR}")
endif()
file(GLOB emulated CONFIGURE_DEPENDS
  "${runtime}/device/cuda/*.cpp"
  "${runtime}/comm/nccl/*.cpp"
  "${runtime}/comm/nccl/*.cu"
  "${runtime}/comm/staged/*.cpp"
  "${runtime}/kernels/cuda/*.cpp"
  "${runtime}/kernels/cuda/*.cu"
  "${runtime}/train/cuda/*.cpp"
  "${runtime}/measure/cuda/*.cpp")
partita_compile_as_cxx(${emulated})
add_library(PartitaEmulatedRuntime STATIC ${emulated})
target_link_libraries(PartitaEmulatedRuntime PUBLIC
  PartitaEmulation PartitaKernelSizes PartitaCommThreads PartitaRedistribution
  PartitaMeasureCore PartitaRuntimeTrain PartitaKernelChecks)
target_compile_definitions(PartitaEmulatedRuntime PRIVATE
  PARTITA_HAVE_CUDNN_FRONTEND)
if(TARGET PartitaCommMpi)
  target_link_libraries(PartitaEmulatedRuntime PUBLIC PartitaCommMpi)
  target_compile_definitions(PartitaEmulatedRuntime PRIVATE PARTITA_HAVE_MPI)
endif()

# The target of --emit library. Each shared object has an emulation of its own,
# so it also exports what a caller needs of CUDA.
add_library(PartitaEmulatedLibrary STATIC CallerGpu.cpp
  "${runtime}/library/cuda/NcclWorld.cpp" "${runtime}/library/cuda/Target.cpp")
target_link_libraries(PartitaEmulatedLibrary PUBLIC
  PartitaLibraryHeaders PartitaCommMessages PartitaEmulatedRuntime)
target_link_options(PartitaEmulatedLibrary INTERFACE
  -Wl,--undefined=partita_gpu_allocate)
add_dependencies(PartitaEmulatedLibrary PartitaLibraryCore)
add_dependencies(PartitaEmulatedRuntime PartitaMain)

# What emitted programs are compiled and linked with, in the form that
# RuntimeLink.cmake explains. Imported targets are known only in the folders
# that looked for them.
set(MPI_CXX_SKIP_MPICXX ON)
find_package(MPI COMPONENTS CXX QUIET)
include("${PROJECT_SOURCE_DIR}/codegen/Program/RuntimeLink.cmake")
function(partita_write_emulated_link_file target)
  set(walked "")
  set(libraries "")
  set(links "")
  set(compiles "")
  foreach(item IN ITEMS ${ARGN} ${target})
    partita_walk_link(${item})
  endforeach()
  set(text "include ${CMAKE_CURRENT_SOURCE_DIR}/include\n")
  string(APPEND text "include ${runtime}/include\n")
  foreach(flag IN LISTS compiles sanitizeFlags)
    string(APPEND text "compile ${flag}\n")
  endforeach()
  string(APPEND text "compile -D__CUDACC__\ncompile -Wno-unknown-pragmas\n")
  string(APPEND text "link -Wl,--start-group\n")
  foreach(library IN LISTS libraries)
    string(APPEND text "library $<TARGET_FILE:${library}>\n")
  endforeach()
  string(APPEND text "link -Wl,--end-group\n")
  foreach(link IN LISTS links compiles sanitizeFlags)
    string(APPEND text "link ${link}\n")
  endforeach()
  string(APPEND text "tool cxx ${CMAKE_CXX_COMPILER}\n")
  file(GENERATE
    OUTPUT "${CMAKE_ARCHIVE_OUTPUT_DIRECTORY}/${target}.link"
    CONTENT "${text}")
endfunction()
partita_write_emulated_link_file(PartitaEmulatedRuntime PartitaMain)
partita_write_emulated_link_file(PartitaEmulatedLibrary PartitaLibraryCore)

# ---- Tests ----------------------------------------------------------------

partita_add_unit_test(EmulationTest
  unit/BlocksTest.cpp
  unit/GraphsTest.cpp
  unit/LibrariesTest.cpp
  unit/MemoryTest.cpp
  unit/NcclTest.cpp
  unit/StreamTest.cpp
  RUNTIME
  LINK PartitaEmulation)

# What is right is right in any order and at any time.
if(TARGET EmulationTest)
  foreach(seed RANGE 1 2)
    add_test(NAME emulation.shaken-${seed}
      COMMAND EmulationTest "--gtest_filter=-*Fault*:*Race*:Settings*")
    set_tests_properties(emulation.shaken-${seed} PROPERTIES
      LABELS unit TIMEOUT 300
      ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT};PARTITA_EMULATION_SEED=${seed}")
  endforeach()
endif()

# The constants are CUDA's, where one can look.
if(PARTITA_CUDA_FOUND)
  add_executable(EmulatedConstants unit/Constants.cpp)
  target_link_libraries(EmulatedConstants PRIVATE PartitaEmulation)
  add_executable(CudaConstants unit/Constants.cpp)
  target_include_directories(CudaConstants SYSTEM PRIVATE
    ${CUDAToolkit_INCLUDE_DIRS} "${PARTITA_CUDNN_INCLUDE_DIR}"
    "${PARTITA_NCCL_INCLUDE_DIR}")
  add_test(NAME emulation.constants
    COMMAND "${CMAKE_COMMAND}" -DEMULATED=$<TARGET_FILE:EmulatedConstants>
      -DREAL=$<TARGET_FILE:CudaConstants>
      -P "${CMAKE_CURRENT_SOURCE_DIR}/unit/constants.cmake")
  set_tests_properties(emulation.constants PROPERTIES LABELS unit TIMEOUT 60)
endif()

# The kernels of GPUs are compared with the same references as those of CPUs.
set(kernels "${CMAKE_CURRENT_SOURCE_DIR}/../unit/kernels")
partita_add_unit_test(EmulatedKernelTests
  "${kernels}/AlignmentTest.cpp"
  "${kernels}/AttentionTest.cpp"
  "${kernels}/ConvTest.cpp"
  "${kernels}/CopyBoxesTest.cpp"
  "${kernels}/DftTest.cpp"
  "${kernels}/ElementsTest.cpp"
  "${kernels}/FusedTest.cpp"
  "${kernels}/GatherTest.cpp"
  "${kernels}/GroupNormTest.cpp"
  "${kernels}/IndexingTest.cpp"
  "${kernels}/LinearAttentionTest.cpp"
  "${kernels}/MovementTest.cpp"
  "${kernels}/NormalizeTest.cpp"
  "${kernels}/PoolTest.cpp"
  "${kernels}/RecurrentTest.cpp"
  "${kernels}/RemapTest.cpp"
  "${kernels}/RoutedTest.cpp"
  "${kernels}/SoftmaxTest.cpp"
  unit/CudnnAttentionTest.cpp
  unit/DivisorTest.cpp
  unit/RoutesTest.cpp
  unit/TiledAttentionTest.cpp
  unit/SettingsForKernels.cpp
  RUNTIME
  SLOW wide_3x3
  LINK PartitaEmulatedRuntime)

# The cases record the kernels that they launch, and a test after them misses
# none. A new program has other addresses, and so begins a new record.
if(TARGET EmulatedKernelTests AND NOT PARTITA_SANITIZE)
  set(record "${CMAKE_CURRENT_BINARY_DIR}/launched-kernels.txt")
  add_custom_command(TARGET EmulatedKernelTests POST_BUILD
    COMMAND "${CMAKE_COMMAND}" -E rm -f "${record}")
  # Only ctest knows the cases.
  set(script "${CMAKE_CURRENT_BINARY_DIR}/every-kernel.cmake")
  file(GENERATE OUTPUT "${script}" CONTENT "\
foreach(case IN LISTS EmulatedKernelTests_TESTS)
  set_tests_properties(\"\${case}\" PROPERTIES
    ENVIRONMENT_MODIFICATION \"PARTITA_EMULATION_LAUNCHED=set:${record}\")
endforeach()
add_test(emulation.every-kernel \"${PARTITA_PYTHON}\"
  \"${CMAKE_CURRENT_SOURCE_DIR}/every_kernel.py\" \"${runtime}\"
  \"$<TARGET_FILE:PartitaEmulatedRuntime>\"
  \"$<TARGET_FILE:EmulatedKernelTests>\" \"${record}\")
set_tests_properties(emulation.every-kernel PROPERTIES
  LABELS unit TIMEOUT 300 DEPENDS \"\${EmulatedKernelTests_TESTS}\")
")
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES "${script}")
endif()

# What cuBLASLt may not have an algorithm for, a kernel does behind the product.
if(TARGET EmulatedKernelTests)
  add_test(NAME emulation.plain-products
    COMMAND EmulatedKernelTests "--gtest_filter=Product.*")
  set_tests_properties(emulation.plain-products PROPERTIES
    LABELS unit TIMEOUT 60
    ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT};PARTITA_EMULATION_CUBLASLT=plain")
endif()

# cuDNN's forward pass of attention with a backward pass of matmuls.
if(TARGET EmulatedKernelTests)
  add_test(NAME emulation.mixed-attention
    COMMAND EmulatedKernelTests "--gtest_filter=CudnnCalls.*")
  set_tests_properties(emulation.mixed-attention PROPERTIES
    LABELS unit TIMEOUT 60
    ENVIRONMENT
      "${PARTITA_TEST_ENVIRONMENT};PARTITA_EMULATION_CUDNN=nondeterministic")
endif()

# Experts on a cuDNN with grouped matmuls, and on one with no reproducible one.
if(TARGET EmulatedKernelTests)
  foreach(engine IN ITEMS deterministic nondeterministic)
    add_test(NAME emulation.grouped-${engine}
      COMMAND EmulatedKernelTests "--gtest_filter=Routed.*Half*")
    set_tests_properties(emulation.grouped-${engine} PROPERTIES
      LABELS unit TIMEOUT 120
      ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT};\
PARTITA_EMULATION_CUDNN_VERSION=92800;PARTITA_EMULATION_CUDNN=${engine}")
  endforeach()
endif()

# Other generations of GPUs than the emulation's usual one accept other graphs.
if(TARGET EmulatedKernelTests)
  foreach(architecture IN ITEMS 80 100 120)
    add_test(NAME emulation.attention-sm${architecture}
      COMMAND EmulatedKernelTests
        "--gtest_filter=Cudnn*.pa*:Cudnn*.trained_*:Cudnn*.the_emulation_*:MatmulTiles.take_*")
    set_tests_properties(emulation.attention-sm${architecture} PROPERTIES
      LABELS unit TIMEOUT 60
      ENVIRONMENT
        "${PARTITA_TEST_ENVIRONMENT};PARTITA_EMULATION_ARCH=${architecture}")
  endforeach()
endif()

partita_add_unit_test(AttentionTableTest unit/AttentionTableTest.cpp
  RUNTIME
  LINK PartitaKernelSizes)
if(TARGET AttentionTableTest)
  target_compile_definitions(AttentionTableTest PRIVATE
    PARTITA_ATTENTION_PAGE="${runtime}/../docs/reference/kernels.md")
endif()

# And the channels by the suite of all channels.
foreach(channel IN ITEMS Nccl Staged)
  partita_add_unit_test(${channel}ChannelTest unit/${channel}ChannelTest.cpp
    RUNTIME
    SLOW "LargeBuffersOn[4-8]|LargeBuckets"
    TIMEOUT 300
    LINK PartitaChannelCases PartitaEmulatedRuntime)
endforeach()

# And what else the runtime does with GPUs.
partita_add_unit_test(EmulatedDeviceTests
  unit/PrefetchTest.cpp
  unit/StepGraphTest.cpp
  unit/SettingsForKernels.cpp
  RUNTIME
  LINK PartitaEmulatedRuntime)

# The compiler prints the launches, so a build of the runtime alone has none.
if(TARGET partita-measure-cuda-source)
  partita_add_unit_test(EmulatedMeasureTests unit/MeasuredLaunchesTest.cpp
    RUNTIME
    LINK PartitaMeasureCore PartitaEmulatedRuntime)
endif()
if(TARGET EmulatedMeasureTests)
  add_dependencies(EmulatedMeasureTests partita-measure-cuda-source)
  target_compile_definitions(EmulatedMeasureTests PRIVATE __CUDACC__)
  target_compile_options(EmulatedMeasureTests PRIVATE -Wno-unknown-pragmas)
  target_include_directories(EmulatedMeasureTests PRIVATE
    "${PROJECT_BINARY_DIR}/tools/partita-measure")
endif()

if(TARGET EmulatedKernelTests)
  target_compile_definitions(EmulatedKernelTests PRIVATE PARTITA_TEST_CUDA)
  foreach(channel IN ITEMS Nccl Staged)
    target_include_directories(${channel}ChannelTest PRIVATE
      "${CMAKE_CURRENT_SOURCE_DIR}/..")
  endforeach()
endif()

if(PARTITA_EMULATION_SWEEP AND PARTITA_BUILD_COMPILER)
  file(GLOB models CONFIGURE_DEPENDS
    "${CMAKE_CURRENT_SOURCE_DIR}/../Inputs/models/*.onnx")
  add_test(NAME emulation.sweep
    COMMAND "${PARTITA_PYTHON}"
      "${CMAKE_CURRENT_SOURCE_DIR}/../sweep/exactness.py"
      "$<TARGET_FILE:partita>"
      "${CMAKE_ARCHIVE_OUTPUT_DIRECTORY}/PartitaRuntimeCpu.link"
      "${CMAKE_CURRENT_BINARY_DIR}/sweep" ${models}
      --random 12 --methods 12 --ranks 2,3,4,8 --emulation
      "${CMAKE_ARCHIVE_OUTPUT_DIRECTORY}/PartitaEmulatedRuntime.link")
  set_tests_properties(emulation.sweep PROPERTIES
    LABELS slow TIMEOUT 7200 PROCESSORS 2
    ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;OMP_NUM_THREADS=1;\
PARTITA_EMULATION_SEED=1")
endif()
