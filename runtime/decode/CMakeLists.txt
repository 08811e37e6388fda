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

# Linked by path, so that neither the link files of emitted programs nor the
# installed package have to find them again.
set(decoders jpeg png zip)
set(decoderHeaders jpeglib.h png.h zip.h)
foreach(name header IN ZIP_LISTS decoders decoderHeaders)
  find_library(PARTITA_${name}_LIBRARY ${name})
  find_path(PARTITA_${name}_INCLUDE_DIR ${header})
  if(NOT PARTITA_${name}_LIBRARY OR NOT PARTITA_${name}_INCLUDE_DIR)
    message(FATAL_ERROR "lib${name} not found: install lib${name}-dev")
  endif()
  target_include_directories(PartitaRuntimeDecode SYSTEM PRIVATE
    "${PARTITA_${name}_INCLUDE_DIR}")
  target_link_libraries(PartitaRuntimeDecode PRIVATE
    "${PARTITA_${name}_LIBRARY}")
endforeach()
