partita_add_library(PartitaNNKernels
  Kernel.cpp
  KernelCall.cpp
  LayerKernels.cpp
  TensorKernels.cpp
  LINK PartitaNN
  DEPENDS PartitaNNIncGen)
