#===- CMakeLists.txt - compressed files, read by libraries ---------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeDecode
  ImageFile.cpp
  NpzFile.cpp
  LINK PartitaRuntimeIO)

partita_link_by_path(PartitaRuntimeDecode jpeg jpeglib.h)
partita_link_by_path(PartitaRuntimeDecode png png.h)
partita_link_by_path(PartitaRuntimeDecode zip zip.h)
