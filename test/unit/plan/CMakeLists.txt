if(TARGET PartitaPlanApply)
  partita_add_unit_test(PartitaPlanTests
    PlanRequestTest.cpp
    PlanReaderTest.cpp
    SplitTextTest.cpp
    SyncMethodsTest.cpp
    SyncTextTest.cpp
    LINK PartitaPlanApply)
endif()
