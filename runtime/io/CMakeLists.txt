#===- CMakeLists.txt - files and their formats ---------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeIO
  AdapterWeights.cpp
  ArrayView.cpp
  CheckpointKeys.cpp
  Digest.cpp
  Encoding.cpp
  File.cpp
  FileLock.cpp
  FolderLease.cpp
  FollowedPath.cpp
  FourBitWeight.cpp
  Json.cpp
  MixCodes.cpp
  LogFile.cpp
  NpyFile.cpp
  NumberList.cpp
  OutputFile.cpp
  PeftReader.cpp
  RangeFile.cpp
  Safetensors.cpp
  SafetensorsFormat.cpp
  WeightsFile.cpp
  LINK PartitaRuntimeBase PartitaRuntimeText)

find_path(PARTITA_NLOHMANN_JSON_DIR nlohmann/json.hpp REQUIRED)
target_include_directories(PartitaRuntimeIO SYSTEM PUBLIC
  "$<BUILD_INTERFACE:${PARTITA_NLOHMANN_JSON_DIR}>")

# Used as a header, so that programs need no further library.
find_path(PARTITA_XXHASH_DIR xxhash.h REQUIRED)
target_include_directories(PartitaRuntimeIO SYSTEM PUBLIC
  "$<BUILD_INTERFACE:${PARTITA_XXHASH_DIR}>")
