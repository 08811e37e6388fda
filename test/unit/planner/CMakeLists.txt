if(TARGET PartitaPlanSearch)
  partita_add_unit_test(PartitaPlannerTests
    AllocationTest.cpp
    PlannerTest.cpp
    ReshardCostTest.cpp
    LINK PartitaPlanSearch)
endif()
