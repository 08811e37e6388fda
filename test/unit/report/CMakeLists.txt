if(TARGET PartitaReport)
  partita_add_unit_test(PartitaReportTests
    MarkupTest.cpp
    PrinterTest.cpp
    ReportTest.cpp
    ScaleTest.cpp
    SchedulePictureTest.cpp
    LINK PartitaReport)
endif()
