if(TARGET PartitaPlanCost)
  partita_add_unit_test(PartitaStagesTests
    CutsTest.cpp
    LayerChainTest.cpp
    LINK PartitaPlanCost)
endif()
