add_subdirectory(Solver)
add_subdirectory(Problem)
add_subdirectory(Selection)
