partita_add_unit_test(PartitaScheduleTests
  ArenaPlannerTest.cpp
  BordersTest.cpp
  OverlapTest.cpp
  LINK PartitaSchedule)

partita_add_unit_test(PartitaPipelineScheduleTests
  PipelineScheduleTest.cpp
  LINK PartitaPipelineOrders)
