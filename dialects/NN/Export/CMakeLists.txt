partita_add_library(PartitaNNExport
  ExportOnnx.cpp
  ExportStateDict.cpp
  MergeAdapters.cpp
  ModelWriter.cpp
  TrainedModel.cpp
  LINK PartitaNNImport PartitaRuntimeIO)
