partita_add_library(PartitaNNKernels
  AlignmentKernels.cpp
  ExpertKernels.cpp
  FusedLayerKernels.cpp
  GroupNormKernels.cpp
  Kernel.cpp
  KernelCall.cpp
  LayerKernels.cpp
  LinearAttentionKernels.cpp
  RecurrentKernels.cpp
  TensorKernels.cpp
  Terms.cpp
  LINK PartitaNN
  DEPENDS PartitaNNIncGen)
