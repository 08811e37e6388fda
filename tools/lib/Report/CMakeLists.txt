# The writer of reports: plain C++ that knows nothing of the compiler, so that
# whatever has figures can use it.
add_library(PartitaReport STATIC
  Assets.cpp
  Curves.cpp
  Html.cpp
  Markup.cpp
  Pictures.cpp
  Scale.cpp
  TimelinePicture.cpp)
target_include_directories(PartitaReport PUBLIC "${PROJECT_SOURCE_DIR}")
