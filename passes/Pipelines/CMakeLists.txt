partita_add_library(PartitaPipelines
  Pipelines.cpp
  LINK PartitaTrain PartitaPlan PartitaPartition PartitaSchedule PartitaVerify
    PartitaSimplify
  DEPENDS PartitaTrainPassIncGen PartitaPlanPassIncGen
    PartitaPartitionPassIncGen PartitaSchedulePassIncGen
    PartitaVerifyPassIncGen PartitaSimplifyPassIncGen)
