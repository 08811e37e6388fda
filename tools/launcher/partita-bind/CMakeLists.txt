# Any host's Open MPI loads this, so it needs only libc, and no sanitizer.
add_library(partita-bind MODULE partita-bind.cpp)
target_compile_options(partita-bind PRIVATE -fno-sanitize=all)
target_link_options(partita-bind PRIVATE -fno-sanitize=all -Wl,--as-needed)
set_target_properties(partita-bind PROPERTIES PREFIX ""
  LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/libexec/partita")
install(TARGETS partita-bind DESTINATION libexec/partita)
