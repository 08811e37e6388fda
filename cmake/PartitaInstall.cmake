#===- PartitaInstall.cmake - tools, manual and Debian package ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# The runtime installs itself. Included by tools/, so that runtime/all and
# tools/all build everything that is installed. The tools find each other and
# the runtime relative to their own location, so the tree can be moved.
#
#===----------------------------------------------------------------------===#

include(GNUInstallDirs)

foreach(tool IN ITEMS partita partita-opt partita-translate partita-check
    partita-lsp-server partita-measure partita-measure-cuda)
  if(TARGET ${tool})
    # MLIR and CUDA are usually outside the loader's path.
    set_target_properties(${tool} PROPERTIES INSTALL_RPATH_USE_LINK_PATH ON)
    install(TARGETS ${tool} DESTINATION bin)
  endif()
endforeach()

function(partita_install_completion shell directory name)
  set(script "${CMAKE_CURRENT_BINARY_DIR}/completion.${shell}")
  add_custom_command(OUTPUT "${script}" DEPENDS partita
    COMMAND "${CMAKE_COMMAND}" -E env
      ASAN_OPTIONS=allow_user_poisoning=0:detect_leaks=0
      $<TARGET_FILE:partita> completion ${shell} > "${script}")
  add_custom_target(partita-completion-${shell} ALL DEPENDS "${script}")
  install(FILES "${script}" RENAME ${name}
    DESTINATION "${CMAKE_INSTALL_DATADIR}/${directory}")
endfunction()
partita_install_completion(bash bash-completion/completions partita)
partita_install_completion(zsh zsh/vendor-completions _partita)
partita_install_completion(fish fish/vendor_completions.d partita.fish)

set(manual "${CMAKE_INSTALL_DATADIR}/doc/partita")
install(DIRECTORY "${PROJECT_SOURCE_DIR}/docs" DESTINATION "${manual}")
install(FILES "${PROJECT_SOURCE_DIR}/README.md" "${PROJECT_SOURCE_DIR}/LICENSE"
  "${PROJECT_SOURCE_DIR}/CHANGELOG.md" "${PROJECT_SOURCE_DIR}/CONTRIBUTING.md"
  DESTINATION "${manual}")
install(FILES
  "${PROJECT_SOURCE_DIR}/runtime/kernels/cpu/third_party/pocketfft/LICENSE.md"
  DESTINATION "${manual}/licenses/pocketfft")
install(DIRECTORY "${PROJECT_SOURCE_DIR}/tools/python/partita_torch"
  DESTINATION "${CMAKE_INSTALL_DATADIR}/partita/python"
  PATTERN __pycache__ EXCLUDE)
# The manual links to the examples, and the package copies them out.
file(GLOB examples LIST_DIRECTORIES false CONFIGURE_DEPENDS
  "${PROJECT_SOURCE_DIR}/examples/*")
install(FILES ${examples} DESTINATION "${manual}/examples")
install(FILES ${examples}
  DESTINATION "${CMAKE_INSTALL_DATADIR}/partita/python/partita_torch/examples")

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME partita)
set(CPACK_PACKAGE_CONTACT "The Partita maintainers" CACHE STRING
  "Maintainer of the Debian package")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "Compiler for distributed training")
set(CPACK_PACKAGE_DESCRIPTION "Compiles an ONNX model to a program that trains \
it on several CPUs or GPUs.")
set(CPACK_PACKAGE_DIRECTORY "${PROJECT_BINARY_DIR}")
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "cmake (>= 4.4), python3")
# dpkg finds what the tools load. What they compile and link programs with is
# listed here; the link files name the OpenMP library of this very compiler.
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(depends g++ libdnnl-dev libjpeg-dev libpng-dev libutf8proc-dev
  libzip-dev ocl-icd-opencl-dev)
string(REGEX MATCH "^[0-9]+" major "${CMAKE_CXX_COMPILER_VERSION}")
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  list(APPEND depends g++-${major})
else()
  list(APPEND depends clang-${major} libomp-${major}-dev)
endif()
if(TARGET PartitaCommMpi)
  list(APPEND depends libopenmpi-dev openmpi-bin rsync)
endif()
list(JOIN depends ", " CPACK_DEBIAN_PACKAGE_DEPENDS)
include(CPack)
