partita_add_passes(Simplify
  AttentionPattern.cpp
  AttentionTerms.cpp
  CrossPassCSE.cpp
  DowncastDoubles.cpp
  FoldTransposes.cpp
  FuseLayers.cpp
  NormPattern.cpp
  Rewrites.cpp
  RotaryPattern.cpp
  RouteExperts.cpp
  SinkHeadViews.cpp
  SplitProjections.cpp
  StaticElements.cpp
  StaticValues.cpp
  TimeFirstPattern.cpp
  UnmergeBatch.cpp
  LINK PartitaNN PartitaSPMD)
