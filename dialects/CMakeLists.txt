add_subdirectory(Partita)
add_subdirectory(NN)
add_subdirectory(Dist)
add_subdirectory(SPMD)
