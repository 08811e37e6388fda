partita_add_passes(Directions
  Adafactor.cpp
  BuildDirections.cpp
  DirectionBuilder.cpp
  Muon.cpp
  LINK PartitaSchedule)
