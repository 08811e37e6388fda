if(TARGET PartitaSolver)
  partita_add_unit_test(PartitaSolverTests
    AmountsTest.cpp
    BoundsTest.cpp
    Exhaustive.cpp
    Oracles.cpp
    ProblemTest.cpp
    RandomTest.cpp
    SolversTest.cpp
    SpeedTest.cpp
    LINK PartitaSolver
    SLOW Speed
    TIMEOUT 600)
endif()
