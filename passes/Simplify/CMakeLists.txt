partita_add_passes(Simplify
  DowncastDoubles.cpp
  FoldTransposes.cpp
  Rewrites.cpp
  SplitProjections.cpp
  UnmergeBatch.cpp
  LINK PartitaNN)
