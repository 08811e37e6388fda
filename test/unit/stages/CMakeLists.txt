if(TARGET PartitaPlanSearch)
  partita_add_unit_test(PartitaStagesTests
    CutSearchTest.cpp
    LayerChainTest.cpp
    LINK PartitaPlanSearch)
endif()
