partita_add_library(PartitaCalibration
  Calibration.cpp
  Curves.cpp
  Ethernet.cpp
  Kriging.cpp
  LinkCurves.cpp
  MachineFile.cpp
  MachineReader.cpp
  MachineShortForm.cpp
  MachineWriter.cpp
  MeasuredMachine.cpp
  SharedHosts.cpp
  LINK PartitaCost PartitaRuntimeIO PartitaRuntimeText)
