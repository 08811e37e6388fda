add_subdirectory(IR)
add_subdirectory(Interfaces)
add_subdirectory(Machine)
