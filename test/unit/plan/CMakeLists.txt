if(TARGET PartitaPlan)
  partita_add_unit_test(PartitaPlanTests
    PlanReaderTest.cpp
    SplitTextTest.cpp
    SyncMethodsTest.cpp
    SyncTextTest.cpp
    LINK PartitaPlan)
endif()
