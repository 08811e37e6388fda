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
  ClassNames.cpp
  DataOptions.cpp
  Description.cpp
  FileNames.cpp
  ImageData.cpp
  ImageFolder.cpp
  ImageTransform.cpp
  Labels.cpp
  Loader.cpp
  Masking.cpp
  OpenData.cpp
  SampleOrder.cpp
  Samples.cpp
  Sequences.cpp
  StartValues.cpp
  SyntheticSamples.cpp
  Tokens.cpp
  LINK PartitaRuntimeDecode PartitaRuntimeTrace)
