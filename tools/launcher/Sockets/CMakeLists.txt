# Small programs link these two, so they need neither LLVM nor the runtime.
add_library(PartitaRoutes STATIC Routes.cpp)
target_include_directories(PartitaRoutes PUBLIC "${PROJECT_SOURCE_DIR}")

find_package(OpenSSL 3 REQUIRED)
add_library(PartitaPeers STATIC Peer.cpp Tls.cpp)
target_include_directories(PartitaPeers PUBLIC "${PROJECT_SOURCE_DIR}")
target_link_libraries(PartitaPeers PRIVATE OpenSSL::SSL)
