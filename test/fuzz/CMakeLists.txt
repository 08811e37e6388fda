#===- CMakeLists.txt - libFuzzer targets of the readers ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# A project of its own, which tools/fuzz builds with Clang. It compiles only the
# readers; generated headers and all else come from the build in PARTITA_BUILD.
#
#===----------------------------------------------------------------------===#

cmake_minimum_required(VERSION 4.4)
project(PartitaFuzz LANGUAGES C CXX)

get_filename_component(root ../.. ABSOLUTE)
set(PARTITA_BUILD "${root}/build/release" CACHE PATH "A build of Partita")
set(PARTITA_SANITIZE address)
list(APPEND CMAKE_MODULE_PATH "${root}/cmake")
include(PartitaSettings)
include(PartitaMLIR)
find_package(Protobuf REQUIRED)

include_directories("${root}" "${root}/runtime" "${root}/runtime/include")
include_directories(BEFORE SYSTEM "${root}/cmake/abi" "${PARTITA_BUILD}"
  "${PARTITA_BUILD}/dialects/NN/Import")
add_compile_options(-O1 -gline-tables-only -fsanitize=fuzzer-no-link)

# partita_add_fuzzed(NAME DIRECTORY source... [BUILT name...] [LINK library...])
# Instrumented sources. BUILT names libraries of PARTITA_BUILD, users first.
function(partita_add_fuzzed name directory)
  cmake_parse_arguments(PARSE_ARGV 2 arg "" "" "BUILT;LINK")
  list(TRANSFORM arg_UNPARSED_ARGUMENTS PREPEND "${root}/${directory}/")
  list(TRANSFORM arg_BUILT REPLACE ".+" "${PARTITA_BUILD}/lib/libPartita\\0.a")
  add_library(${name} STATIC ${arg_UNPARSED_ARGUMENTS})
  target_link_libraries(${name} PUBLIC ${arg_BUILT} ${arg_LINK})
endfunction()

function(partita_add_fuzzer name source library)
  add_executable(fuzz-${name} ${source})
  target_link_libraries(fuzz-${name} PRIVATE ${library} -fsanitize=fuzzer)
endfunction()

partita_add_fuzzed(Text runtime/text Quantity.cpp Spelling.cpp TextFile.cpp)
partita_add_fuzzed(Io runtime/io
  ArrayView.cpp Digest.cpp File.cpp FourBitWeight.cpp Json.cpp NpyFile.cpp
  Safetensors.cpp SafetensorsFormat.cpp
  BUILT RuntimeBase LINK Text)
partita_add_fuzzed(Npz runtime/decode NpzFile.cpp LINK Io zip)
partita_add_fuzzed(Checkpoint runtime/checkpoint Index.cpp LINK Io)

set(compiler Io PartitaCompilerFlags PartitaMLIR)
set(dialects SPMD NNKernels NN Optimizers Dist Dialect)
partita_add_fuzzed(Onnx dialects/NN/Import
  Constant.cpp Files/ExternalData.cpp Files/FourBitTensors.cpp
  Files/HubSource.cpp Files/TensorData.cpp Files/WireFormat.cpp
  BUILT OnnxProto ${dialects} LINK ${compiler} protobuf::libprotobuf-lite)
partita_add_fuzzed(Plan passes/Plan/Request
  PlanReader.cpp SplitText.cpp SyncText.cpp
  BUILT Layouts Machine ${dialects} LINK ${compiler})
partita_add_fuzzed(Machine passes/Analysis/Calibration
  Calibration.cpp Curves.cpp Ethernet.cpp Kriging.cpp LinkCurves.cpp
  MachineFile.cpp MachineReader.cpp MachineShortForm.cpp
  BUILT Cost Machine ${dialects} LINK ${compiler})

partita_add_fuzzer(calibration CalibrationFuzzer.cpp Machine)
partita_add_fuzzer(checkpoint CheckpointFuzzer.cpp Checkpoint)
partita_add_fuzzer(machine MachineFuzzer.cpp Machine)
partita_add_fuzzer(npy NpyFuzzer.cpp Io)
partita_add_fuzzer(npz NpzFuzzer.cpp Npz)
partita_add_fuzzer(onnx OnnxFuzzer.cpp Onnx)
partita_add_fuzzer(plan PlanFuzzer.cpp Plan)
partita_add_fuzzer(safetensors SafetensorsFuzzer.cpp Io)
partita_add_fuzzer(short_form ShortFormFuzzer.cpp Machine)
target_compile_definitions(fuzz-machine PRIVATE
  PARTITA_CALIBRATION="${root}/test/Inputs/calibration.json")
