if(TARGET PartitaPublished)
  partita_add_unit_test(PartitaPublishedTests
    FormulasTest.cpp
    IntegratedParallelism.cpp
    NetworksTest.cpp
    PapersTest.cpp
    ParameterServer.cpp
    LINK PartitaPublished)
endif()
