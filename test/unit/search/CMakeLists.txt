if(TARGET PartitaSearch)
  partita_add_unit_test(PartitaSearchTests
    AmountsTest.cpp
    BoundsTest.cpp
    ProblemTest.cpp
    RandomTest.cpp
    SolversTest.cpp
    SpeedTest.cpp
    LINK PartitaSearch
    SLOW Speed
    TIMEOUT 600)
endif()
