if(TARGET PartitaLaunch)
  partita_add_unit_test(PartitaLaunchTests
    PeerTest.cpp
    PlacementTest.cpp
    TrialsTest.cpp
    LINK PartitaDoctor PartitaLaunch)
endif()
