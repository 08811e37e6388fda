partita_add_passes(Offload
  CopyEvents.cpp
  Offload.cpp
  Segments.cpp
  Staging.cpp
  LINK PartitaSchedule)
