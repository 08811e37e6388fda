# The programs; the scripts beside them need no build.
foreach(tool IN ITEMS
    check frontend launcher doctor profile reports partita partita-opt
    partita-translate partita-lsp-server partita-measure channels-bench
    kernels-bench)
  partita_add_room(${tool})
endforeach()

set(commitFile "${PROJECT_BINARY_DIR}/share/partita/commit")
add_custom_target(partita-commit COMMAND "${CMAKE_COMMAND}"
  "-DOUTPUT=${commitFile}" -P "${PROJECT_SOURCE_DIR}/cmake/RecordCommit.cmake"
  VERBATIM)
install(FILES "${commitFile}" DESTINATION share/partita)

add_dependencies(partita partita-commit partita-probe partita-gpus
  partita-bind partita-relay partita-route partita-rsh)

# What training on this machine needs, without and with a GPU. The compiler
# brings the runtime and the one level of CPU kernels that suits this machine.
add_custom_target(partita-cpu)
add_dependencies(partita-cpu partita partita-opt partita-translate partita-check)
add_custom_target(partita-gpu)
add_dependencies(partita-gpu partita-cpu)
if(TARGET PartitaRuntimeCuda)
  add_dependencies(partita-gpu PartitaRuntimeCuda-libraries
    PartitaLibraryCuda-libraries)
endif()

include(PartitaInstall)
