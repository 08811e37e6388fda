if(TARGET PartitaPlanSearch)
  partita_add_unit_test(PartitaPlannerTests
    AllocationTest.cpp
    PlannerTest.cpp
    ReshardCostTest.cpp
    LINK PartitaPlanSearch)
  partita_add_unit_test(PartitaResolverTests StateCostTest.cpp
    LINK PartitaFrontend)
  if(TARGET PartitaResolverTests)
    target_compile_definitions(PartitaResolverTests PRIVATE
      PARTITA_MODELS="${PROJECT_SOURCE_DIR}/test/Inputs/models")
  endif()
endif()
