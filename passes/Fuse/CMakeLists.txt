partita_add_passes(Fuse
  ChunkInference.cpp
  FoldCasts.cpp
  FoldViews.cpp
  FuseEpilogues.cpp
  FuseLoss.cpp
  FusePointwise.cpp
  FuseResiduals.cpp
  LowerNormalize.cpp
  PropagateLayouts.cpp
  RowRegion.cpp
  LINK PartitaNN PartitaNNKernels PartitaSPMD PartitaLayouts PartitaSimplify)
