add_subdirectory(Cost)
add_subdirectory(Calibration)
add_subdirectory(Simulator)
