partita_add_library(PartitaPublished
  BytePS.cpp
  GridSteps.cpp
  Horovod.cpp
  IntegratedParallelism.cpp
  Nccl.cpp
  Networks.cpp
  Papers.cpp
  Poseidon.cpp
  Steps.cpp
  LINK PartitaCost)
