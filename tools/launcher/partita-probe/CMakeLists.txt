add_executable(partita-probe partita-probe.cpp)
target_link_libraries(partita-probe PRIVATE PartitaPeers)
set_target_properties(partita-probe PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/libexec/partita")
install(TARGETS partita-probe DESTINATION libexec/partita)
