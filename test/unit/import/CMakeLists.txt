if(NOT PARTITA_BUILD_COMPILER)
  return()
endif()

# Started by the lit tests of dialects/NN/Import, thus among the tools.
partita_add_tool(partita-import-tool ImportTool.cpp
  LINK PartitaNN PartitaNNExport)

partita_add_unit_test(PartitaImportTests
  EvaluateTest.cpp
  ModelWriterTest.cpp
  RemapTableTest.cpp
  WireFormatTest.cpp
  LINK PartitaNN PartitaNNExport)
