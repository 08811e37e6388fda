if(TARGET PartitaPlanner)
  partita_add_unit_test(PartitaPlannerTests
    AllocationTest.cpp
    PlannerTest.cpp
    ReshardCostTest.cpp
    LINK PartitaPlanner PartitaAllocation)
endif()
