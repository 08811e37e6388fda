partita_add_unit_test(TextTest TextTest.cpp RUNTIME LINK PartitaRuntimeText)
