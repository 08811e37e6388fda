partita_add_passes(Fuse
  ChunkInference.cpp
  FoldCasts.cpp
  FoldViews.cpp
  FuseAddends.cpp
  FuseEpilogues.cpp
  FuseLoss.cpp
  FusePointwise.cpp
  FuseResiduals.cpp
  LogitChain.cpp
  LowerNormalize.cpp
  PropagateLayouts.cpp
  RowRegion.cpp
  RowWise.cpp
  ShareSorts.cpp
  SliceRows.cpp
  TokenLayers.cpp
  LINK PartitaNN PartitaNNKernels PartitaSPMD PartitaLayouts PartitaSimplify)
