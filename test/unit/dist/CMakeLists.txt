partita_add_unit_test(PartitaDistTests
  GossipTest.cpp
  LayoutTest.cpp
  PartitionTest.cpp
  RedistributionCostTest.cpp
  RedistributionTest.cpp
  ServersTest.cpp
  LINK PartitaDist)
if(TARGET PartitaDistTests)
  target_compile_definitions(PartitaDistTests PRIVATE
    $<$<CONFIG:Release>:PARTITA_RELEASE_BUILD>)
endif()
