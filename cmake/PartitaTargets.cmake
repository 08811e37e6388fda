#===- PartitaTargets.cmake - functions that declare our targets ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# partita_add_library, partita_add_tool and partita_add_unit_test keep the
# rooms' CMake files down to a list of sources and a list of what they use.
#
#===----------------------------------------------------------------------===#

# partita_add_room(NAME): adds a folder that has a CMakeLists.txt.
function(partita_add_room room)
  if(EXISTS "${CMAKE_CURRENT_SOURCE_DIR}/${room}/CMakeLists.txt")
    add_subdirectory(${room})
  endif()
endfunction()

# partita_optimize(FLAG target...): replaces the -O3 of a release build, where
# the time to compile counts for more than the time to run. The last call wins.
function(partita_optimize flag)
  foreach(name IN LISTS ARGN)
    if(TARGET ${name})
      target_compile_options(${name} PRIVATE
        $<$<AND:$<CONFIG:Release>,$<COMPILE_LANGUAGE:CXX>>:${flag}>)
    endif()
  endforeach()
endfunction()

# Gives a target the largest precompiled header that its link list allows.
function(partita_reuse_pch name)
  set(pch PartitaPch)
  get_target_property(libraries ${name} LINK_LIBRARIES)
  foreach(library IN LISTS libraries)
    set(theirs "")
    if(TARGET ${library})
      get_target_property(theirs ${library} PRECOMPILE_HEADERS_REUSE_FROM)
    endif()
    if(library STREQUAL "PartitaNN" OR theirs STREQUAL "PartitaDialectsPch")
      set(pch PartitaDialectsPch)
    endif()
  endforeach()
  target_precompile_headers(${name} REUSE_FROM ${pch})
endfunction()

# What libraries and programs of the compiler have in common.
function(partita_set_up_compiler_target name exceptions)
  target_link_libraries(${name} PRIVATE PartitaCompilerFlags)
  partita_optimize(-O1 ${name})
  if(exceptions)
    set_target_properties(${name} PROPERTIES PARTITA_EXCEPTIONS ON)
  elseif(PARTITA_PCH)
    partita_reuse_pch(${name})
  endif()
endfunction()

# partita_add_library(NAME source... [EXCEPTIONS] [LINK library...]
#                     [DEPENDS target...])
# A static library of the compiler. LINK names the other libraries of ours
# (and third ones) it uses; MLIR and LLVM are always there. DEPENDS
# names the tablegen targets whose headers its sources include. EXCEPTIONS is
# for sources that must catch what a third library throws.
function(partita_add_library name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "EXCEPTIONS" "" "LINK;DEPENDS")
  add_library(${name} STATIC ${arg_UNPARSED_ARGUMENTS})
  target_link_libraries(${name} PUBLIC ${arg_LINK} PartitaMLIR)
  partita_set_up_compiler_target(${name} "${arg_EXCEPTIONS}")
  if(arg_DEPENDS)
    add_dependencies(${name} ${arg_DEPENDS})
  endif()
endfunction()

# partita_add_passes(GROUP source... [LINK library...])
# The library PartitaGROUP of the passes that Passes.td declares.
function(partita_add_passes group)
  set(LLVM_TARGET_DEFINITIONS Passes.td)
  mlir_tablegen(Passes.h.inc -gen-pass-decls -name ${group})
  add_public_tablegen_target(Partita${group}PassIncGen)
  partita_add_library(Partita${group} ${ARGN} DEPENDS Partita${group}PassIncGen)
endfunction()

# partita_add_tool(NAME source... [EXCEPTIONS] [LINK library...]
#                  [DEPENDS target...])
# A program of the compiler, written to bin/ of the build folder.
function(partita_add_tool name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "EXCEPTIONS" "" "LINK;DEPENDS")
  add_executable(${name} ${arg_UNPARSED_ARGUMENTS})
  target_link_libraries(${name} PRIVATE ${arg_LINK} PartitaMLIR)
  partita_set_up_compiler_target(${name} "${arg_EXCEPTIONS}")
  if(arg_DEPENDS)
    add_dependencies(${name} ${arg_DEPENDS})
  endif()
endfunction()

# partita_add_unit_test(NAME source... [RUNTIME] [EXCEPTIONS]
#                       [LINK library...] [TIMEOUT seconds])
# A GoogleTest program whose cases are tests of ctest, named NAME.Suite.Case, or
# together one test, NAME, in a sanitized build.
# RUNTIME says that it tests the runtime and is compiled without MLIR; the
# others exist only in builds of the compiler. Cases that match the regular
# expression SLOW get the label `slow`.
function(partita_add_unit_test name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "RUNTIME;EXCEPTIONS" "TIMEOUT;SLOW"
    "LINK")
  if(NOT TARGET GTest::gtest_main OR
     NOT (arg_RUNTIME OR PARTITA_BUILD_COMPILER))
    return()
  endif()
  add_executable(${name} ${arg_UNPARSED_ARGUMENTS})
  target_link_libraries(${name} PRIVATE ${arg_LINK} GTest::gtest_main)
  if(NOT arg_RUNTIME)
    target_link_libraries(${name} PRIVATE PartitaMLIR)
    partita_set_up_compiler_target(${name} "${arg_EXCEPTIONS}")
  else()
    partita_optimize(-Og ${name})
  endif()
  set_target_properties(${name} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/test/bin")
  if(NOT arg_SLOW)
    set(arg_SLOW "^$")
  endif()
  if(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 120)
  endif()
  # Under a sanitizer a program takes longer to start than most cases take, so
  # one process runs them all; tools/count-tests counts them by its report.
  if(PARTITA_SANITIZE)
    set(report "${PROJECT_BINARY_DIR}/test/results/${name}.xml")
    add_test(NAME ${name} COMMAND ${name} "--gtest_output=xml:${report}")
    math(EXPR limit "10 * ${arg_TIMEOUT}")
    set_tests_properties(${name} PROPERTIES
      LABELS unit TIMEOUT ${limit}
      ENVIRONMENT "${PARTITA_TEST_ENVIRONMENT}")
    return()
  endif()
  # The cases are listed when ctest starts, so that building runs nothing.
  gtest_discover_tests(${name}
    TEST_PREFIX "${name}."
    NO_PRETTY_VALUES
    DISCOVERY_MODE PRE_TEST
    DISCOVERY_TIMEOUT 60
    PROPERTIES
      LABELS unit
      TIMEOUT ${arg_TIMEOUT})
  # A property that is a list would fall apart on its way through
  # gtest_discover_tests, so it is set when ctest has listed the cases.
  set(script "${CMAKE_CURRENT_BINARY_DIR}/${name}-environment.cmake")
  file(WRITE "${script}"
    "foreach(case IN LISTS ${name}_TESTS)\n"
    "  set_tests_properties(\"\${case}\" PROPERTIES\n"
    "    ENVIRONMENT \"${PARTITA_TEST_ENVIRONMENT}\")\n"
    "  if(case MATCHES \"${arg_SLOW}\")\n"
    "    set_tests_properties(\"\${case}\" PROPERTIES LABELS slow)\n"
    "  endif()\n"
    "endforeach()\n")
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES "${script}")
endfunction()
