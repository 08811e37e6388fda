if(TARGET PartitaSearch)
  partita_add_unit_test(PartitaSearchTests
    AmountsTest.cpp
    BoundsTest.cpp
    Exhaustive.cpp
    Oracles.cpp
    ProblemTest.cpp
    RandomTest.cpp
    SolversTest.cpp
    SpeedTest.cpp
    LINK PartitaSearch
    SLOW Speed
    TIMEOUT 600)
endif()
