# Free of IR: plans, tools and tests use it alike.
partita_add_library(PartitaSolver
  Allocation.cpp
  BucketTree.cpp
  Descent.cpp
  Dual.cpp
  Elimination.cpp
  Frontiers.cpp
  ParetoFilter.cpp
  Problem.cpp
  Reduction.cpp
  TreeBeam.cpp)

# The compiler as a whole is not worth -O3; the inner loops of the search are,
# which become vectors.
set_property(SOURCE BucketTree.cpp Dual.cpp Elimination.cpp Frontiers.cpp
  PROPERTY COMPILE_OPTIONS
    $<$<AND:$<CONFIG:Release>,$<COMPILE_LANGUAGE:CXX>>:-O3>)
