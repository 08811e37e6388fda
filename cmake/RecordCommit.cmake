#===- RecordCommit.cmake - the commit that a build is made from -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# usage: cmake -DOUTPUT=FILE -P RecordCommit.cmake
#
# The tools read the commit from this file. Compiled in, it would change them
# with every commit, and with them the keys of all cached programs.
#
#===----------------------------------------------------------------------===#

cmake_minimum_required(VERSION 4.4)
get_filename_component(root "${CMAKE_CURRENT_LIST_DIR}" DIRECTORY)
# git archive fills this in.
set(commit "$Format:%H$")
# An archive may have been unpacked inside another project's repository.
if(commit MATCHES "Format" AND EXISTS "${root}/.git")
  execute_process(COMMAND git rev-parse --verify HEAD
    WORKING_DIRECTORY "${root}" OUTPUT_VARIABLE commit ERROR_QUIET)
  execute_process(
    COMMAND git --no-optional-locks status --porcelain --untracked-files=no
    WORKING_DIRECTORY "${root}" OUTPUT_VARIABLE changes ERROR_QUIET)
endif()
if(commit MATCHES "^[0-9a-f]+")
  string(SUBSTRING "${commit}" 0 12 commit)
  if(changes)
    string(APPEND commit ", modified")
  endif()
else()
  set(commit "unknown")
endif()
file(CONFIGURE OUTPUT "${OUTPUT}" CONTENT "@commit@\n" @ONLY)
