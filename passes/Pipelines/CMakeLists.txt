partita_add_library(PartitaPipelines
  Pipelines.cpp
  LINK PartitaSimplify PartitaTrain PartitaFuse PartitaPlan PartitaPartition
       PartitaSchedule PartitaVerify)
