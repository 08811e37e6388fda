#===- RuntimeLink.cmake - what emitted programs are linked with ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# The compiler builds emitted programs without CMake: it would take longer than
# compiling them. This writes down, beside the runtime's libraries, what CMake
# knows about linking them. One argument per line:
#
#   include FOLDER    relative to the file, or absolute
#   compile FLAG      for compiling
#   library FILE      of the runtime, relative to the file
#   link ARGUMENT     any other argument of the linker
#   lowest-arch N     the oldest GPU that the runtime has code for
#   tool NAME FILE    the runtime's cxx, nvcc, nvcc-host or mpirun
#
# The wheel's files have two more kinds of line:
#
#   search FOLDER     relative to the file, or absolute
#   find NAME         a library whose file name begins so, in the folders of
#                     $PARTITA_LIBRARY_PATH or else in those of "search"
#
# The compiler replaces the CPU kernels by the variant that suits --cpu-arch.
#
#===----------------------------------------------------------------------===#

# Adds what `item` and what it links bring to the lists `libraries`, `links`
# and `compiles` of the caller, dependencies after those that use them.
function(partita_walk_link item)
  string(REGEX REPLACE "^\\$<LINK_ONLY:(.*)>$" "\\1" item "${item}")
  string(REGEX REPLACE "^\\$<BUILD_INTERFACE:(Partita.*)>$" "\\1" item "${item}")
  if(item STREQUAL "" OR item IN_LIST walked)
    return()
  endif()
  list(APPEND walked "${item}")
  if(TARGET "${item}")
    get_target_property(target "${item}" ALIASED_TARGET)
    if(NOT target)
      set(target "${item}")
    endif()
    get_target_property(type "${target}" TYPE)
    get_target_property(isImported "${target}" IMPORTED)
    get_target_property(options "${target}" INTERFACE_LINK_OPTIONS)
    get_target_property(flags "${target}" INTERFACE_COMPILE_OPTIONS)
    get_target_property(items "${target}" INTERFACE_LINK_LIBRARIES)
    if(type STREQUAL "STATIC_LIBRARY" AND NOT isImported)
      list(APPEND libraries "${target}")
    elseif(NOT type STREQUAL "INTERFACE_LIBRARY")
      list(APPEND links "$<TARGET_FILE:${target}>")
    endif()
    if(options)
      # Newer versions of CMake hand out MPI's options in their own notation.
      list(TRANSFORM options REPLACE "^\\$<HOST_LINK:(.*)>$" "\\1")
      list(TRANSFORM options REPLACE "^SHELL:" "")
      string(REPLACE "$<COMMA>" "," options "${options}")
      string(REPLACE " " ";" options "${options}")
      list(APPEND links ${options})
    endif()
    if(flags)
      foreach(flag IN LISTS flags)
        # Flags for one language are those of C++.
        string(REGEX REPLACE "^\\$<\\$<COMPILE_LANGUAGE:CXX>:(.*)>$" "\\1"
          flag "${flag}")
        string(REGEX REPLACE "^SHELL:" "" flag "${flag}")
        if(NOT flag MATCHES "^\\$<")
          list(APPEND compiles "${flag}")
        endif()
      endforeach()
    endif()
    foreach(each IN LISTS items)
      if(each)
        partita_walk_link("${each}")
      endif()
    endforeach()
  elseif(item MATCHES "^-" OR item MATCHES "/")
    list(APPEND links "${item}")
  elseif(item MATCHES "::")
    message(WARNING
      "emitted programs will not link: ${item}, which the runtime uses, is not "
      "known in ${CMAKE_CURRENT_SOURCE_DIR}")
  elseif(NOT item MATCHES "^\\$<")
    list(APPEND links "-l${item}")
  endif()
  foreach(result IN ITEMS walked libraries links compiles)
    set(${result} "${${result}}" PARENT_SCOPE)
  endforeach()
endfunction()

# partita_write_link_file(TARGET [library...]): TARGET.link beside the libraries,
# and its installed form. Sets `libraries` to the runtime's own.
function(partita_write_link_file target)
  set(walked "")
  set(libraries "")
  set(links "")
  set(compiles "")
  foreach(item IN ITEMS ${ARGN} "${target}")
    partita_walk_link("${item}")
  endforeach()
  list(REMOVE_DUPLICATES compiles)
  set(text "")
  string(REGEX MATCHALL "[0-9]+" archs "${CMAKE_CUDA_ARCHITECTURES}")
  if(target MATCHES "Cuda$" AND archs)
    list(SORT archs COMPARE NATURAL)
    list(GET archs 0 oldest)
    string(APPEND text "lowest-arch ${oldest}\n")
  endif()
  string(APPEND text "tool cxx ${CMAKE_CXX_COMPILER}\n")
  if(target MATCHES "Cuda$" AND CMAKE_CUDA_COMPILER)
    string(APPEND text "tool nvcc ${CMAKE_CUDA_COMPILER}\n"
      "tool nvcc-host ${CMAKE_CUDA_HOST_COMPILER}\n")
  endif()
  if(MPI_CXX_FOUND AND MPIEXEC_EXECUTABLE)
    get_filename_component(folder "${MPIEXEC_EXECUTABLE}" DIRECTORY)
    string(APPEND text "tool mpirun ${folder}/mpirun\n")
  endif()
  foreach(flag IN LISTS compiles sanitizeFlags)
    string(APPEND text "compile ${flag}\n")
  endforeach()
  # A group, because the walk lists a library before its second user.
  string(APPEND text "link -Wl,--start-group\n")
  foreach(library IN LISTS libraries)
    string(APPEND text "library $<TARGET_FILE_NAME:${library}>\n")
  endforeach()
  string(APPEND text "link -Wl,--end-group\n")
  foreach(link IN LISTS links compiles sanitizeFlags)
    string(APPEND text "link ${link}\n")
    get_filename_component(folder "${link}" DIRECTORY)
    if(link MATCHES "^/.*\\.so" AND
       NOT folder IN_LIST CMAKE_CXX_IMPLICIT_LINK_DIRECTORIES)
      string(APPEND text "link -Wl,-rpath,${folder}\n")
    endif()
  endforeach()
  set(built "${CMAKE_ARCHIVE_OUTPUT_DIRECTORY}/${target}.link")
  set(installed "${CMAKE_CURRENT_BINARY_DIR}/installed/${target}.link")
  file(GENERATE OUTPUT "${built}" CONTENT
    "include ${PROJECT_SOURCE_DIR}/runtime/include\n${text}")
  file(RELATIVE_PATH toInclude "/${CMAKE_INSTALL_LIBDIR}"
    "/${CMAKE_INSTALL_INCLUDEDIR}")
  # Nothing that is installed depends on this host's CPU.
  list(GET PARTITA_CPU_LEVELS 0 lowest)
  string(REPLACE "Cpu-${PARTITA_CPU_LEVEL}" "Cpu-${lowest}" text "${text}")
  file(GENERATE OUTPUT "${installed}" CONTENT "include ${toInclude}\n${text}")
  install(FILES "${installed}" DESTINATION "${CMAKE_INSTALL_LIBDIR}")
  set(libraries "${libraries}" PARENT_SCOPE)
endfunction()
