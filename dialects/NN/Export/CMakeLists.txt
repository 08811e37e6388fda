partita_add_library(PartitaNNExport
  AttachAdapters.cpp
  ExportHub.cpp
  ExportOnnx.cpp
  ExportStateDict.cpp
  MergeAdapters.cpp
  ModelWriter.cpp
  OpenAxes.cpp
  OutputStream.cpp
  PeftAdapter.cpp
  TrainedImages.cpp
  TrainedModel.cpp
  TrainedSettings.cpp
  UntieHead.cpp
  WidenGraph.cpp
  LINK PartitaNNImport PartitaRuntimeIO)
