if(TARGET PartitaStages)
  partita_add_unit_test(PartitaStagesTests
    CutsTest.cpp
    LayerChainTest.cpp
    LINK PartitaStages)
endif()
