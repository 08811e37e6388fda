partita_add_tool(partita-opt partita-opt.cpp
  LINK PartitaPhases PartitaFaults PartitaNNExport)
