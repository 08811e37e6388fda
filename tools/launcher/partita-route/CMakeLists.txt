# partita train copies this program to hosts, so it needs no shared library.
add_executable(partita-route partita-route.cpp)
target_link_libraries(partita-route PRIVATE PartitaRoutes)
if(NOT PARTITA_SANITIZE)
  target_link_options(partita-route PRIVATE -static -s -Wl,--gc-sections)
endif()
set_target_properties(partita-route PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/libexec/partita")
install(TARGETS partita-route DESTINATION libexec/partita)
