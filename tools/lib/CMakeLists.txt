add_subdirectory(Report)
add_subdirectory(Compare)
add_subdirectory(Published)
