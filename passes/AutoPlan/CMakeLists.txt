add_subdirectory(Solver)
add_subdirectory(Problem)
