#===- CMakeLists.txt - samples, their order and their loader -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeData
  ArrayData.cpp
  ArrayFiles.cpp
  ArraySource.cpp
  BatchOrder.cpp
  ClassNames.cpp
  ClassNumbering.cpp
  DataOptions.cpp
  Description.cpp
  EntryData.cpp
  EntryShapes.cpp
  FileNames.cpp
  Geometry.cpp
  ImageData.cpp
  ImageFolder.cpp
  ImageSource.cpp
  ImageTransform.cpp
  InputReader.cpp
  Labels.cpp
  Loader.cpp
  LoaderOrder.cpp
  Manifest.cpp
  Masking.cpp
  OpenData.cpp
  Pixels.cpp
  Preferences.cpp
  PythonDataset.cpp
  SampleFileData.cpp
  SampleFiles.cpp
  SampleOrder.cpp
  SampleServer.cpp
  Samples.cpp
  Sequences.cpp
  SyntheticSamples.cpp
  Tokens.cpp
  ValidationSplit.cpp
  LINK PartitaRuntimeDecode PartitaRuntimeStep PartitaRuntimeTrace)
partita_link_by_path(PartitaRuntimeData utf8proc utf8proc.h)

# Programs carry the text of the Python modules that run a Dataset.
set(workers
  "${PARTITA_RUNTIME_SOURCE_DIR}/../tools/python/partita_torch/workers")
set(sources "")
foreach(module IN ITEMS blocks fields guard loader_rows loader_steps loaders
    loading pool probe processes readers seeding server startup torch_internals
    user_code walker)
  file(READ "${workers}/${module}.py" text)
  string(APPEND sources "{\"${module}\", R\"python(${text})python\"},\n")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
    "${workers}/${module}.py")
endforeach()
file(CONFIGURE OUTPUT ServerSources.inc CONTENT "@sources@" @ONLY)
target_include_directories(PartitaRuntimeData PRIVATE
  "${CMAKE_CURRENT_BINARY_DIR}")
